package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func newNetworkDevice(e *env) *cobra.Command {
	return group("device", "List, authorize and deauthorize the devices of a network",
		"DEVICE is a device's address, the beginning of it, or its name.",
		newDeviceList(e), newDeviceShow(e), newDeviceImport(e), newDeviceGive(e),
		e.changing(newDeviceAuthorize(e)), e.changing(newDeviceDeauthorize(e)), e.changing(newDeviceName(e)),
		newDeviceSet(e), e.changing(newDeviceForget(e)))
}

func (e *env) devices(ctx context.Context, n *admin.Network, prefix string) ([]admin.Device, error) {
	devices := []admin.Device{}
	err := e.rootd().Devices(ctx, n.ID, prefix, func(d *admin.Device) error {
		devices = append(devices, *d)
		return nil
	})
	return devices, err
}

func deviceState(d *admin.Device) string {
	switch {
	case d.Move != "":
		return d.Move
	case d.Authorized && d.Online:
		return "online"
	case d.Authorized:
		return "offline"
	case d.Waiting, d.Prepared && d.Identity != "" && !d.NotKeptOut:
		return "waiting"
	case d.NotKeptOut:
		return "not kept out (public)"
	case d.Prepared:
		return "prepared"
	case d.Lapsed:
		return "expired"
	}
	return "blocked (shut out)" // scripts look for the second term, which is also in the name of the command "person shut-out"
}

// accessEnd returns when a device leaves its network, or "".
func accessEnd(d *admin.Device) string {
	switch {
	case !d.Until.IsZero():
		return stamp(d.Until)
	case d.Ephemeral && d.Authorized:
		return "when it has gone"
	}
	return ""
}

func ipsOf(d *admin.Device) string {
	var s []string
	for _, p := range d.IPs {
		s = append(s, p.Addr().String())
	}
	return strings.Join(s, " ")
}

// deviceArgs are the arguments that name devices.
type deviceArgs struct {
	texts []string
	lists bool // an argument may be a list, such as "$(cat devices.txt)"
}

func oneDevice(text string) deviceArgs      { return deviceArgs{texts: []string{text}} }
func manyDevices(texts []string) deviceArgs { return deviceArgs{texts: texts, lists: true} }

// findDevices returns the addresses of devices that are named by address, name, or the beginning of an address. A whole address need not
// be known yet.
func (e *env) findDevices(ctx context.Context, n *admin.Network, args deviceArgs) (found []vl1.Address, err error) {
	known, err := e.candidates(ctx, n, args.texts)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{} // spares a search through all devices for each address
	for i := range known {
		named[strings.ToLower(strings.TrimSpace(known[i].Name))] = true
	}
	for _, text := range args.texts {
		items := []string{text}
		if args.lists {
			items = splitDevices(text, named)
		}
		for _, item := range items {
			a, err := vl1.ParseAddress(item)
			if err != nil || named[strings.ToLower(item)] {
				if a, err = admin.MatchDevice(known, item); err != nil {
					return nil, err
				}
			}
			found = append(found, a)
		}
	}
	return found, nil
}

// splitDevices splits a list of devices, but not a name. Spaces separate only whole addresses: the words of a mistyped name could be the
// beginnings of other addresses.
func splitDevices(text string, named map[string]bool) (items []string) {
	if named[strings.ToLower(strings.TrimSpace(text))] || len(admin.SplitList(text)) == 0 {
		return []string{text}
	}
	for _, item := range admin.SplitList(text) {
		if words := strings.Fields(item); allAddresses(words) && !named[strings.ToLower(item)] {
			items = append(items, words...)
		} else {
			items = append(items, item)
		}
	}
	return items
}

func allAddresses(texts []string) bool {
	return !slices.ContainsFunc(texts, func(text string) bool { _, err := vl1.ParseAddress(text); return err != nil })
}

// candidates returns at least the devices that the texts can mean. One address does not need the list of a large network.
func (e *env) candidates(ctx context.Context, n *admin.Network, texts []string) (known []admin.Device, err error) {
	if len(texts) != 1 || !allAddresses(texts) {
		return e.devices(ctx, n, "")
	}
	// A search for a whole address ignores names, so this one leaves out the last digit.
	found, err := e.rootd().FindDevices(ctx, &admin.DeviceQuery{Network: n.ID, Search: texts[0][:len(texts[0])-1]})
	if err != nil || found.More {
		return e.devices(ctx, n, "")
	}
	for i := range found.Devices {
		known = append(known, found.Devices[i].Device)
	}
	return known, nil
}

// devicesAt returns the devices with the addresses. An unknown one has nothing but its address.
func (e *env) devicesAt(ctx context.Context, n *admin.Network, addresses []vl1.Address) (map[vl1.Address]admin.Device, error) {
	const mostRequests = 20 // for more devices, one list of the whole network is quicker
	devices, prefixes := map[vl1.Address]admin.Device{}, []string{}
	for _, a := range addresses {
		devices[a], prefixes = admin.Device{Address: a}, append(prefixes, a.String())
	}
	if len(prefixes) > mostRequests {
		prefixes = []string{""}
	}
	for _, prefix := range prefixes {
		err := e.rootd().Devices(ctx, n.ID, prefix, func(d *admin.Device) error {
			if _, wanted := devices[d.Address]; wanted {
				devices[d.Address] = *d
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return devices, nil
}

// changeDevices applies one change to several devices and returns their state before and after it.
func (e *env) changeDevices(ctx context.Context, network string, names deviceArgs, change admin.DeviceChange) (before map[vl1.Address]admin.Device, after []admin.Device, err error) {
	n, err := e.findNetwork(ctx, network)
	if err != nil {
		return nil, nil, err
	}
	addresses, err := e.findDevices(ctx, n, names)
	if err != nil {
		return nil, nil, err
	}
	if before, err = e.devicesAt(ctx, n, addresses); err != nil {
		return nil, nil, err
	}
	var changes []admin.DeviceChange
	listed := map[vl1.Address]bool{}
	for _, a := range addresses {
		if !listed[a] {
			change.Address, listed[a] = a, true
			changes = append(changes, change)
		}
	}
	q := &admin.DeviceChanges{Network: n.ID, Devices: changes}
	show := func(p *admin.ChangePreview) { e.printDevicesPreview(changes, before, p) }
	if err := e.review(ctx, &admin.Proposal{Devices: q}, show); err != nil {
		return nil, nil, err
	}
	after, err = e.rootd().ChangeDevices(ctx, q)
	for i := range after {
		e.printWarnings(after[i].Warnings)
	}
	return before, after, err
}

func newDeviceAuthorize(e *env) *cobra.Command {
	var lasts secondsFlag
	c := &cobra.Command{
		Use:   "authorize NETWORK DEVICE...",
		Short: "Authorize devices in a network",
		Long:  "authorize gives devices access at once. To authorize a device before it tries to join, give its whole address.",
		Example: "  rootctl network device authorize home 8a1b2c3d4e\n  rootctl network device authorize home 8a 77 laptop\n" +
			"  rootctl network device authorize home guest --for 8h",
		ValidArgsFunction: e.completeDevices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			change := admin.DeviceChange{DeviceSettings: admin.DeviceSettings{Authorized: true}, ForSeconds: uint32(lasts)}
			if change.Mark(&change.Authorized); cmd.Flags().Changed("for") {
				change.Mark(&change.ForSeconds)
			}
			before, after, err := e.changeDevices(cmd.Context(), args[0], manyDevices(args[1:]), change)
			if err != nil {
				return err
			}
			return e.printDevices(after, func(d *admin.Device) string {
				until := ""
				if !d.Until.IsZero() {
					until = ", until " + stamp(d.Until)
				}
				if was := before[d.Address]; was.Authorized && was.Until.Equal(d.Until) {
					return "was already authorized" + until
				}
				return "authorized: " + orNone(ipsOf(d)) + until
			})
		},
	}
	c.Flags().Var(&lasts, "for", "end the access after so long, such as 8h or 30d; \"never\" takes an end away")
	return c
}

func orNone(ips string) string { return cmp.Or(ips, "no IP addresses") }

func newDeviceDeauthorize(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "deauthorize NETWORK DEVICE...",
		Short: "Revoke the access of devices to a network",
		Long: "deauthorize revokes the access of devices: all other devices in the network refuse them at once. " +
			"They keep their names and addresses, in case you authorize them again.\n\n" +
			"A public network keeps nobody out, so deauthorize is refused there.",
		Example:           "  rootctl network device deauthorize home laptop",
		ValidArgsFunction: e.completeDevices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			var change admin.DeviceChange
			change.Mark(&change.Authorized)
			before, after, err := e.changeDevices(cmd.Context(), args[0], manyDevices(args[1:]), change)
			if err != nil {
				return err
			}
			return e.printDevices(after, func(d *admin.Device) string {
				if was := before[d.Address]; was.Created.IsZero() {
					return "was not authorized: the network did not know this address"
				} else if !was.Authorized {
					return "was not authorized"
				}
				return "blocked"
			})
		},
	}
}

func newDeviceName(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "name NETWORK DEVICE NAME",
		Short:             "Name a device",
		Example:           "  rootctl network device name home 8a1b2c3d4e laptop",
		ValidArgsFunction: e.completeDevices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			change := admin.DeviceChange{DeviceSettings: admin.DeviceSettings{Name: args[2]}}
			change.Mark(&change.Name)
			_, after, err := e.changeDevices(cmd.Context(), args[0], oneDevice(args[1]), change)
			return e.print(after, err, func() { e.printf("%s is called %s\n", after[0].Address, orDash(after[0].Name)) })
		},
	}
}

// printDevices prints a line for each device that was changed.
func (e *env) printDevices(devices []admin.Device, what func(*admin.Device) string) error {
	return e.print(devices, nil, func() {
		for i := range devices {
			d := &devices[i]
			name := ""
			if d.Name != "" {
				name = " (" + d.Name + ")"
			}
			e.printf("%s%s %s\n", d.Address, name, what(d))
		}
	})
}

func (e *env) completeDevices() cobra.CompletionFunc {
	return e.completeIn(func(ctx context.Context, n *admin.Network) (out []string) {
		devices, _ := e.devices(ctx, n, "")
		for i := range devices {
			out = append(out, devices[i].Address.String()+"\t"+devices[i].Name)
		}
		return out
	})
}
