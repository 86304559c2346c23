package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// shownDevice is a device in the output of -o json.
type shownDevice struct {
	admin.Device
	Reasons []admin.Reason `json:"reasons"`
}

func newDeviceShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "show NETWORK DEVICE",
		Short:             "Show a device, and what has granted its access and its tags",
		Example:           "  rootctl network device show home laptop\n  rootctl network device show home 10.147.0.5",
		ValidArgsFunction: e.completeDevices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, d, err := e.knownDevice(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			shown := shownDevice{*d, append([]admin.Reason{}, n.Reasons(d)...)}
			return e.print(shown, nil, func() {
				fields := []string{
					"address", d.Address.String(), "name", d.Name, "state", withClones(deviceState(d), d.CloneSources), "IPs", ipsOf(d),
					"DNS name", d.DNSNameText(), "owner", d.Owner, "ends", accessEnd(d), "last seen", e.lastSeen(d), "version", d.Version,
					"system", d.System, "public IP", publicIP(d), "gateway", gatewayMark(d), "watch", watchText(d), "note", d.Note,
					"shared", joined(d.SharedAddresses, " "), "planet", devicePlanet(d),
				}
				e.fields(append(fields, e.pairFields(cmd.Context(), n, d)...)...)
				if len(shown.Reasons) == 0 {
					return
				}
				e.printf("\n")
				for r, row := range rows(e, shown.Reasons, "RIGHT", "GRANTED BY", "UNTIL") {
					until := "no end"
					if !r.Until.IsZero() {
						until = stamp(r.Until)
					}
					row(r.Right, r.Why, until)
				}
			})
		},
	}
}

// devicePlanet returns which planet a device has. Only one that is online shows that.
func devicePlanet(d *admin.Device) string {
	switch {
	case d.Upstream != nil:
		return fmt.Sprintf("the upstream's; at server %s, %s", d.Upstream.Member, d.Upstream.Path())
	case d.Online:
		return "this root's"
	}
	return ""
}

// pairFields returns the labels and values that say how a device of the upstream is joined with those of the root's planet.
func (e *env) pairFields(ctx context.Context, n *admin.Network, d *admin.Device) []string {
	switch {
	case d.Upstream == nil:
		return nil
	case d.Upstream.Pairs == nil:
		return []string{"joined with", "no device of this root's planet, until rootctl upgrade finalize has run"}
	case !d.Upstream.Endpoint.IsValid():
		return []string{"joined with", "no device of this root's planet, because it has no direct path to a server"}
	}
	names := func(all []vl1.Address) string {
		var labels []string
		for _, a := range all {
			label := a.String()
			if _, other, err := e.knownDevice(ctx, n.ID.String(), label); err == nil && other.Name != "" { // the address will do
				label = other.Name
			}
			labels = append(labels, label)
		}
		return strings.Join(labels, ", ")
	}
	pairs := d.Upstream.Pairs
	joinedWith := names(pairs.Joined)
	if pairs.IsCut {
		joinedWith += ", and perhaps more"
	}
	return []string{"joined with", joinedWith, "waits for", names(pairs.Waiting), "no answer of", names(pairs.Called)}
}

// knownDevice returns a network and a device that it has, with its grants.
func (e *env) knownDevice(ctx context.Context, network, device string) (*admin.Network, *admin.Device, error) {
	found, err := e.rootd().LookUpNetwork(ctx, &admin.NetworkLookup{Network: network, With: admin.WithDevice, Device: device})
	if err != nil {
		return nil, nil, err
	}
	return found.Network, found.Device, nil
}

func newDeviceGive(e *env) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "give NETWORK DEVICE PERSON|nobody",
		Short: "Give a device to another person",
		Long: "give changes the owner of a device, which keeps its name and its addresses. The sign-in of the former owner ends, with its tags. " +
			"The new owner can sign the device in, also if it was blocked with the former one.",
		Example: "  rootctl network device give office laptop ben@example.net",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 2 {
				return e.completeOwner(cmd, args, typed)
			}
			return e.completeDevices()(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			n, d, err := e.knownDevice(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			q := &admin.DeviceOwner{Network: n.ID, Device: d.Address, Owner: admin.ParseOwner(args[2]), DryRun: dryRun}
			given, err := e.rootd().GiveDevice(cmd.Context(), q)
			if err == nil && given.Warnings != "" {
				e.printWarnings(strings.Split(given.Warnings, "\n"))
			}
			if err != nil || dryRun {
				return e.print(given, err, func() {
					e.printf("%s would belong to %s.\nNothing was changed (--dry-run).\n", d.Address, cmp.Or(given.Owner, "nobody"))
				})
			}
			e.noteChanged(n.ID)
			if _, d, err = e.knownDevice(cmd.Context(), n.ID.String(), d.Address.String()); err != nil {
				return err
			}
			return e.printDevices([]admin.Device{*d}, func(d *admin.Device) string {
				text := "belongs to " + cmp.Or(d.Owner, "nobody")
				if !d.Authorized {
					text += "; it is not in the network now"
				}
				return text
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check everything; change nothing")
	return c
}
