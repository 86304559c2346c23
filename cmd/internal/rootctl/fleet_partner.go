package rootctl

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

// showPartners is fleet status without a fleet file.
func (e *env) showPartners(ctx context.Context) error {
	s, err := e.rootd().Fleet(ctx)
	if err != nil {
		return err
	}
	all, unwell := clusterStatuses(s)
	if err := e.print(all, nil, func() { e.printFleet(all) }); err != nil {
		return err
	}
	switch {
	case len(all) == 1:
		return &userError{what: "there is no second cluster", hint: "rootctl token create --second-cluster adds one; for one that runs, see rootctl second-cluster connect"}
	case unwell > 0:
		return &userError{what: fmt.Sprintf("%d of %d clusters have problems", unwell, len(all)), hint: "run rootctl status on the servers named above"}
	case len(s.Differs) > 0:
		return &userError{what: strings.Join(s.Differs, "; ")}
	}
	return nil
}

func clusterStatuses(s *admin.FleetStatus) (all []clusterStatus, unwell int) {
	for _, c := range s.Clusters {
		one := clusterStatus{Cluster: c.Name, Well: len(c.Wrong) == 0, Wrong: []string{}, Members: []memberStatus{}}
		for _, why := range c.Wrong {
			one.Wrong = append(one.Wrong, fmt.Sprintf("cluster %s: %s", c.Name, why))
		}
		if c.Answers {
			one.Leader, one.Level, one.Peers, one.Planet = c.Leader, c.Level, c.Peers, c.Planet
			for _, m := range c.Members {
				one.Members = append(one.Members, memberStatus{m.Name, m.Status, m.Role, m.Version, m.Lag, m.Unanswered})
			}
		}
		if all = append(all, one); !one.Well {
			unwell++
		}
	}
	return all, unwell
}

func newFleetConnect(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "connect HOST:PORT",
		Short: "Trust the second cluster of the planet, or say where it is now",
		Long: "connect makes the cluster with a server at this address the second cluster of this one: they show each other's health and hold each other's backups. " +
			"It must be a root of the planet, or have been connected before.\n\n" +
			"rootctl join does this by itself. You need connect on both sides for clusters that were made by hand, and on one side after a restore " +
			"from a backup that is older than the second cluster, if no old address is left.",
		Example: "  rootctl second-cluster connect 203.0.113.4:9995",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := e.rootd().ConnectPartner(cmd.Context(), admin.PartnerAddress{Address: clusterAddress(args[0])})
			if err != nil {
				return err
			}
			all, _ := clusterStatuses(s)
			return e.print(all, nil, func() { e.printFleet(all) })
		},
	}
}

func newFleetRemove(e *env) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "remove",
		Short: "End the trust in the second cluster",
		Long: "remove takes the second cluster out of the planet, and stops the backups to it and from it. Its backups stay in partner-backups in the data " +
			"directories. The second cluster keeps the planet's signing key, so switch it off and delete its data.",
		Example: "  rootctl second-cluster remove",
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := e.rootd().Status(cmd.Context())
			if err != nil {
				return err
			}
			if p := status.Partner; p != nil && !yes {
				if err := e.confirmTyped(fmt.Sprintf("Devices leave root %v, and the backups there end.", p.Root), p.Name); err != nil {
					return err
				}
			}
			s, err := e.rootd().RemovePartner(cmd.Context())
			return e.print(s, err, func() {
				if p := status.Partner; p != nil {
					e.printf("second cluster %s is removed\n", p.Name)
				} else {
					e.printf("nothing to do: no second cluster is connected\n")
				}
			})
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

// describePartner returns the line of the status about the second cluster, or "".
func describePartner(p *admin.ClusterHealth) string {
	switch {
	case p == nil:
		return ""
	case !p.Answers:
		return fmt.Sprintf("%s, root %v, DOES NOT ANSWER", p.Name, p.Root)
	case len(p.Wrong) > 0:
		return fmt.Sprintf("%s, root %v, %s, UNHEALTHY", p.Name, p.Root, plural(len(p.Members), "server", "servers"))
	}
	return fmt.Sprintf("%s, root %v, %s, healthy", p.Name, p.Root, plural(len(p.Members), "server", "servers"))
}
