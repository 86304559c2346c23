package snapshot

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// CompareNetworks returns what differs between the networks of two states. It lists up to limit networks and as many devices; 0: all.
func CompareNetworks(old, next *network.Set, limit int) *admin.NetworksDiff {
	c := &comparison{limit: limit}
	c.Networks.Listed, c.Devices.Listed = []admin.NetworkDiff{}, []admin.DeviceDiff{}
	for x, y := range merge(old.Networks(), next.Networks(), func(a, b *network.Entry) bool { return a.ID < b.ID }) {
		n := cmp.Or(y, x)
		c.network(x, y, n)
		for d, e := range merge(old.Devices(n.ID), next.Devices(n.ID), func(a, b *network.Device) bool { return a.Address < b.Address }) {
			c.device(n, unlessPending(d), unlessPending(e), x == nil || y == nil)
		}
	}
	return &c.NetworksDiff
}

type comparison struct {
	admin.NetworksDiff
	limit int
}

// merge yields the elements of two ascending sequences in pairs. One of a pair is nil if the other sequence has no such element.
func merge[T any](a, b iter.Seq[*T], less func(a, b *T) bool) iter.Seq2[*T, *T] {
	return func(yield func(a, b *T) bool) {
		next, stop := iter.Pull(b)
		defer stop()
		y, _ := next()
		for x := range a {
			for ; y != nil && less(y, x); y, _ = next() {
				if !yield(nil, y) {
					return
				}
			}
			if y == nil || less(x, y) {
				if !yield(x, nil) {
					return
				}
				continue
			}
			if !yield(x, y) {
				return
			}
			y, _ = next()
		}
		for ; y != nil; y, _ = next() {
			if !yield(nil, y) {
				return
			}
		}
	}
}

// unlessPending returns nil for a device that waits for authorization: such devices come and go.
func unlessPending(d *network.Device) *network.Device {
	if d != nil && d.Pending() {
		return nil
	}
	return d
}

func (c *comparison) room(listed int) bool {
	if c.limit == 0 || listed < c.limit {
		return true
	}
	c.Truncated = true
	return false
}

func (c *comparison) network(old, next, n *network.Entry) {
	d, all := admin.NetworkDiff{ID: n.ID, Name: n.Name}, &c.Networks
	switch {
	case old == nil:
		d.What, d.Changes = "created", changes{{What: "authorized devices", New: strconv.Itoa(next.Authorized)}}
		all.Created++
	case next == nil:
		d.What, d.Changes = "deleted", changes{{What: "authorized devices", Old: strconv.Itoa(old.Authorized)}}
		all.Deleted++
	default:
		if d.Changes = networkChanges(old.Network, next.Network); len(d.Changes) == 0 {
			all.Unchanged++
			return
		}
		d.What = "changed"
		all.Changed++
	}
	if c.room(len(all.Listed)) {
		all.Listed = append(all.Listed, d)
	}
}

// device compares a device. With whole, the network was created or deleted as a whole, and its devices are not listed.
func (c *comparison) device(n *network.Entry, old, next *network.Device, whole bool) {
	if old == nil && next == nil {
		return
	}
	all, what := &c.Devices, "changed"
	switch {
	case old == nil:
		what = "added"
		all.Added++
	case next == nil:
		what = "removed"
		all.Removed++
	case sameDevice(old, next):
		all.Unchanged++
		return
	default:
		all.Changed++
	}
	was, is := old != nil && old.Authorized, next != nil && next.Authorized
	if is && !was {
		all.Authorized++
	}
	if was && !is {
		all.ShutOut++
	}
	if whole || !c.room(len(all.Listed)) {
		return
	}
	d := cmp.Or(next, old)
	all.Listed = append(all.Listed, admin.DeviceDiff{Network: n.ID, NetworkName: n.Name, Address: d.Address, Name: d.Name, What: what, Changes: deviceChanges(old, next)})
}

type changes []admin.Difference

// add adds a difference. Values that differ may have the same text.
func (c *changes) add(differs bool, what, old, next string) {
	if !differs {
		return
	}
	if old == next {
		next = strings.TrimPrefix(next+", changed", ", ")
	}
	*c = append(*c, admin.Difference{What: what, Old: old, New: next})
}

func (c *changes) text(what, old, next string) { c.add(old != next, what, old, next) }

func networkChanges(a, b *network.Network) (c changes) {
	c.text("name", a.Name, b.Name)
	c.text("public", yesNo(a.Public), yesNo(b.Public))
	c.text("broadcast", yesNo(!a.NoBroadcast), yesNo(!b.NoBroadcast))
	c.text("MTU", fmt.Sprint(a.EffectiveMTU()), fmt.Sprint(b.EffectiveMTU()))
	c.text("multicast limit", fmt.Sprint(a.EffectiveMulticastLimit()), fmt.Sprint(b.EffectiveMulticastLimit()))
	c.text("assign", assignText(a), assignText(b))
	c.text("routes", join(a.Routes, routeText), join(b.Routes, routeText))
	c.text("routes through gateways", join(a.GatewayRoutes, gatewayRouteText), join(b.GatewayRoutes, gatewayRouteText))
	c.text("pools", join(a.Pools, network.Pool.String), join(b.Pools, network.Pool.String))
	c.text("DNS", dnsText(a), dnsText(b))
	c.text("certificate window", a.EffectiveWindow().String(), b.EffectiveWindow().String())
	c.text("relays", join(a.Relays, vl1.Address.String), join(b.Relays, vl1.Address.String))
	c.text("policy", policyText(a.Policy), policyText(b.Policy))
	c.text("tests", strings.Join(a.Tests, "; "), strings.Join(b.Tests, "; "))
	c.add(!bytes.Equal(a.Rules, b.Rules), "rules", rulesText(a.Rules), rulesText(b.Rules))
	c.add(fmt.Sprint(a.Capabilities) != fmt.Sprint(b.Capabilities), "capabilities", join(a.Capabilities, capabilityText), join(b.Capabilities, capabilityText))
	c.add(fmt.Sprint(a.Tags) != fmt.Sprint(b.Tags), "tags", join(a.Tags, tagText), join(b.Tags, tagText))
	c.add(a.RulesSource != b.RulesSource && bytes.Equal(a.Rules, b.Rules), "text of the rules", "", "")
	c.add(fmt.Sprint(a.Services) != fmt.Sprint(b.Services), "services", join(a.Services, serviceText), join(b.Services, serviceText))
	c.text("tags of services", join(a.ServiceTags, tagValueText), join(b.ServiceTags, tagValueText))
	c.text("DNS records", strings.Join(a.Records, "; "), strings.Join(b.Records, "; "))
	c.text("DNS servers for other names", strings.Join(a.Resolvers, " "), strings.Join(b.Resolvers, " "))
	c.add(a.TraceTarget != b.TraceTarget || a.TraceLevel != b.TraceLevel, "trace", traceText(a), traceText(b))
	c.add(!bytes.Equal(a.Extra, b.Extra), "fields of other programs", string(a.Extra), string(b.Extra))
	return c
}

func policyText(text string) string { return strings.ReplaceAll(strings.TrimSpace(text), "\n", "; ") }

func sameDevice(a, b *network.Device) bool {
	return a.Authorized == b.Authorized && a.Name == b.Name && slices.Equal(a.Addresses, b.Addresses) && a.Bridge == b.Bridge && a.NoAutoAssign == b.NoAutoAssign &&
		slices.Equal(a.Tags, b.Tags) && slices.Equal(a.Capabilities, b.Capabilities) && bytes.Equal(a.Extra, b.Extra) && (a.Key == b.Key || !a.HasKey || !b.HasKey)
}

// deviceChanges compares two states of a device. nil means that the device does not exist.
func deviceChanges(a, b *network.Device) (c changes) {
	state := func(d *network.Device) string {
		switch {
		case d == nil:
			return ""
		case d.Authorized:
			return "authorized"
		}
		return "shut out"
	}
	c.text("state", state(a), state(b))
	if a == nil {
		a = &network.Device{Name: b.Name}
	}
	if b == nil {
		return c // the fields of a removed device are not listed
	}
	c.text("name", a.Name, b.Name)
	c.text("addresses", join(a.Addresses, netip.Addr.String), join(b.Addresses, netip.Addr.String))
	c.text("bridge", yesNo(a.Bridge), yesNo(b.Bridge))
	c.text("automatic addresses", yesNo(!a.NoAutoAssign), yesNo(!b.NoAutoAssign))
	c.text("tags", join(a.Tags, tagValueText), join(b.Tags, tagValueText))
	c.text("capabilities", join(a.Capabilities, number), join(b.Capabilities, number))
	c.add(a.HasKey && b.HasKey && a.Key != b.Key, "identity", "", "")
	c.add(!bytes.Equal(a.Extra, b.Extra), "fields of other programs", string(a.Extra), string(b.Extra))
	return c
}

func serviceText(s network.Service) string {
	return s.Name + " at " + strings.ReplaceAll(join(s.Addresses, netip.Addr.String), ",", "")
}

func join[T any](all []T, text func(T) string) string {
	list := make([]string, len(all))
	for i, v := range all {
		list[i] = text(v)
	}
	return strings.Join(list, ", ")
}

func yesNo(v bool) string {
	if v {
		return "yes"
	}
	return "no"
}

func assignText(n *network.Network) string {
	var list []string
	for _, kind := range []struct {
		on   bool
		name string
	}{{n.AssignV4, "IPv4"}, {n.AssignV6, "IPv6"}, {n.RFC4193, "RFC 4193"}, {n.SixPlane, "6PLANE"}} {
		if kind.on {
			list = append(list, kind.name)
		}
	}
	return strings.Join(list, ", ")
}

func gatewayRouteText(r network.GatewayRoute) string {
	addresses := func(all []vl1.Address) (texts []string) {
		for _, a := range all {
			texts = append(texts, a.String())
		}
		return texts
	}
	return (&admin.GatewayRoute{Target: r.Target, Through: addresses(r.Through), Else: addresses(r.Else), For: r.For}).String()
}

func routeText(r vl2.Route) string { return admin.NetworkRoute{Target: r.Target, Via: r.Via}.String() }

func dnsText(n *network.Network) string {
	return strings.TrimSpace(n.DNSDomain + " " + join(n.DNSServers, netip.Addr.String))
}

func rulesText(b []byte) string {
	rules, _ := vl2.DecodeRules(b) // the log accepts only valid rules
	return fmt.Sprintf("%d entries", len(rules))
}

func capabilityText(c network.Capability) string { return cmp.Or(c.Name, number(c.ID)) }
func tagText(t network.Tag) string               { return cmp.Or(t.Name, number(t.ID)) }
func number(n uint32) string                     { return strconv.FormatUint(uint64(n), 10) }
func tagValueText(t vl2.Tag) string              { return fmt.Sprintf("%d=%d", t.ID, t.Value) }

func traceText(n *network.Network) string {
	if n.TraceTarget == 0 {
		return ""
	}
	return fmt.Sprintf("to %s, level %d", n.TraceTarget, n.TraceLevel)
}
