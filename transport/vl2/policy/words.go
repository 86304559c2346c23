package policy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go4.org/netipx"
	"golang.org/x/text/unicode/norm"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// Network is what gives words their meaning.
type Network struct {
	Tags     []rules.Tag
	Services []Service
	Subnets  []netip.Prefix // in which devices have their addresses
	Routes   []Route
	// ServiceTags are the tags of the root, which all services share.
	ServiceTags []vl2.Tag

	computed []func(vl1.Address) netip.Prefix // return the IPv6 addresses that follow from the address of a device
	sixPlane func(vl1.Address) netip.Prefix   // nil: the network assigns no such addresses
}

// AddRoute adds a route with the IP address of its gateway, or a subnet if it has none.
func (n *Network) AddRoute(target netip.Prefix, via netip.Addr) {
	if via.IsValid() {
		n.Routes = append(n.Routes, Route{Target: target, Via: via})
	} else if target.Bits() > 0 {
		n.Subnets = append(n.Subnets, target)
	}
}

// AddComputed adds the subnets of the IPv6 addresses that are computed from those of the devices. Call it after the last route was added:
// a route via such an address leads through the device that has it.
func (n *Network) AddComputed(id vl2.NetworkID, rfc4193, sixPlane bool) {
	if rfc4193 {
		n.Subnets = append(n.Subnets, id.RFC4193(0).Masked())
		n.addComputed(id.RFC4193, 11)
	}
	if sixPlane {
		n.Subnets = append(n.Subnets, id.SixPlane(0).Masked())
		n.addComputed(id.SixPlane, 5)
		n.sixPlane = id.SixPlane
	}
}

// rangeOf returns the /80 that 6PLANE gives a device for its containers, or the zero value.
func (n *Network) rangeOf(d *Device) netip.Prefix {
	if n.sixPlane == nil || d.Root {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(n.sixPlane(d.Address).Addr(), 80).Masked()
}

// addComputed adds one kind of computed address, which has the address of its device from a byte on.
func (n *Network) addComputed(compute func(vl1.Address) netip.Prefix, offset int) {
	n.computed = append(n.computed, compute)
	for i := range n.Routes {
		r := &n.Routes[i]
		via := r.Via.As16()
		if device := vl1.AddressFrom(via[offset:]); compute(device).Addr() == r.Via {
			r.Through = []vl1.Address{device}
		}
	}
}

// Service is a service of the cluster in a network.
type Service struct {
	Name      string
	Addresses []netip.Addr
}

// Route is a range behind gateways.
type Route struct {
	Target  netip.Prefix
	Via     netip.Addr    // the IP address of the gateway, or invalid
	Through []vl1.Address // the gateways, if the route names devices
	Partial bool          // only some devices get the route
}

// Device is what words can say about a device.
type Device struct {
	Address   vl1.Address
	Name      string
	Addresses []netip.Addr
	Tags      []vl2.Tag // its own; the defaults of the network count, too
	Groups    []string  // of the person who has signed it in
	Owner     string    // the person whom it belongs to, as the network stores the name
	Root      bool      // it is the root, which has all services
}

// String returns the name of the device, or else its address.
func (d *Device) String() string {
	if d.Root {
		return "the root"
	}
	return cmp.Or(strings.TrimSpace(d.Name), d.Address.String())
}

// Kind is what a word stands for.
type Kind uint8

// The kinds of words.
const (
	Named     Kind = iota // the devices with this name
	Addressed             // the device with this ZeroTier address
	Tagged                // the devices with this value of a tag
	Grouped               // the devices that a person of this group has signed in
	Everybody             // all devices
	Served                // a service
	Ranged                // the machines in an IP range behind gateways
	Internet              // the public addresses behind exit nodes
	Owned                 // the devices of a person
	Listed                // the devices of the people in a group that the policy declares
	Own                   // for each sender, the devices that have its owner
)

// Word is a word of a sentence with its meaning.
type Word struct {
	Text string // as it was written
	Kind Kind
	// Name is the folded name of a device, the name of a service, a group or a person, or TAG=VALUE.
	Name  string
	Range netip.Prefix

	address vl1.Address
	tag     *rules.Tag
	value   rules.Value
	ips     []netip.Addr    // of a service
	routes  []Route         // that lead to a range, at feature level 5
	hosts   *netipx.IPSet   // of a range
	people  map[string]bool // of a declared group
}

// Fold returns a name as words compare it.
func Fold(name string) string {
	if strings.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c >= utf8.RuneSelf }) {
		name = norm.NFC.String(singleSpaced(name))
	}
	return strings.ToLower(name)
}

// personOf returns the name of a person as words compare it. A person without an e-mail address is called "id:SUBJECT (LOGIN)". The
// subject keeps its case, and the login does not count, because people can often choose it.
func personOf(owner string) string {
	if strings.HasPrefix(owner, "id:") {
		subject, _, _ := strings.Cut(owner, " (")
		return subject
	}
	return strings.ToLower(owner)
}

// SamePerson reports whether words take two owners for one person.
func SamePerson(a, b string) bool { return personOf(a) == personOf(b) }

const groupPrefix = "group"

// GroupOf reads group=NAME. The name keeps its case, because providers tell groups apart by it.
func GroupOf(word string) (group string, ok bool) {
	prefix, group, _ := strings.Cut(word, "=")
	group = strings.TrimSpace(group)
	return group, Fold(prefix) == groupPrefix && group != ""
}

// Word returns the meaning of a word. It never depends on the devices, so no device changes it by the name that it takes. A word that means
// nothing else is the name of a device.
func (n *Network) Word(text string) (Word, error) {
	w, err := n.meaning(text, Fold(text))
	w.Text = text
	return w, err
}

func (n *Network) meaning(text, word string) (Word, error) {
	switch word {
	case "everybody", "everyone", "anybody", "*":
		return Word{Kind: Everybody}, nil
	case "internet", "the internet":
		exits := slices.DeleteFunc(slices.Clone(n.Routes), func(r Route) bool { return r.Target.Bits() > 1 })
		return Word{Kind: Internet, routes: exits}, nil
	}
	if group, ok := GroupOf(text); ok && n.tagCalled(groupPrefix) == nil {
		return Word{Kind: Grouped, Name: group}, nil
	}
	if tag, value, ok := strings.Cut(word, "="); ok {
		return n.tagWithValue(strings.TrimSpace(tag), strings.TrimSpace(value))
	}
	if ip, err := netip.ParseAddr(word); err == nil && ip.Zone() == "" {
		return n.rangeWord(netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())), nil
	}
	if prefix, err := netip.ParsePrefix(word); err == nil {
		return n.rangeWord(prefix.Masked()), nil
	}
	if strings.Contains(word, "/") {
		return Word{}, fmt.Errorf(`%q is not a range such as 192.168.7.0/24; ports stand after "on"`, input.Clip(text))
	}
	if address, isAddress := addressIn(word); isAddress {
		return Word{Kind: Addressed, address: address}, nil
	}
	if values := n.valuesCalled(word); len(values) == 1 {
		return values[0], nil
	} else if len(values) > 1 {
		return Word{}, fmt.Errorf("%s is ambiguous: write %s or %s", text, values[0].Name, values[1].Name)
	}
	if i := slices.IndexFunc(n.Services, func(s Service) bool { return Fold(s.Name) == word }); i >= 0 {
		return Word{Kind: Served, Name: n.Services[i].Name, ips: n.Services[i].Addresses}, nil
	}
	return Word{Kind: Named, Name: word}, nil
}

func (n *Network) tagCalled(name string) *rules.Tag {
	for i := range n.Tags {
		if t := &n.Tags[i]; Fold(t.Name) == name || strconv.FormatUint(uint64(t.ID), 10) == name {
			return t
		}
	}
	return nil
}

func taggedWord(t *rules.Tag, v rules.Value) Word {
	return Word{Kind: Tagged, Name: t.Name + "=" + v.Name, tag: t, value: v}
}

func (n *Network) tagWithValue(name, value string) (Word, error) {
	t := n.tagCalled(name)
	if t == nil {
		return Word{}, fmt.Errorf("there is no tag %s: declare it with %q", input.Clip(name), input.Clip("tag "+name+" is "+value))
	}
	number, err := strconv.ParseUint(value, 10, 32)
	for _, v := range t.Values {
		if Fold(v.Name) == value || err == nil && v.Value == uint32(number) {
			return taggedWord(t, v), nil
		}
	}
	if err != nil || slices.ContainsFunc(t.Values, func(v rules.Value) bool { return v.Flag }) {
		return Word{}, fmt.Errorf("tag %s has no value %q", name, input.Clip(value))
	}
	return taggedWord(t, rules.Value{Name: value, Value: uint32(number)}), nil
}

// valuesCalled finds the values of tags that have a name, or else those that have it with a plural s.
func (n *Network) valuesCalled(word string) []Word {
	var exact, plural []Word
	for i := range n.Tags {
		for _, v := range n.Tags[i].Values {
			switch name := Fold(v.Name); word {
			case name:
				exact = append(exact, taggedWord(&n.Tags[i], v))
			case name + "s":
				plural = append(plural, taggedWord(&n.Tags[i], v))
			}
		}
	}
	if len(exact) > 0 {
		return exact
	}
	return plural
}

// rangeWord finds the routes that devices use for a range: those inside of it, and the narrowest around it. An exit node is thus not
// trusted with a LAN that has gateways of its own.
func (n *Network) rangeWord(prefix netip.Prefix) Word {
	w := Word{Kind: Ranged, Range: prefix}
	if slices.ContainsFunc(n.Subnets, func(s netip.Prefix) bool { return covers(s, prefix) }) {
		return w
	}
	narrowest := 0
	for _, r := range n.Routes {
		if covers(r.Target, prefix) {
			narrowest = max(narrowest, r.Target.Bits())
		}
	}
	for _, r := range n.Routes {
		if r.Target.Overlaps(prefix) && r.Target.Bits() >= narrowest {
			w.routes = append(w.routes, r)
		}
	}
	return w
}

func covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Overlaps(inner)
}

// IsName reports whether the word is the name or the address of a device.
func (w *Word) IsName() bool { return w.Kind == Named || w.Kind == Addressed }

// People returns the people whose devices the word stands for.
func (w *Word) People() []string {
	if w.Kind == Owned {
		return []string{w.Name}
	}
	return slices.Sorted(maps.Keys(w.people))
}

// Routed reports whether the word stands for machines behind gateways.
func (w *Word) Routed() bool { return w.Kind == Ranged || w.Kind == Internet }

// HasRoute reports whether a route leads to the machines that the word stands for.
func (w *Word) HasRoute() bool { return len(w.routes) > 0 }

// Means reports whether the word stands for a device. Of all words, only the value of a tag can stand for the root.
func (w *Word) Means(d *Device) bool { return w.means(d, Fold(d.Name)) }

func (w *Word) means(d *Device, foldedName string) bool {
	switch w.Kind {
	case Named:
		return !d.Root && w.Name != "" && foldedName == w.Name
	case Addressed:
		return !d.Root && d.Address == w.address
	case Grouped:
		return slices.Contains(d.Groups, w.Name)
	case Owned:
		return personOf(d.Owner) == w.Name
	case Listed:
		return w.people[personOf(d.Owner)]
	case Everybody:
		return !d.Root
	case Tagged:
		value, has := w.tag.Default, w.tag.HasDefault
		if i := slices.IndexFunc(d.Tags, func(t vl2.Tag) bool { return t.ID == w.tag.ID }); i >= 0 {
			value, has = d.Tags[i].Value, true
		}
		return has && (value == w.value.Value || w.value.Flag && value&w.value.Value == w.value.Value)
	}
	return false
}

// Newcomer returns a device that the word would mean, and that has nothing else. It is nil if the word is not one for devices.
func (w *Word) Newcomer() *Device {
	switch w.Kind {
	case Named:
		return &Device{Name: w.Name}
	case Addressed:
		return &Device{Address: w.address}
	case Tagged:
		return &Device{Tags: []vl2.Tag{{ID: w.tag.ID, Value: w.value.Value}}}
	case Grouped:
		return &Device{Groups: []string{w.Name}}
	case Owned:
		return &Device{Owner: w.Name}
	case Listed:
		return &Device{Owner: slices.Min(slices.Collect(maps.Keys(w.people)))}
	case Everybody:
		return new(Device)
	}
	return nil
}

// Carries reports whether a device is a gateway for the machines that the word stands for.
func (w *Word) Carries(d *Device) bool {
	return slices.ContainsFunc(w.routes, func(r Route) bool { return r.leadsThrough(d) })
}

func (r *Route) leadsThrough(d *Device) bool {
	return slices.Contains(r.Through, d.Address) || r.Via.IsValid() && slices.Contains(d.Addresses, r.Via)
}

// The ranges that decide whether an address belongs to the internet.
var (
	allIPv4    = netip.MustParsePrefix("0.0.0.0/0")
	publicIPv6 = netip.MustParsePrefix("2000::/3")
	private    = []netip.Prefix{
		netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"),
		netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("169.254.0.0/16"),
	}
)

// area is a range with holes.
type area struct {
	prefix netip.Prefix
	except []netip.Prefix
}

// areas returns the addresses of a routed word. Those of the network's own devices are never among them.
func (n *Network) areas(w *Word) (all []area) {
	prefixes, holes := []netip.Prefix{w.Range}, n.Subnets
	if w.Kind == Internet {
		prefixes, holes = []netip.Prefix{allIPv4, publicIPv6}, slices.Concat(private, n.Subnets)
		for _, r := range n.Routes {
			if r.Target.Bits() > 1 {
				holes = append(holes, r.Target)
			}
		}
	}
	for _, prefix := range prefixes {
		if !slices.ContainsFunc(w.routes, func(r Route) bool { return r.Target.Overlaps(prefix) }) {
			continue
		}
		a := area{prefix: prefix}
		for _, hole := range holes {
			if hole.Overlaps(prefix) && !slices.ContainsFunc(a.except, func(known netip.Prefix) bool { return covers(known, hole) }) {
				a.except = append(a.except, hole)
			}
		}
		all = append(all, a)
	}
	return all
}

// Has reports whether a word stands for the machine with an IP address: a service, or one behind a gateway.
func (n *Network) Has(w *Word, ip netip.Addr) bool {
	inHole := func(hole netip.Prefix) bool { return hole.Contains(ip) }
	inArea := func(a area) bool { return a.prefix.Contains(ip) && !slices.ContainsFunc(a.except, inHole) }
	return slices.Contains(w.ips, ip) || w.Routed() && slices.ContainsFunc(n.areas(w), inArea)
}

// Behind returns a gateway of the machine with an IP address. It has only what makes it that gateway, which is nothing without a route.
func (n *Network) Behind(ip netip.Addr) *Device {
	switch routes := n.routesTo(ip); {
	case len(routes) == 0:
		return new(Device)
	case len(routes[0].Through) > 0:
		return &Device{Address: routes[0].Through[0]}
	default:
		return &Device{Addresses: []netip.Addr{routes[0].Via}}
	}
}

func (n *Network) routesTo(ip netip.Addr) []Route {
	return n.rangeWord(netip.PrefixFrom(ip, ip.BitLen())).routes
}

// Example returns the address of one machine that a routed word stands for.
func (n *Network) Example(w *Word) (ip netip.Addr, ok bool) {
	candidates := []netip.Addr{w.Range.Addr().Next(), w.Range.Addr()}
	if w.Range.Bits() <= 1 { // also for the internet
		candidates = []netip.Addr{netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("2001:db8::1")}
	}
	for _, r := range w.routes {
		candidates = append(candidates, r.Target.Addr().Next(), r.Target.Addr())
	}
	for _, ip := range candidates {
		if len(n.routesTo(ip)) > 0 && n.Has(w, ip) {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// addressIn returns the ZeroTier address that a folded word is.
func addressIn(word string) (vl1.Address, bool) {
	if len(word) != 2*vl1.AddressLen {
		return 0, false
	}
	address, err := vl1.ParseAddress(word)
	return address, err == nil
}
