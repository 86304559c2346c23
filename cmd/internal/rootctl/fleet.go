package rootctl

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/transport/admin"
)

func openFleet(e *env, path string) (*rollout.Clients, error) {
	if path == "" {
		return nil, usageError("--inventory is missing")
	}
	f, err := rollout.Read(path)
	if err != nil {
		return nil, &userError{err: err, hint: "rootctl help clusters-by-hand shows the format"}
	}
	c := &rollout.Clients{Fleet: f, Of: map[string][]*admin.Client{}, Prober: rollout.Prober{Client: e.network().Prober}, Timeout: e.timeout}
	for _, o := range f.Clusters {
		cert := cmp.Or(o.Cert, e.pass)
		for _, at := range o.Admin {
			client := admin.NewClientWith(at, e.network().DialAdmin)
			if rollout.IsAddress(at) {
				client = e.remoteClient(at, cert)
			}
			client.Timeout = e.timeout
			c.Of[o.Name] = append(c.Of[o.Name], client)
		}
	}
	return c, nil
}

func newFleet(e *env) *cobra.Command {
	return group("second-cluster", "Show, connect and remove the second cluster",
		"A second, independent cluster in the same planet takes over if this one fails, and holds its backups. "+
			"See rootctl help second-cluster.md.",
		newFleetStatus(e), newFleetConnect(e), newFleetRemove(e), newFleetPlanet(e))
}

type clusterStatus struct {
	Cluster string         `json:"cluster"`
	Well    bool           `json:"well"`
	Wrong   []string       `json:"wrong"`
	Leader  string         `json:"leader"`
	Level   int            `json:"feature_level"`
	Peers   int            `json:"peers"`
	Planet  string         `json:"planet_fingerprint"`
	Members []memberStatus `json:"members"`
	Rescues []admin.Rescue `json:"rescues,omitzero"` // failovers of the last hour
}

type memberStatus struct {
	Name       string   `json:"name"`
	Status     string   `json:"status"`
	Role       string   `json:"role"`
	Version    string   `json:"version"`
	Lag        uint64   `json:"lag"`
	Unanswered []string `json:"deaf,omitzero"` // endpoints that did not answer a HELLO
}

func newFleetStatus(e *env) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use:   "status",
		Short: "Show all clusters on one screen, problems first",
		Long: "status shows each cluster and sends a HELLO to every endpoint, as a device would. " +
			"The exit code is 1 if a cluster has a problem: do not stop any server then.",
		Example: "  rootctl second-cluster status\n  rootctl second-cluster status --inventory clusters.toml -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return e.showPartners(cmd.Context())
			}
			c, err := openFleet(e, path)
			if err != nil {
				return err
			}
			defer c.Close()
			var all []clusterStatus
			var observations []*rollout.Observation
			unhealthy := 0
			for _, o := range c.Fleet.Clusters {
				s := clusterStatus{Cluster: o.Name, Wrong: []string{}, Members: []memberStatus{}}
				seen, err := c.Observe(cmd.Context(), o.Name)
				if err != nil {
					s.Wrong = append(s.Wrong, err.Error())
				} else {
					observations = append(observations, seen)
					s.Wrong = append(s.Wrong, seen.Problems()...)
					s.Leader, s.Level, s.Peers, s.Planet, s.Rescues = seen.Leader, seen.Level, seen.Peers, seen.Planet, seen.Failovers
					for _, m := range seen.Members {
						s.Members = append(s.Members, memberStatus{m.Name, m.Status, m.Role, m.Version, m.Lag, m.Unanswered})
					}
				}
				if s.Well = len(s.Wrong) == 0; !s.Well {
					unhealthy++
				}
				all = append(all, s)
			}
			if err := e.print(all, nil, func() { e.printFleet(all) }); err != nil {
				return err
			}
			if unhealthy > 0 {
				return &userError{what: fmt.Sprintf("%d of %d clusters have problems", unhealthy, len(all)), hint: "run rootctl status on the servers named above"}
			}
			if p := rollout.DifferentPlanets(observations); p != "" {
				return &userError{what: p, hint: "wait two minutes, then compare with rootctl second-cluster planet show"}
			}
			return nil
		},
	}
	c.Flags().StringVar(&path, "inventory", "", "file that lists the clusters (default: this cluster and the second one)")
	return c
}

func (e *env) printFleet(all []clusterStatus) {
	for _, s := range all {
		for _, w := range s.Wrong {
			e.printf("! %s\n", w)
		}
	}
	for s, row := range rows(e, all, "CLUSTER", "SERVER", "STATUS", "ROLE", "VERSION", "LAG", "ANSWERS") {
		for _, m := range s.Members {
			answers := "yes"
			switch {
			case len(m.Unanswered) > 0:
				answers = "not at " + strings.Join(m.Unanswered, ", ")
			case m.Status != "up":
				answers = "-"
			}
			row(s.Cluster, m.Name, m.Status, orDash(m.Role), orDash(m.Version), fmt.Sprint(m.Lag), answers)
		}
	}
	for _, s := range all {
		if s.Leader != "" {
			e.printf("%s: %s devices, leader %s, feature level %d\n", s.Cluster, count(s.Peers), s.Leader, s.Level)
		}
		e.printFailovers(s.Rescues)
	}
}
