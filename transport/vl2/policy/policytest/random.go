package policytest

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
)

const (
	ann, bob, eve = "ann@example.com", "bob@example.com", "eve@example.com"
	ownDevices    = "their own devices"
)

var (
	names = []string{"laptop", "Printer", "nas", "ann's phone", "twin", "twin", "everybody", ""}
	// takenNames are those of a tag's value and of a service. A device can get one after the policy was saved, and gains nothing by it.
	takenNames  = []string{"staff", "dns"}
	notInLab    = []string{"192.168.7.9", "fd00:7::9"}
	deviceWords = []string{
		"everybody", "staff", "guests", "admins", "role=guest", "print", "scan", "laptop", "printer", "nas", "Ann's phone", "twin", "nobody",
		"crew", ann, eve,
	}
	otherWords = []string{
		"dns", "web", "internet", "0.0.0.0/0", "198.51.100.0/24", "192.168.7.0/24", "192.168.7.8/30", "192.168.7.9", "fd00:7::/64", "lab",
	}
	portRanges = []Ports{
		{"tcp", 22, 22},
		{"tcp", 53, 53},
		{"tcp", 9100, 9100},
		{"tcp", 8000, 8100},
		{"tcp", 0, 65535},
		{"udp", 53, 53},
		{"udp", 5000, 5100},
		{"udp", 0, 65535},
		{"icmp", 0, 0},
	}
	ports = []uint16{22, 53, 1023, 1024, 4999, 5000, 5100, 7999, 8000, 8100, 8101, 9100, 50000}
	// outside are machines behind the gateways.
	outside = []netip.Addr{
		netip.MustParseAddr("192.168.7.9"), netip.MustParseAddr("192.168.7.200"), netip.MustParseAddr("fd00:7::9"),
		netip.MustParseAddr("198.51.100.7"), netip.MustParseAddr("203.0.113.7"), netip.MustParseAddr("172.16.0.1"),
		netip.MustParseAddr("192.168.7.10"), netip.MustParseAddr("fd00:7::200"),
	}
)

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

func some[T any](r *rand.Rand, all ...T) []T {
	return slices.DeleteFunc(all, func(T) bool { return r.IntN(3) > 0 })
}

// Random returns a case for devices with these ZeroTier addresses. Only a sign-in can put a device into a group.
func Random(r *rand.Rand, addresses []string, withGroups bool) *Case {
	c := &Case{Gateway: r.IntN(len(addresses)), Exit: r.IntN(len(addresses))}
	words := append(slices.Clone(deviceWords), pick(r, addresses), pick(r, addresses))
	if withGroups {
		words = append(words, "group=ops", "group=company/Sales")
	}
	for _, address := range addresses {
		d := Device{Address: address, Name: pick(r, names), Role: pick(r, []string{"", "staff", "guest", "admin"}), May: some(r, "print", "scan")}
		d.Owner = pick(r, []string{"", ann, ann, bob, eve})
		if withGroups {
			d.Name = pick(r, slices.Concat(names, takenNames))
			d.Groups = some(r, "ops", "company/Sales", "company/sales")
		}
		c.Devices = append(c.Devices, d)
	}
	list := func(others int) (all []string) { // others: how many of ten are not devices
		for range pick(r, []int{1, 1, 1, 2, 3}) {
			if r.IntN(10) < others {
				all = append(all, pick(r, otherWords))
			} else {
				all = append(all, pick(r, words))
			}
		}
		return all
	}
	for range 1 + r.IntN(7) {
		s := Sentence{From: list(1), To: list(4)}
		s.ExceptFrom, s.ExceptTo = exceptions(r, s.From), exceptions(r, s.To)
		if slices.ContainsFunc(s.From, isForDevices) && len(s.ExceptTo) == 0 && r.IntN(5) == 0 {
			s.To = append(s.To, ownDevices)
		}
		for range r.IntN(4) {
			s.On = append(s.On, pick(r, portRanges))
		}
		c.Sentences = append(c.Sentences, s)
	}
	return c
}

func isForDevices(word string) bool { return !slices.Contains(otherWords, word) }

// exceptions sometimes returns a word that can be taken out of a list.
func exceptions(r *rand.Rand, list []string) []string {
	switch {
	case r.IntN(3) > 0:
		return nil
	case slices.Contains(list, "192.168.7.0/24") || slices.Contains(list, "0.0.0.0/0"):
		return []string{pick(r, []string{"192.168.7.9", "192.168.7.8/30", "lab"})}
	case slices.ContainsFunc(list, isForDevices):
		return []string{pick(r, deviceWords[1:])}
	}
	return nil
}

func listText(words, except []string, joint string) string {
	text := strings.Join(words, joint)
	if len(except) > 0 {
		text += " except " + strings.Join(except, joint)
	}
	return text
}

// Text returns the policy.
func (c *Case) Text() string {
	var b strings.Builder
	b.WriteString("tag role is staff, guest or admin\ntag may has print and scan\n")
	fmt.Fprintf(&b, "group crew is %s and %s\nrange lab is %s, %s except %s\n", ann, bob, LAN4, LAN6, strings.Join(notInLab, ", "))
	fmt.Fprintf(&b, "future device laptop, printer, nas, \"ann's phone\", twin, nobody\nfuture people %s, %s, %s\n", ann, bob, eve)
	for _, s := range c.Sentences {
		fmt.Fprintf(&b, "%s reach %s", listText(s.From, s.ExceptFrom, " and "), listText(s.To, s.ExceptTo, ", "))
		joint := " on "
		for _, p := range s.On {
			b.WriteString(joint)
			joint = ", "
			if p.First == 0 && p.Protocol != "icmp" {
				b.WriteString("all ")
			}
			b.WriteString(p.Protocol)
			if p.First != 0 {
				fmt.Fprintf(&b, "/%d", p.First)
			}
			if p.First != 0 && p.Last != p.First {
				fmt.Fprintf(&b, "-%d", p.Last)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Packets returns random packets from one device to another. Some have the address of a third device, or of a machine behind a gateway,
// whether or not the device is that gateway.
func (c *Case) Packets(r *rand.Rand, from, to, count int) []Packet {
	all := make([]Packet, count)
	for i := range all {
		source, destination := c.address(r, from), c.address(r, to)
		for source.Is4() != destination.Is4() {
			source, destination = c.address(r, from), c.address(r, to)
		}
		kind := pick(r, []Kind{
			SYN, SYN, SYN, SYNACK, ACK, RST, UDP, UDP, UDP, Ping, PingAnswer, TooBig, GRE, ARP, SCTP, Redirect, Solicitation,
			FirstTCP, LaterTCP, FirstUDP, LaterUDP,
		})
		if kind == ARP && source.Is6() || kind == Solicitation && (!Subnet6.Contains(destination) || from == Root) {
			kind = SYN
		}
		all[i] = Packet{from, to, netip.AddrPortFrom(source, pick(r, ports)), netip.AddrPortFrom(destination, pick(r, ports)), kind}
	}
	return all
}

func (c *Case) address(r *rand.Rand, device int) netip.Addr {
	switch n := r.IntN(10); {
	case n == 0:
		return pick(r, []netip.Addr{IPv4(r.IntN(len(c.Devices))), Services["dns"]})
	case n == 1, n < 5 && (device == c.Gateway || device == c.Exit):
		return pick(r, outside)
	case device == Root:
		return Services[pick(r, []string{"dns", "web"})]
	case n < 8:
		return IPv4(device)
	}
	return IPv6(device)
}
