// Package why finds out why a device does not reach another one, a service, or a host behind a gateway.
//
// Clients report nothing, and their traffic is encrypted. But the root writes their rules. For the seconds of a check, both devices get a
// few more: they accept frames of the root, and send it a copy of the answers. The root hands each device packets that seem to come from
// the other one. The answers pass the real firewall, the real rules and the real path, and the copies show how far they get.
//
//	flow.go      the connection under test, and the additional rules
//	frames.go    builds the test packets, and reads the copies
//	evidence.go  what the log and the members have about a device
//	diagnose.go  the checks that need only the log
//	routes.go    the check of routes and gateways
//	live.go      the checks that need the devices
//	meter.go     counts frames that the clients pass on; quality.go makes loss and delay of that
//
// The package sends nothing itself: see [World].
package why

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// Numbers of IP protocols.
const (
	ICMP   = 1
	TCP    = 6
	UDP    = 17
	icmpV6 = 58
)

// Traffic is a protocol with its port.
type Traffic struct {
	Protocol uint8  `json:"protocol"` // ICMP also stands for ICMPv6
	Port     uint16 `json:"port,omitempty"`
}

// ParseTraffic reads tcp/PORT, udp/PORT or icmp. It also takes 443/tcp, tcp:443, a bare TCP port, and ping.
func ParseTraffic(text string) (Traffic, error) {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return r == '/' || r == ':' || unicode.IsSpace(r) })
	switch {
	case len(words) == 0, len(words) == 1 && (words[0] == "icmp" || words[0] == "ping"):
		return Traffic{Protocol: ICMP}, nil
	case len(words) == 1:
		words = []string{"tcp", words[0]}
	case words[1] == "tcp" || words[1] == "udp":
		words[0], words[1] = words[1], words[0]
	}
	protocol := map[string]uint8{"tcp": TCP, "udp": UDP}[words[0]]
	port, err := strconv.ParseUint(words[1], 10, 16)
	if protocol == 0 || err != nil || port == 0 || len(words) > 2 {
		return Traffic{}, fmt.Errorf("%q is not a protocol: write icmp, tcp/PORT or udp/PORT, with a port from 1 to 65535", text)
	}
	return Traffic{protocol, uint16(port)}, nil
}

// ParseNamedTraffic is [ParseTraffic], and also takes a name that a policy has for a port. Of several ports, it takes the first.
func ParseNamedTraffic(text string, acl *policy.ACL) (Traffic, error) {
	traffic, err := ParseTraffic(text)
	if err == nil {
		return traffic, nil
	}
	name := policy.Fold(text)
	if strings.ContainsAny(name, " ,/:;#") || name == policy.TCP || name == policy.UDP {
		return Traffic{}, err
	}
	tests, errs := acl.Tests([]string{"everybody reaches everybody on " + name})
	if errs[0] != nil || tests.Entries[0].Ports.Empty() {
		return Traffic{}, fmt.Errorf("%w, or the name of a port, such as ssh", err)
	}
	ports := tests.Entries[0].Ports.List()
	switch first := ports[0]; {
	case name == "dns": // resolvers use UDP first
		return Traffic{UDP, first.First}, nil
	case first.Protocol == policy.ICMP:
		return Traffic{Protocol: ICMP}, nil
	default:
		return ParseTraffic(fmt.Sprint(first.Protocol, "/", max(first.First, 1)))
	}
}

func (t Traffic) String() string {
	switch t.Protocol {
	case TCP:
		return fmt.Sprint("tcp/", t.Port)
	case UDP:
		return fmt.Sprint("udp/", t.Port)
	}
	return "icmp"
}

// Flow is a connection under test. Members exchange it in JSON.
type Flow struct {
	Traffic
	Network  vl2.NetworkID `json:"network"`
	Root     vl1.Address   `json:"root"`
	Sender   vl1.Address   `json:"sender"`
	Receiver vl1.Address   `json:"receiver"` // of the frames: the other device, the gateway, or the root for a service
	Source   netip.Addr    `json:"source"`
	Hop      netip.Addr    `json:"hop"` // the address of the receiver
	Dest     netip.Addr    `json:"dest"`
	// Redirected are the gateways whose frames the client of the sender redirects to the receiver.
	Redirected []vl1.Address `json:"redirected,omitempty"`
	// Mark tells the packets of this check from all others. It is the port of the sender, or the ID of a ping.
	Mark uint16 `json:"mark"`

	// The sender gets only test packets that the rules would let the other end send, and the same TCP segment from its gateway.
	NoPing    bool   `json:"no_ping,omitempty"`     // from Dest
	NoHopPing bool   `json:"no_hop_ping,omitempty"` // from Hop
	StrayPort uint16 `json:"stray_port,omitempty"`  // of Dest, for a TCP segment in place of the ping; 0: none
	// EndsAtGateway keeps test packets from going beyond the gateway. Dest then only stands for any address behind it.
	EndsAtGateway bool `json:"ends_at_gateway,omitempty"`
}

// Marks lie in the range from which Linux, Windows and macOS all choose their ports, so rules and firewalls treat them as usual.
const FirstMark, Marks = 49152, 11_800

// Valid reports whether packets can be built for the flow.
func (f *Flow) Valid() bool {
	return f.Source.IsValid() && f.Source.BitLen() == f.Hop.BitLen() && f.Source.BitLen() == f.Dest.BitLen()
}

func (f *Flow) routed() bool { return f.Dest != f.Hop }

// segmentPort returns the port of the destination from which the sender gets a TCP segment, or 0.
func (f *Flow) segmentPort() uint16 {
	if f.Protocol == TCP {
		return f.Port
	}
	return f.StrayPort
}

// testsSender reports whether the rules allow any packet that makes the sender answer the destination.
func (f *Flow) testsSender() bool { return !f.NoPing || f.segmentPort() != 0 }

// Peer returns the other one of the two devices.
func (f *Flow) Peer(device vl1.Address) vl1.Address {
	if device == f.Sender {
		return f.Receiver
	}
	return f.Sender
}

// senderMark is the mark of the packets that test the sender.
func (f *Flow) senderMark() uint16 { return f.Mark + 1 }

// pingSize is the size of the IP packet of a ping. Rules cannot match its ID, so the size is unusual.
func (f *Flow) pingSize() int { return 201 + 2*int(f.Mark%256) }

// copyLength is enough for the headers that an ICMP error quotes.
const copyLength = 128

// icmpTypes are the numbers that differ between the IP versions.
type icmpTypes struct{ protocol, request, reply, unreachable, exceeded uint8 }

func (f *Flow) icmp() icmpTypes {
	if f.Source.Is4() {
		return icmpTypes{ICMP, 8, 0, 3, 11}
	}
	return icmpTypes{icmpV6, 128, 129, 1, 3}
}

func isICMP(kind uint8) vl2.Rule { return vl2.Rule{Type: vl2.MatchICMP, Value: uint32(kind)} }

func equals(kind vl2.RuleType, n int) vl2.Rule {
	return vl2.Rule{Type: kind, From: uint64(n), To: uint64(n)}
}

func goesTo(ip netip.Addr) vl2.Rule {
	kind := vl2.MatchIPv6Dest
	if ip.Is4() {
		kind = vl2.MatchIPv4Dest
	}
	return vl2.Rule{Type: kind, Prefix: netip.PrefixFrom(ip, ip.BitLen())}
}

// diversions returns the rules that send the root the answers which only it needs.
func (f *Flow) diversions(device vl1.Address) []vl2.Rule {
	sends, redirect := vl2.Rule{Type: vl2.MatchSource, Address: device}, vl2.Rule{Type: vl2.ActionRedirect, Address: f.Root}
	pong, size := isICMP(f.icmp().reply), equals(vl2.MatchFrameSize, f.pingSize())
	// The root applies the rules of the network to the frames of its services, so this opens nothing.
	all := []vl2.Rule{{Type: vl2.MatchSource, Address: f.Root}, {Type: vl2.MatchDest, Address: f.Root, Or: true}, {Type: vl2.ActionAccept}}
	switch {
	case device == f.Sender:
		orHop := goesTo(f.Hop)
		orHop.Or = true
		all = append(all, goesTo(f.Dest), orHop, sends, pong, size, redirect)
		return append(all, goesTo(f.Dest), orHop, sends, equals(vl2.MatchSourcePort, int(f.senderMark())), redirect)
	case f.routed():
		return append(all, goesTo(f.Source), sends, isICMP(f.icmp().exceeded), redirect)
	}
	return all
}

// copies returns the rules that send the root a copy of the answers between the two devices. A client copies only what the rules of the
// network then accept.
func (f *Flow) copies(device vl1.Address) (all []vl2.Rule) {
	peer := f.Peer(device)
	add := func(matches ...vl2.Rule) {
		all = append(all, vl2.Rule{Type: vl2.MatchSource, Address: peer}, vl2.Rule{Type: vl2.MatchDest, Address: peer, Or: true})
		all = append(append(all, matches...), vl2.Rule{Type: vl2.ActionTee, Address: f.Root, Length: copyLength})
	}
	if f.Source.Is4() {
		add(vl2.Rule{Type: vl2.MatchEtherType, Value: etherARP})
	} else {
		add(isICMP(advertisement))
	}
	if f.Protocol == ICMP {
		add(goesTo(f.Source), isICMP(f.icmp().reply), equals(vl2.MatchFrameSize, f.pingSize()))
	} else {
		add(goesTo(f.Source), equals(vl2.MatchDestPort, int(f.Mark)))
	}
	add(goesTo(f.Source), isICMP(f.icmp().unreachable))
	return all
}

// Extend returns the rules of a device with those of the check. It returns false if a client cannot hold them all. ofHops come before the
// rules, and copy no frame that the check needs.
func (f *Flow) Extend(device vl1.Address, rules []vl2.Rule, ofHops ...vl2.Rule) ([]vl2.Rule, bool) {
	copies := f.copies(device)
	all := slices.Concat(f.sampleRules(device), f.diversions(device), copies, ofHops)
	for i := range rules {
		r := &rules[i]
		all = append(all, *r)
		if (r.Type == vl2.ActionTee || r.Type == vl2.ActionWatch) && r.Address != f.Root { // a client obeys only the last one that matches
			all = append(all, copies...)
		}
	}
	return all, len(all) <= vl2.MaxRules
}
