package admin

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// This file parses routes, pools, DNS settings, subnets and tags from commands and forms. Errors show the right syntax.

// ReadAll reads each text of a list. Empty ones are left out. The error joins the errors of all texts.
func ReadAll[T any](texts []string, read func(string) (T, error)) (all []T, err error) {
	for _, text := range texts {
		if text == "" {
			continue
		}
		v, wrong := read(text)
		all, err = append(all, v), errors.Join(err, wrong)
	}
	return all, err
}

// SplitList returns the items in texts that commas, semicolons or line ends separate. Items may have spaces, as routes do.
func SplitList(texts ...string) (items []string) {
	separates := func(c rune) bool { return strings.ContainsRune(",;\r\n\ufeff", c) }
	for item := range strings.FieldsFuncSeq(strings.Join(texts, "\n"), separates) {
		if item = strings.Join(strings.Fields(item), " "); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// SplitWords is [SplitList] for items that spaces separate, too.
func SplitWords(texts ...string) []string {
	return strings.Fields(strings.Join(SplitList(texts...), " "))
}

// SplitTags is [SplitWords] for tags. A word without "=" is a further flag of the tag before it.
func SplitTags(texts ...string) (tags []string) {
	for _, word := range SplitWords(texts...) {
		if len(tags) > 0 && !strings.Contains(word, "=") {
			tags[len(tags)-1] += "," + word
		} else {
			tags = append(tags, word)
		}
	}
	return tags
}

// String returns "10.20.0.0/16", or "192.168.1.0/24 via 10.20.0.5".
func (r NetworkRoute) String() string {
	if r.Via.IsValid() {
		return r.Target.String() + " via " + r.Via.String()
	}
	return r.Target.String()
}

// ParseRoute is the reverse of [NetworkRoute.String].
func ParseRoute(text string) (r NetworkRoute, err error) {
	target, via, hasVia := strings.Cut(text, " via ")
	if strings.EqualFold(strings.TrimSpace(target), "internet") {
		target = Internet.String()
	}
	if r.Target, err = netip.ParsePrefix(strings.TrimSpace(target)); err == nil && hasVia {
		r.Via, err = netip.ParseAddr(strings.TrimSpace(via))
	}
	if err != nil {
		return r, fmt.Errorf("route %q: write 10.20.0.0/16, or 192.168.1.0/24 via 10.20.0.5, or 192.168.1.0/24 through DEVICE", text)
	}
	return r, nil
}

// String returns "10.20.0.10-10.20.0.200".
func (p AddressPool) String() string { return p.First.String() + "-" + p.Last.String() }

// ParsePool is the reverse of [AddressPool.String].
func ParsePool(text string) (p AddressPool, err error) {
	first, last, _ := strings.Cut(text, "-")
	p.First, err = netip.ParseAddr(strings.TrimSpace(first))
	if err == nil {
		p.Last, err = netip.ParseAddr(strings.TrimSpace(last))
	}
	if err != nil {
		return p, fmt.Errorf("pool %q: write 10.20.0.10-10.20.0.200", text)
	}
	return p, nil
}

// ParseDNS reads a domain and the addresses of servers, in any order.
func ParseDNS(words []string) (d DNS, err error) {
	for _, w := range SplitWords(words...) {
		if a, err := netip.ParseAddr(w); err == nil {
			d.Servers = append(d.Servers, a)
		} else if err := CheckDomain(w); err != nil {
			return d, err
		} else if d.Domain != "" {
			return d, fmt.Errorf("%s and %s are both domains: a network can have only one", d.Domain, w)
		} else {
			d.Domain = w
		}
	}
	return d, nil
}

// CheckDomain returns an error if a text cannot be the DNS domain of a network. Most such texts are mistyped addresses of servers.
func CheckDomain(text string) error {
	if _, err := netip.ParseAddr(text); err == nil {
		return fmt.Errorf("%s is an IP address, not a DNS domain such as home.lan", text)
	}
	labels := strings.Split(strings.Trim(text, "."), ".")
	isNumber := func(label string) bool { return label != "" && strings.Trim(label, "0123456789") == "" }
	isForeign := func(c rune) bool {
		return !unicode.In(c, unicode.L, unicode.M, unicode.Nd) && !strings.ContainsRune("-_.", c)
	}
	isName := func(label string) bool { return !isNumber(label) }
	beginsAsIPv4 := len(labels) == 4 && !slices.ContainsFunc(labels[:3], isName) && strings.ContainsAny(labels[3], "0123456789")
	mistypedIPv4 := isNumber(labels[len(labels)-1]) || beginsAsIPv4
	if mistypedIPv4 || slices.Contains(labels, "") || strings.ContainsFunc(text, isForeign) {
		return fmt.Errorf("%q is neither a DNS domain such as home.lan, nor an IP address such as 10.20.0.53 (without a port)", text)
	}
	return nil
}

// NewNetwork returns the change that creates a network with addresses from a subnet. "" chooses a free subnet; "none" assigns no addresses.
func NewNetwork(name, subnet string, public bool, all []Network) (*Change, error) {
	c := &Change{Name: name, Public: public}
	c.Mark(&c.Name, &c.Public)
	for i := range all {
		if all[i].Name == name {
			return nil, Refuse("create network", fmt.Sprintf("network %s is already called %s", all[i].ID, name), "choose another name")
		}
	}
	p, err := chooseSubnet(subnet, all)
	if err != nil || !p.IsValid() {
		return c, err
	}
	c.Mark(&c.Assign, &c.Routes, &c.Pools)
	c.Assign.IPv4, c.Assign.IPv6 = p.Addr().Is4(), p.Addr().Is6()
	c.Routes = []NetworkRoute{{Target: p}}
	c.Pools = []AddressPool{WholePool(p)}
	return c, nil
}

// chooseSubnet parses the given subnet, or chooses one that no other network uses.
func chooseSubnet(text string, all []Network) (netip.Prefix, error) {
	if text == "none" {
		return netip.Prefix{}, nil
	}
	if text != "" {
		p, err := netip.ParsePrefix(text)
		if err != nil || p.Bits() == 0 || p.Bits() > p.Addr().BitLen()-2 {
			return p, &Error{Status: 400, Why: fmt.Sprintf("%q is not a subnet such as 10.20.0.0/16", text)}
		}
		return p.Masked(), nil
	}
	for {
		p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(64 + rand.IntN(190)), byte(rand.IntN(256)), 0}), 24)
		taken := false
		for i := range all {
			for _, r := range all[i].Routes {
				taken = taken || r.Target.Overlaps(p) && r.Target.Bits() > 8
			}
		}
		if !taken {
			return p, nil
		}
	}
}

// WholePool is every address of a subnet. The controller leaves out those that no device can have.
func WholePool(p netip.Prefix) AddressPool {
	last := p.Addr().AsSlice()
	for i := p.Bits(); i < 8*len(last); i++ {
		last[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(last)
	return AddressPool{First: p.Addr(), Last: a}
}

// ParseTag reads NAME=VALUE by the names in the rules of the network, in any case, or by numbers. Commas join the bits of several flags.
func (n *Network) ParseTag(text string) (t DeviceTag, err error) {
	name, value, ok := strings.Cut(text, "=")
	if !ok {
		return t, fmt.Errorf("tag %q: write NAME=VALUE", text)
	}
	i := slices.IndexFunc(n.Tags, func(k NetworkTag) bool { return isCalled(name, k.Name, k.ID) })
	if i < 0 {
		return t, fmt.Errorf("the network has no tag %s: declare it with a line such as %q, by itself or in the policy, "+
			"and rootctl network policy set", name, "tag "+name+" is "+value)
	}
	t.ID = n.Tags[i].ID
	parts := strings.Split(value, ",")
	for _, part := range parts {
		v, ok := n.Tags[i].value(strings.TrimSpace(part))
		if !ok {
			return t, fmt.Errorf("tag %s has no value %q", name, part)
		}
		if len(parts) > 1 && !v.Flag {
			return t, fmt.Errorf("tag %s: %s is not a flag, so it cannot be combined with other values: give one value", name, part)
		}
		t.Value |= v.Value
	}
	return t, nil
}

// isCalled reports whether a text is the name or the ID of a tag or a capability. The rules language ignores case.
func isCalled(text, name string, id uint32) bool {
	text = strings.TrimSpace(text)
	return name != "" && strings.EqualFold(text, name) || text == fmt.Sprint(id)
}

// value reads a name or a number. A number counts as a flag if the tag has no other kind of value.
func (t *NetworkTag) value(text string) (TagValue, bool) {
	onlyFlags := true
	for _, v := range t.Values {
		if strings.EqualFold(v.Name, text) {
			return v, true
		}
		onlyFlags = onlyFlags && v.Flag
	}
	digits, base := text, 10 // as in the rules, 010 is ten
	if hex, ok := strings.CutPrefix(strings.ToLower(text), "0x"); ok {
		digits, base = hex, 16
	}
	number, err := strconv.ParseUint(digits, base, 32)
	return TagValue{Value: uint32(number), Flag: onlyFlags}, err == nil
}

// TagText is the reverse of [Network.ParseTag].
func (n *Network) TagText(t DeviceTag) string {
	for i := range n.Tags {
		if k := &n.Tags[i]; k.ID == t.ID {
			for _, v := range k.Values {
				if v.Value == t.Value {
					return orID(k.Name, k.ID) + "=" + v.Name
				}
			}
			return fmt.Sprintf("%s=%d", orID(k.Name, k.ID), t.Value)
		}
	}
	return fmt.Sprintf("%d=%d", t.ID, t.Value)
}

// TagNames is [Network.TagText], but lists the names of several flags in place of their sum, as in "may=print,scan".
func (n *Network) TagNames(t DeviceTag) string {
	i := slices.IndexFunc(n.Tags, func(k NetworkTag) bool { return k.ID == t.ID })
	if i < 0 {
		return n.TagText(t)
	}
	var names []string
	var sum uint32
	for _, v := range n.Tags[i].Values {
		if v.Flag && v.Value&t.Value == v.Value {
			names, sum = append(names, v.Name), sum|v.Value
		}
	}
	if len(names) < 2 || sum != t.Value {
		return n.TagText(t)
	}
	return orID(n.Tags[i].Name, t.ID) + "=" + strings.Join(names, ",")
}

// ParseCapability returns the number of a capability that the rules of the network name.
func (n *Network) ParseCapability(text string) (uint32, error) {
	for i := range n.Capabilities {
		if k := &n.Capabilities[i]; isCalled(text, k.Name, k.ID) {
			return k.ID, nil
		}
	}
	return 0, fmt.Errorf("the rules have no capability %s", text)
}

// ParseIP reads an IP address.
func ParseIP(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err != nil {
		return a, fmt.Errorf("%q is not an IP address", text)
	}
	return a, nil
}
