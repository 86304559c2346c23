package rootctl

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/rootd/rootd/transport/admin"
)

// This file has the flags that add or remove one item of a list. rootd applies them to the list as it is then, so two commands at once
// both take effect.

// addOrRemove are the values of the flags --add-NAME and --remove-NAME.
type addOrRemove struct {
	name        string
	add, remove []string
}

func (o *addOrRemove) flags(f *pflag.FlagSet, name, addHelp, removeHelp string) {
	o.name = name
	f.StringArrayVar(&o.add, "add-"+name, nil, addHelp+"; can be repeated")
	f.StringArrayVar(&o.remove, "remove-"+name, nil, removeHelp+"; can be repeated")
}

// readItems reads the values of a flag. An empty one is a mistake, such as a variable that a script has not set.
func readItems[T any](flag string, values []string, split func(...string) []string, read func(string) (T, error)) ([]T, error) {
	if slices.ContainsFunc(values, func(v string) bool { return len(split(v)) == 0 }) {
		return nil, usageError("--%s has an empty value", flag)
	}
	items, err := admin.ReadAll(split(values...), read)
	if err != nil {
		return nil, &userError{what: "--" + flag, err: err, usage: true}
	}
	return items, nil
}

// readBoth reads the items to add and to remove.
func readBoth[T any](o *addOrRemove, add, remove *[]T, split func(...string) []string, read func(string) (T, error)) (err error) {
	if *add, err = readItems("add-"+o.name, o.add, split, read); err != nil {
		return err
	}
	*remove, err = readItems("remove-"+o.name, o.remove, split, read)
	return err
}

// readRoutes reads the routes of a flag, which may be of both kinds.
func readRoutes(flag string, values []string, into *admin.NetworkItems) error {
	texts, err := readItems(flag, values, admin.SplitRoutes, func(text string) (string, error) {
		_, _, err := admin.ParseRoutes(text)
		return text, err
	})
	if err == nil {
		into.Routes, into.GatewayRoutes, err = admin.ParseRoutes(texts...)
	}
	return err
}

type networkItemOptions struct {
	routes, pools, servers, assign addOrRemove
	domain                         string
}

func (o *networkItemOptions) flags(f *pflag.FlagSet) {
	o.routes.flags(f, "route", "add a range of the network, or a route: \"RANGE through DEVICE\", \"RANGE via ADDRESS\"",
		"remove the routes to a range, or one gateway: \"RANGE through DEVICE\"")
	o.pools.flags(f, "pool", "add the pool FIRST-LAST", "remove the pool FIRST-LAST")
	o.servers.flags(f, "dns", "add the address of a DNS server", "remove the address of a DNS server")
	o.assign.flags(f, "assign", "turn on one kind of --assign", "turn off one kind of --assign")
	f.StringVar(&o.domain, "dns-domain", "", "domain of the DNS servers; they stay")
}

// apply adds the flags that were given to a change.
func (o *networkItemOptions) apply(given func(string) bool, c *admin.Change) error {
	var add, remove admin.NetworkItems
	var on, off []*bool
	kind := func(name string) (*bool, error) { return assignKind(&c.Assign, name) }
	if err := cmp.Or(
		readRoutes("add-route", o.routes.add, &add),
		readRoutes("remove-route", o.routes.remove, &remove),
		readBoth(&o.pools, &add.Pools, &remove.Pools, admin.SplitList, admin.ParsePool),
		readBoth(&o.servers, &add.DNSServers, &remove.DNSServers, admin.SplitWords, admin.ParseIP),
		readBoth(&o.assign, &on, &off, admin.SplitWords, kind),
	); err != nil {
		return err
	}
	if len(add.Routes)+len(add.GatewayRoutes)+len(add.Pools)+len(add.DNSServers) > 0 {
		c.Add = &add
		c.Mark(&c.Add)
	}
	if len(remove.Routes)+len(remove.GatewayRoutes)+len(remove.Pools)+len(remove.DNSServers) > 0 {
		c.Remove = &remove
		c.Mark(&c.Remove)
	}
	for _, setting := range slices.Concat(off, on) {
		*setting = slices.Contains(on, setting)
		c.Mark(setting)
	}
	if !given("dns-domain") {
		return nil
	}
	if c.DNS.Domain = strings.TrimSpace(o.domain); c.DNS.Domain != "" {
		if err := admin.CheckDomain(c.DNS.Domain); err != nil {
			return &userError{err: err, usage: true}
		}
	}
	c.Mark(&c.DNS.Domain)
	return nil
}

// assignKind returns the setting that a word of --assign stands for.
func assignKind(a *admin.Assign, word string) (*bool, error) {
	kinds := map[string]*bool{"ipv4": &a.IPv4, "ipv6": &a.IPv6, "rfc4193": &a.RFC4193, "6plane": &a.SixPlane}
	if setting, ok := kinds[strings.ToLower(word)]; ok {
		return setting, nil
	}
	return nil, errors.New(word + ": choose from ipv4, ipv6, rfc4193, 6plane")
}

// replacementHint names the flags that keep what a change of network n drops. It returns "" if the change drops nothing.
func replacementHint(n *admin.Network, c *admin.Change) string {
	switch sets := func(name string) bool { return slices.Contains(c.Set, name) }; {
	case sets("routes") && dropsAny(n.RouteTexts(), c.RouteTexts()):
		return "--route replaces all routes; --add-route and --remove-route change one"
	case sets("dns") && (dropsAny(n.DNS.Servers, c.DNS.Servers) || n.DNS.Domain != "" && c.DNS.Domain == ""):
		return "--dns replaces the domain and all servers; --dns-domain, --add-dns and --remove-dns change one of them"
	case sets("pools") && dropsAny(n.Pools, c.Pools):
		return "--pool replaces all pools; --add-pool and --remove-pool change one"
	case sets("assign") && (n.Assign.IPv4 && !c.Assign.IPv4 || n.Assign.IPv6 && !c.Assign.IPv6):
		return "--assign replaces all kinds; --add-assign and --remove-assign change one"
	}
	return ""
}

func dropsAny[T comparable](old, next []T) bool {
	return slices.ContainsFunc(old, func(v T) bool { return !slices.Contains(next, v) })
}

type deviceItemOptions struct{ addresses, shared, tags, capabilities addOrRemove }

func (o *deviceItemOptions) flags(f *pflag.FlagSet) {
	o.addresses.flags(f, "address", "add an IP address", "remove an IP address")
	o.shared.flags(f, "shared-address", "let it hold an address that moves between devices, as with keepalived", "remove a shared address")
	o.tags.flags(f, "tag", "set the tag NAME=VALUE, and keep the other tags", "remove the device's own value of the tag NAME")
	o.capabilities.flags(f, "capability", "add a capability", "remove a capability")
}

// apply adds the flags that were given to the change of devices.
func (o *deviceItemOptions) apply(c *admin.DevicesCommand) error {
	asTyped := func(text string) (string, error) { return text, nil }
	var errAdd, errRemove error
	c.Add.Tags, errAdd = readItems("add-tag", o.tags.add, admin.SplitTags, asTyped)
	c.Remove.Tags, errRemove = readItems("remove-tag", o.tags.remove, admin.SplitWords, func(name string) (string, error) {
		if strings.Contains(name, "=") {
			return "", errors.New(name + ": write only the name of the tag")
		}
		return name + "=0", nil
	})
	return cmp.Or(errAdd, errRemove,
		readBoth(&o.addresses, &c.Add.Addresses, &c.Remove.Addresses, admin.SplitWords, admin.ParseIP),
		readBoth(&o.shared, &c.Add.SharedAddresses, &c.Remove.SharedAddresses, admin.SplitWords, admin.ParseIP),
		readBoth(&o.capabilities, &c.Add.Capabilities, &c.Remove.Capabilities, admin.SplitWords, asTyped),
	)
}
