// Package policytest makes random policies with random devices, and says what their sentences mean for a packet. It shares no code with the
// compiler, and knows nothing of rules and tags.
package policytest

import (
	"net/netip"
	"slices"
	"strings"
)

// The network of all cases. One device is the gateway of both LANs, and one is the exit node.
var (
	Subnet4  = netip.MustParsePrefix("10.9.0.0/24")
	Subnet6  = netip.MustParsePrefix("fd00:9::/64")
	LAN4     = netip.MustParsePrefix("192.168.7.0/24")
	LAN6     = netip.MustParsePrefix("fd00:7::/64")
	Default  = netip.MustParsePrefix("0.0.0.0/0")
	Services = map[string]netip.Addr{"dns": netip.MustParseAddr("10.9.0.53"), "web": netip.MustParseAddr("10.9.0.80")}
)

// Root is the number of the device that has the services.
const Root = -1

// IPv4 returns the address of the device with a number.
func IPv4(device int) netip.Addr { return netip.AddrFrom4([4]byte{10, 9, 0, byte(10 + device)}) }

// IPv6 returns its other address.
func IPv6(device int) netip.Addr {
	return netip.AddrFrom16([16]byte{0: 0xfd, 3: 9, 15: byte(10 + device)})
}

// Case is a policy with the devices of its network.
type Case struct {
	Sentences     []Sentence
	Devices       []Device
	Gateway, Exit int // numbers of devices
}

// Device has what words can name.
type Device struct {
	Address string
	Name    string
	Role    string   // "", or a value of the tag role
	May     []string // values of the tag may
	Groups  []string
}

// Sentence lets each of From reach each of To.
type Sentence struct {
	From, To []string
	On       []Ports // none: everything
}

// Ports is a range of ports of tcp or udp, or icmp.
type Ports struct {
	Protocol    string
	First, Last uint16
}

// Kind is a kind of packet.
type Kind string

// The kinds.
const (
	SYN        Kind = "SYN"
	SYNACK     Kind = "SYN-ACK"
	ACK        Kind = "ACK"
	RST        Kind = "RST"
	UDP        Kind = "UDP"
	Ping       Kind = "ping"
	PingAnswer Kind = "ping answer"
	TooBig     Kind = "too big" // the ICMP error for the MTU of a path
	GRE        Kind = "GRE"     // a protocol that no sentence can name
	ARP        Kind = "ARP"
)

// Packet is a frame from one device to another. Its IP addresses need not be theirs.
type Packet struct {
	From, To            int
	Source, Destination netip.AddrPort
	Kind                Kind
}

// Passes reports whether the sentences let a packet pass.
func (c *Case) Passes(p *Packet) bool {
	owned := c.owns(p.From, p.Source.Addr())
	if p.Kind == ARP {
		return owned
	}
	if p.Kind == TooBig && (owned || c.servesAnyRange(p.From)) {
		return true
	}
	sends := func(word string) bool {
		return c.isBehind(word, p.From, p.Source.Addr()) || owned && c.is(word, p.From, p.Source.Addr())
	}
	receives := func(word string) bool {
		return c.isBehind(word, p.To, p.Destination.Addr()) || inside(p.Destination.Addr()) && c.is(word, p.To, p.Destination.Addr())
	}
	for _, s := range c.Sentences {
		if slices.ContainsFunc(s.From, sends) && slices.ContainsFunc(s.To, receives) && s.asks(p) {
			return true
		}
		if slices.ContainsFunc(s.To, sends) && slices.ContainsFunc(s.From, receives) && s.answers(p) {
			return true
		}
	}
	return false
}

func (s *Sentence) has(protocol string, port uint16) bool {
	return len(s.On) == 0 || slices.ContainsFunc(s.On, func(p Ports) bool {
		return p.Protocol == protocol && p.First <= port && port <= p.Last
	})
}

func (s *Sentence) asks(p *Packet) bool {
	switch p.Kind {
	case SYN, SYNACK, ACK, RST:
		return s.has("tcp", p.Destination.Port())
	case UDP:
		return s.has("udp", p.Destination.Port())
	case Ping:
		return s.has("icmp", 0)
	}
	return len(s.On) == 0
}

func (s *Sentence) answers(p *Packet) bool {
	switch p.Kind {
	case SYNACK, ACK, RST:
		return s.has("tcp", p.Source.Port())
	case UDP:
		return s.has("udp", p.Source.Port()) && p.Destination.Port() >= 1024
	case PingAnswer:
		return s.has("icmp", 0)
	}
	return false
}

func inside(ip netip.Addr) bool { return Subnet4.Contains(ip) || Subnet6.Contains(ip) }

func (c *Case) owns(device int, ip netip.Addr) bool {
	if device == Root {
		return ip == Services["dns"] || ip == Services["web"]
	}
	return ip == IPv4(device) || ip == IPv6(device)
}

// is reports whether a word means a device, or the service with an address.
func (c *Case) is(word string, device int, ip netip.Addr) bool {
	if device == Root {
		return Services[word] == ip
	}
	d := &c.Devices[device]
	switch tag, value, _ := strings.Cut(word, "="); {
	case word == "everybody":
		return true
	case word == "staff", word == "guests", word == "admins":
		return d.Role == strings.TrimSuffix(word, "s")
	case word == "print", word == "scan":
		return slices.Contains(d.May, word)
	case tag == "role":
		return d.Role == value
	case tag == "group":
		return slices.Contains(d.Groups, value)
	case word == "dns", word == "web":
		return false
	}
	return word == d.Address || strings.EqualFold(word, d.Name)
}

// isBehind reports whether a word means the machine with an address, and a device is the gateway for that word.
func (c *Case) isBehind(word string, device int, ip netip.Addr) bool {
	switch word {
	case "internet":
		return device == c.Exit && ip.Is4() && !ip.IsPrivate()
	case "0.0.0.0/0":
		return (device == c.Exit || device == c.Gateway) && ip.Is4() && !inside(ip)
	case "198.51.100.0/24":
		return device == c.Exit && netip.MustParsePrefix(word).Contains(ip)
	case "192.168.7.0/24", "192.168.7.8/30", "fd00:7::/64":
		return device == c.Gateway && netip.MustParsePrefix(word).Contains(ip)
	case "192.168.7.9":
		return device == c.Gateway && ip.String() == word
	}
	return false
}

func (c *Case) servesAnyRange(device int) bool {
	for _, s := range c.Sentences {
		for _, word := range slices.Concat(s.From, s.To) {
			if slices.ContainsFunc(outside, func(ip netip.Addr) bool { return c.isBehind(word, device, ip) }) {
				return true
			}
		}
	}
	return false
}
