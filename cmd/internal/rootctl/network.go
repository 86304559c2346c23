package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func newNetwork(e *env) *cobra.Command {
	c := group("network", "Create and manage virtual networks",
		"The cluster is the controller of its virtual networks: it decides which devices belong to them, and every server answers the devices.\n\n"+
			"NETWORK is a network's name, its ID, or the beginning of the ID.",
		newNetworkCreate(e), newNetworkList(e), newNetworkShow(e), e.restricting(newNetworkSet(e)), e.restricting(newNetworkDelete(e)),
		newNetworkAdopt(e), newNetworkController(e),
		newNetworkExport(e), e.restricting(newNetworkApply(e)), newNetworkDevice(e),
		newNetworkInvite(e), newNetworkInvitation(e), newNetworkMove(e),
		newNetworkWhy(e), newNetworkCertificate(e),
		e.changingBelow(newNetworkRules(e), "set"),
		e.changingBelow(newNetworkService(e), "add", "set", "remove"),
		e.changingBelow(newNetworkRecord(e), "add", "remove"),
	)
	addFormer(c, map[string]*cobra.Command{"rules": e.changingBelow(newNetworkRules(e), "set")})
	return c
}

type networkCreateOptions struct {
	subnet     string
	public     bool
	id         string
	controller string
}

func newNetworkCreate(e *env) *cobra.Command {
	var o networkCreateOptions
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a network",
		Long: "create makes a network whose devices get IPv4 addresses from a subnet. Without --subnet it chooses a free one in 10.0.0.0/8.\n\n" +
			"A device joins with its ID: zerotier-cli join ID. It gets access once you authorize it.",
		Example: "  rootctl network create home\n  rootctl network create office --subnet 10.20.0.0/16",
		RunE:    func(cmd *cobra.Command, args []string) error { return networkCreate(cmd.Context(), e, args[0], &o) },
	}
	f := c.Flags()
	f.StringVar(&o.subnet, "subnet", "", "addresses of the devices, such as 10.20.0.0/16; none: they get no IPv4 addresses")
	f.BoolVar(&o.public, "public", false, "authorize every device that knows the ID")
	f.StringVar(&o.id, "id", "", "ID of the new network: the address of a controller and six digits (default: a free one)")
	f.StringVar(&o.controller, "controller", "", "address of the controller, one of rootctl network controller list (default: the root)")
	c.MarkFlagsMutuallyExclusive("id", "controller")
	return e.changing(c)
}

func networkCreate(ctx context.Context, e *env, name string, o *networkCreateOptions) error {
	q := &admin.CreateCommand{Name: name, Subnet: o.subnet, Public: o.public}
	_, err := admin.NewNetwork(name, o.subnet, o.public, nil)
	switch {
	case err != nil:
	case o.id != "":
		q.ID, err = vl2.ParseNetworkID(o.id)
	case o.controller != "":
		q.Controller, err = vl1.ParseAddress(o.controller)
	}
	if err != nil {
		return &userError{err: err, usage: true}
	}
	result, err := e.runNetworkCommand(ctx, &admin.NetworkCommand{Create: q}, func(r *admin.CommandResult) {
		e.printf("would create network %s: devices get addresses from %s\n", name, orDash(subnets(r.Preview.After)))
	})
	if err != nil {
		return err
	}
	n := result.After
	return e.print(n, nil, func() {
		e.printf("created network %s: %s, devices get addresses from %s\n", n.ID, name, orDash(joined(n.Routes, ", ")))
		e.note("next: rootctl network invite %[2]s; or on a device with the planet, zerotier-cli join %[1]s", n.ID, name)
	})
}

// findNetwork finds a network by its name, its ID, or a prefix of its ID.
func (e *env) findNetwork(ctx context.Context, text string) (*admin.Network, error) {
	all, err := e.rootd().Networks(ctx)
	if err != nil {
		return nil, err
	}
	return admin.MatchNetwork(all, text)
}

// lookingUp looks up the network in the first argument together with one of its parts, and passes the result to run.
func (e *env) lookingUp(part string, run func(*admin.FoundNetwork) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		found, err := e.rootd().LookUpNetwork(cmd.Context(), &admin.NetworkLookup{Network: args[0], With: part})
		if err != nil {
			return err
		}
		return run(found)
	}
}

// inNetwork looks up the network in the first argument and passes it to run.
func (e *env) inNetwork(run func(*cobra.Command, *admin.Network, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		n, err := e.findNetwork(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return run(cmd, n, args)
	}
}

func (e *env) completeNetworks() cobra.CompletionFunc {
	return e.completeIn(func(context.Context, *admin.Network) []string { return nil })
}

// completeIn offers the networks for the first argument, and then what list returns for the network that was chosen.
func (e *env) completeIn(list func(context.Context, *admin.Network) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		return complete(func(ctx context.Context, _ string) (out []string) {
			if len(args) > 0 {
				if n, err := e.findNetwork(ctx, args[0]); err == nil {
					out = list(ctx, n)
				}
				return out
			}
			all, _ := e.rootd().Networks(ctx)
			for i := range all {
				out = append(out, all[i].Name, all[i].ID.String())
			}
			return slices.DeleteFunc(out, func(s string) bool { return s == "" })
		})(cmd, nil, typed)
	}
}

func newNetworkList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the networks",
		Example: "  rootctl network list\n  rootctl network list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().ListNetworks(cmd.Context())
			if err != nil {
				return err
			}
			all := list.Networks
			return e.print(all, nil, func() {
				defer e.noteUnfinished(list.Notices)
				if len(all) == 0 {
					e.note("no networks: rootctl network create NAME makes one")
					return
				}
				for n, row := range rows(e, all, "ID", "NAME", "ACCESS", "SUBNETS", "DEVICES", "WAITING") {
					row(n.ID.String(), orDash(n.Name), accessText(n), orDash(subnets(n)), count(n.Authorized), count(n.Waiting))
				}
			})
		},
	}
}

// noteUnfinished names work that has not ended, such as a failing takeover, because networks may be missing for that reason.
func (e *env) noteUnfinished(notices []string) {
	for _, text := range notices {
		e.note("! %s", text)
	}
}

func accessText(n *admin.Network) string {
	if n.Public {
		return "public"
	}
	return "private"
}

// subnets returns the routes without a gateway.
func subnets(n *admin.Network) string {
	var s []string
	for _, r := range n.Routes {
		if !r.Via.IsValid() {
			s = append(s, r.Target.String())
		}
	}
	return strings.Join(s, " ")
}

func newNetworkShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "show NETWORK",
		Short:             "Show the settings of a network",
		Example:           "  rootctl network show home\n  rootctl network show home -o json",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.lookingUp(admin.WithFlaws, func(found *admin.FoundNetwork) error {
			return e.print(found.Network, nil, func() {
				e.showNetwork(found.Network)
				for _, f := range found.Flaws {
					e.printf("! %s\n", f.Text)
				}
			})
		}),
	}
}

func (e *env) showNetwork(n *admin.Network) {
	pairs := []string{"id", n.ID.String(), "devices", fmt.Sprintf("%s authorized, %s waiting", count(n.Authorized), count(n.Waiting)), "created", stamp(n.Created)}
	for _, f := range networkFields(n) {
		pairs = append(pairs, f[0], f[1])
	}
	for i := range n.Gateways {
		pairs = append(pairs, "gateway "+n.Gateways[i].Name, gatewayState(&n.Gateways[i]))
	}
	e.fields(pairs...)
}

func gatewayState(g *admin.Gateway) string {
	switch {
	case !g.Returns.IsZero():
		return fmt.Sprintf("%s since %s; devices can return to it from %s", g.State, stamp(g.Since), stamp(g.Returns))
	case !g.Since.IsZero():
		return g.State + " since " + stamp(g.Since)
	}
	return g.State
}

// networkFields returns the settings of a network as pairs of label and value.
func networkFields(n *admin.Network) [][2]string {
	var assign []string
	for _, a := range []struct {
		on   bool
		text string
	}{{n.Assign.IPv4, "IPv4 from the pools"}, {n.Assign.IPv6, "IPv6 from the pools"}, {n.Assign.RFC4193, "RFC4193"}, {n.Assign.SixPlane, "6PLANE"}} {
		if a.on {
			assign = append(assign, a.text)
		}
	}
	var services []string
	records, tests := "", ""
	if len(n.Tests) > 0 {
		tests = count(len(n.Tests))
	}
	if len(n.Records) > 0 {
		records = count(len(n.Records))
	}
	for i := range n.Services {
		services = append(services, n.Services[i].Name+" at "+joined(n.Services[i].Addresses, " "))
	}
	sharedDomain := ""
	if n.SharedDomain {
		sharedDomain = yesNo(true)
	}
	return [][2]string{
		{"name", n.Name},
		{"access", accessText(n)},
		{"routes", strings.Join(n.RouteTexts(), ", ")},
		{"addresses", strings.Join(assign, ", ")},
		{"pools", joined(n.Pools, ", ")},
		{"DNS", strings.TrimSpace(n.DNS.Domain + " " + joined(n.DNS.Servers, " "))},
		{"services", strings.Join(services, ", ")},
		{"DNS records", records},
		{"DNS servers for other names", strings.Join(n.ResolverTexts(), " ")},
		{"shared domain", sharedDomain},
		{"MTU", fmt.Sprint(n.MTU)},
		{"broadcast", yesNo(n.Broadcast)},
		{"multicast limit", fmt.Sprint(n.MulticastLimit)},
		{"certificate window", n.CertificateWindow()},
		{"relays", joined(n.Relays, " ")},
		{"rules", cmp.Or(n.PolicySummary(), plural(len(n.Rules), "rule", "rules"))},
		{"tests", tests},
		{"watches", strings.Join(n.WatchTexts(), ", ")},
	}
}

func newNetworkDelete(e *env) *cobra.Command {
	return e.changing(&cobra.Command{
		Use:   "delete NETWORK",
		Short: "Delete a network",
		Long: "delete removes a network with all its devices and addresses. " +
			"It returns when the devices that are online have given up their addresses in it.\n\n" +
			"To undo it, rootctl restore --network NETWORK prints the command.",
		Example:           "  rootctl network delete home",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, args []string) error {
			if e.change.dryRun {
				return e.review(cmd.Context(), &admin.Proposal{Delete: n.ID}, func(p *admin.ChangePreview) {
					e.printf("would delete network %s (%s) with %s\n", n.ID, orDash(n.Name), plural(p.Before.Devices, "device", "devices"))
				})
			}
			if !e.change.yes && n.Authorized > 0 {
				warning := fmt.Sprintf("Network %s (%s) has %s.", n.ID, orDash(n.Name), plural(n.Authorized, "device", "devices"))
				if err := e.confirmTyped(warning, n.ID.String()); err != nil {
					return err
				}
			}
			gone, err := e.rootd().DeleteNetwork(cmd.Context(), n.ID)
			e.noteChanged(n.ID)
			return e.print(gone, err, func() {
				e.printf("deleted network %s (%s) with %s\n", gone.ID, orDash(gone.Name), plural(gone.Devices, "device", "devices"))
			})
		}),
	})
}
