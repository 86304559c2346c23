package rootctl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
)

type networkSetOptions struct {
	name           string
	public         bool
	broadcast      bool
	mtu            uint16
	multicastLimit uint32
	assign         []string
	routes, pools  []string
	dns            []string
	items          networkItemOptions
	advanced       advancedOptions
	watches        addOrRemove
}

func newNetworkSet(e *env) *cobra.Command {
	var o networkSetOptions
	c := &cobra.Command{
		Use:   "set NETWORK",
		Short: "Change the settings of a network",
		Long: "set changes only the settings whose flags you give, and shows the differences. " +
			"It returns when the devices that are online have confirmed them.\n\n" +
			"--add-route, --remove-route and the like change one item. --route, --pool, --dns and --assign replace the whole list; " +
			"an empty value clears it. If no route covers the pool any more, the first new subnet becomes the pool.\n\n" +
			"If the change cuts devices off or cannot work, set asks on a terminal, and warns in a script.",
		Example: "  rootctl network set home --name office\n" +
			"  rootctl network set home --add-route \"192.168.1.0/24 through pi1 or pi2\"\n" +
			"  rootctl network set home --add-route \"internet through vps for staff\"\n" +
			"  rootctl network set home --add-watch \"role=server 10m\"\n" +
			"  rootctl network set home --route 10.20.0.0/16 --dry-run\n" +
			"  rootctl network set home --dns-domain home.lan --add-dns 10.20.0.53",
		ValidArgsFunction: e.completeNetworks(),
		RunE:              func(cmd *cobra.Command, args []string) error { return networkSet(cmd, e, args[0], &o) },
	}
	f := c.Flags()
	f.StringVar(&o.name, "name", "", "name that devices show")
	f.BoolVar(&o.public, "public", false, "authorize every device that knows the ID; --public=false: only authorized ones")
	f.BoolVar(&o.broadcast, "broadcast", true, "carry Ethernet broadcasts, as for DHCP; ARP works without")
	f.Uint16Var(&o.mtu, "mtu", 2800, "MTU in bytes, 1280 to 10000")
	f.Uint32Var(&o.multicastLimit, "multicast-limit", 32, "largest number of devices that one multicast reaches; 0: none, which stops ARP")
	f.StringSliceVar(&o.assign, "assign", nil, "addresses that devices get automatically: ipv4 and ipv6 from the pools, rfc4193, 6plane")
	f.StringArrayVar(&o.routes, "route", nil, "range of the network, or a route as for --add-route; can be repeated")
	f.StringArrayVar(&o.pools, "pool", nil, "FIRST-LAST: addresses for devices; can be repeated")
	f.StringArrayVar(&o.dns, "dns", nil, "domain or address of a DNS server; can be repeated")
	o.items.flags(f)
	o.watches.flags(f, "watch", "report the devices with a tag when they have been offline for a time, such as \"role=server 10m\"",
		"stop reporting the devices with a tag")
	o.advanced.addFlags(f)
	c.MarkFlagsMutuallyExclusive("dns", "dns-domain")
	return e.changing(c)
}

func networkSet(cmd *cobra.Command, e *env, name string, o *networkSetOptions) error {
	c, err := o.change(cmd.Flags().Changed)
	if err != nil {
		return err
	}
	if len(c.Set)+len(o.watches.add)+len(o.watches.remove) == 0 {
		return usageError("name what to change, such as --name or --route")
	}
	if len(o.watches.add)+len(o.watches.remove) > 0 {
		n, err := e.findNetwork(cmd.Context(), name)
		if err != nil {
			return err
		}
		if err := addWatches(&o.watches, n, c); err != nil {
			return err
		}
		name = n.ID.String()
	}
	show := func(r *admin.CommandResult) { e.printNetworkDiff(r.Preview.Before, r.Preview.After) }
	result, err := e.runNetworkCommand(cmd.Context(), &admin.NetworkCommand{Network: name, Change: c}, show)
	if err != nil {
		return err
	}
	before, after := result.Before, result.After
	if c.Add != nil && len(c.Add.GatewayRoutes) > 0 && len(after.GatewayRoutes) == 0 {
		return &userError{what: "this rootd is too old for routes through devices, and has ignored them", hint: "upgrade it first"}
	}
	if len(o.watches.add) > 0 && len(after.Watches) == 0 {
		return &userError{what: "this rootd is too old for watches, and has ignored them", hint: "upgrade it first"}
	}
	if asksForLANOptions(c) && !slices.ContainsFunc(after.GatewayRoutes, hasLANOptions) {
		return &userError{what: "this rootd is too old for lan, inside and outside, and has ignored them", hint: "upgrade it first"}
	}
	return e.print(after, nil, func() {
		if !e.printNetworkDiff(before, after) {
			e.printf("nothing changed\n")
		}
	})
}

// addWatches adds the flags for watches to a change. They need the network, which has the names of the tags.
func addWatches(o *addOrRemove, n *admin.Network, c *admin.Change) error {
	whole := func(texts ...string) []string {
		return slices.DeleteFunc(slices.Clone(texts), func(s string) bool { return s == "" })
	}
	add, addErr := readItems("add-watch", o.add, whole, n.ParseWatch)
	remove, removeErr := readItems("remove-watch", o.remove, whole, func(text string) (w admin.TagWatch, err error) {
		tag, _, _ := strings.Cut(strings.TrimSpace(text), " ")
		w.Tag, err = n.FindTag(tag)
		return w, err
	})
	if len(add) > 0 {
		c.Add = cmp.Or(c.Add, new(admin.NetworkItems))
		c.Add.Watches = add
		c.Mark(&c.Add)
	}
	if len(remove) > 0 {
		c.Remove = cmp.Or(c.Remove, new(admin.NetworkItems))
		c.Remove.Watches = remove
		c.Mark(&c.Remove)
	}
	return cmp.Or(addErr, removeErr)
}

func hasLANOptions(r admin.GatewayRoute) bool { return r.HasLANOptions() }

func asksForLANOptions(c *admin.Change) bool {
	return slices.ContainsFunc(c.GatewayRoutes, hasLANOptions) || c.Add != nil && slices.ContainsFunc(c.Add.GatewayRoutes, hasLANOptions)
}

// flagSetting is a flag, and a pointer to the setting that it sets in a change.
type flagSetting struct {
	flag    string
	setting any
}

// markGiven marks the settings whose flags were given.
func markGiven(mark func(...any), given func(string) bool, all []flagSetting) {
	for _, f := range all {
		if given(f.flag) {
			mark(f.setting)
		}
	}
}

func (o *networkSetOptions) change(given func(string) bool) (*admin.Change, error) {
	c := &admin.Change{Name: o.name, Public: o.public, Broadcast: o.broadcast, MTU: o.mtu, MulticastLimit: o.multicastLimit}
	markGiven(c.Mark, given, []flagSetting{
		{"name", &c.Name},
		{"public", &c.Public},
		{"broadcast", &c.Broadcast},
		{"mtu", &c.MTU},
		{"multicast-limit", &c.MulticastLimit},
		{"assign", &c.Assign},
		{"route", &c.Routes},
		{"pool", &c.Pools},
		{"dns", &c.DNS},
	})
	for _, word := range admin.SplitWords(o.assign...) {
		if word == "none" {
			continue
		}
		setting, err := assignKind(&c.Assign, word)
		if err != nil {
			return nil, usageError("--assign %v, none", err)
		}
		*setting = true
	}
	var err error
	if c.Routes, c.GatewayRoutes, err = admin.ParseRoutes(admin.SplitRoutes(o.routes...)...); err != nil {
		return nil, &userError{err: err, usage: true}
	}
	if c.Pools, err = admin.ReadAll(admin.SplitList(o.pools...), admin.ParsePool); err != nil {
		return nil, &userError{err: err, usage: true}
	}
	if c.DNS, err = admin.ParseDNS(o.dns); err != nil {
		return nil, &userError{err: err, usage: true}
	}
	if err := o.advanced.addTo(c, given); err != nil {
		return nil, err
	}
	return c, o.items.apply(given, c)
}

type deviceSetOptions struct {
	bridge       bool
	autoAssign   bool
	addresses    []string
	tags         []string
	capabilities []string
	owner, note  string
	watch        shortSecondsFlag
	items        deviceItemOptions
}

func newDeviceSet(e *env) *cobra.Command {
	var o deviceSetOptions
	c := &cobra.Command{
		Use:   "set NETWORK DEVICE...",
		Short: "Change the owner, note, watch, addresses, tags and capabilities of devices",
		Long: "set changes only the settings whose flags you give. --add-address, --remove-tag and the like change one item. " +
			"--address, --tag and --capability replace the whole list; an empty value clears it.",
		Example: "  rootctl network device set home printer --address 10.20.0.9\n" +
			"  rootctl network device set home laptop --add-tag department=sales --add-capability admin\n" +
			"  rootctl network device set home laptop phone --owner ann@example.net\n" +
			"  rootctl network device set home nas --note \"in the basement\" --watch 10m",
		ValidArgsFunction: e.completeDevices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := o.change(args[1:], cmd.Flags().Changed)
			if err != nil {
				return err
			}
			if len(change.Set) == 0 && change.Add.IsEmpty() && change.Remove.IsEmpty() {
				return usageError("name what to change, such as --address or --tag")
			}
			if slices.ContainsFunc([]string{"tag", "capability"}, cmd.Flags().Changed) {
				e.change.hint = "--tag and --capability replace the whole list; --add-tag and --add-capability keep it"
			}
			result, err := e.changeDevices(cmd.Context(), args[0], change)
			if err != nil {
				return err
			}
			if len(change.Add.SharedAddresses) > 0 && len(result.Devices[0].SharedAddresses) == 0 {
				return &userError{what: "this rootd is too old for shared addresses, and has ignored them", hint: "upgrade it first"}
			}
			return e.printDevices(result.Devices, func(d *admin.Device) string { return "has " + describeDevice(result.Before, d) })
		},
	}
	f := c.Flags()
	f.StringArrayVar(&o.addresses, "address", nil, "IP address of the device; can be repeated")
	f.BoolVar(&o.autoAssign, "auto-assign", true, "give it an address from the pools if it has none")
	f.BoolVar(&o.bridge, "bridge", false, "let it send and receive frames for other hardware addresses")
	f.StringArrayVar(&o.tags, "tag", nil, "tag of the policy, as VALUE or NAME=VALUE; can be repeated")
	f.StringArrayVar(&o.capabilities, "capability", nil, "name of a capability in the rules; can be repeated")
	f.StringVar(&o.owner, "owner", "", "person who owns it, or \"nobody\"; a sign-in of the former owner ends")
	f.StringVar(&o.note, "note", "", "note for operators; an empty one removes it")
	f.Var(&o.watch, "watch", "report it when it has been offline for so long, such as 10m; \"never\" ends that")
	o.items.flags(f)
	e.suggestOwners(c)
	return e.changing(c)
}

func (o *deviceSetOptions) change(devices []string, given func(string) bool) (*admin.DevicesCommand, error) {
	c := &admin.DevicesCommand{Names: devices, Bridge: o.bridge, NoAutoAssign: !o.autoAssign}
	markGiven(c.Mark, given, []flagSetting{
		{"bridge", &c.Bridge},
		{"auto-assign", &c.NoAutoAssign},
		{"address", &c.Addresses},
		{"tag", &c.Tags},
		{"capability", &c.Capabilities},
		{"owner", &c.Owner},
		{"note", &c.Note},
		{"watch", &c.WatchSeconds},
	})
	c.Owner, c.Note, c.WatchSeconds = admin.ParseOwner(o.owner), strings.TrimSpace(o.note), uint32(o.watch)
	var err error
	c.Named.Addresses, err = admin.ReadAll(admin.SplitWords(o.addresses...), admin.ParseIP)
	if err != nil {
		return nil, &userError{err: err, usage: true}
	}
	c.Named.Tags, c.Named.Capabilities = admin.SplitTags(o.tags...), admin.SplitWords(o.capabilities...)
	return c, o.items.apply(c)
}

// describeDevice formats the settings of a device.
func describeDevice(n *admin.Network, d *admin.Device) string {
	parts := []string{orNone(ipsOf(d))}
	if !d.Authorized && len(d.Addresses) > 0 {
		parts[0] = joined(d.Addresses, " ") + " once it is authorized"
	}
	for _, ip := range d.SharedAddresses {
		parts = append(parts, "shared address "+ip.String())
	}
	for _, t := range d.Tags {
		parts = append(parts, "tag "+n.TagText(t))
	}
	for _, id := range d.Capabilities {
		parts = append(parts, "capability "+devicetable.CapabilitiesText(n, []uint32{id}))
	}
	if d.Bridge {
		parts = append(parts, "a bridge")
	}
	if d.Owner != "" {
		parts = append(parts, "owner "+d.Owner)
	}
	if d.WatchSeconds != 0 {
		parts = append(parts, "an alert after "+admin.SecondsText(d.WatchSeconds)+" offline")
	}
	if d.Note != "" {
		parts = append(parts, fmt.Sprintf("note %q", d.Note))
	}
	return strings.Join(parts, ", ")
}
