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
	Owner   string
}

// Sentence lets each of From reach each of To.
type Sentence struct {
	From, To             []string
	On                   []Ports // none: everything
	ExceptFrom, ExceptTo []string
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

	SCTP         Kind = "SCTP"         // another such protocol, but with ports
	Redirect     Kind = "redirect"     // ICMP that is neither a ping nor an error
	Solicitation Kind = "solicitation" // of neighbour discovery

	FirstTCP Kind = "first fragment of TCP" // it looks like an ACK, but the next one may replace its flags
	LaterTCP Kind = "later fragment of TCP" // its content looks like the header of an ACK
	FirstUDP Kind = "first fragment of UDP"
	LaterUDP Kind = "later fragment of UDP"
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
	switch {
	case p.Kind == ARP:
		return owned
	case p.Kind == Solicitation:
		return owned && c.AreRelated(p.From, p.To)
	case p.Kind == TooBig && owned && inside(p.Destination.Addr()):
		return true
	}
	from, to := end{p.From, p.Source.Addr(), owned}, end{p.To, p.Destination.Addr(), inside(p.Destination.Addr())}
	for i := range c.Sentences {
		s := &c.Sentences[i]
		if c.links(s, from, to) && s.asks(p) || c.links(s, to, from) && s.answers(p) {
			return true
		}
		if p.Kind != TooBig {
			continue
		}
		for _, ip := range outside { // a router behind a gateway reports from any address
			if router := (end{device: p.From, ip: ip}); c.links(s, router, to) || c.links(s, to, router) {
				return true
			}
		}
	}
	return false
}

// Decides reports whether [Case.Passes] is binding. A later fragment is harmless, so it may pass to or from other addresses of a gateway
// or the root than those of its sentence.
func (c *Case) Decides(p *Packet) bool {
	isDirect := p.From != Root && p.To != Root && inside(p.Source.Addr()) && inside(p.Destination.Addr())
	return p.Kind != LaterUDP || p.Source.Addr().Is6() || isDirect || c.Passes(p)
}

// AreRelated reports whether a sentence connects two devices, or what is behind them, in either direction.
func (c *Case) AreRelated(a, b int) bool {
	ends := func(device int) []end {
		all := []end{{device, IPv4(device), true}}
		for _, ip := range slices.Concat(outside, []netip.Addr{Services["dns"], Services["web"]}) {
			all = append(all, end{device, ip, inside(ip)})
		}
		return all
	}
	for i := range c.Sentences {
		for _, one := range ends(a) {
			for _, other := range ends(b) {
				if c.links(&c.Sentences[i], one, other) || c.links(&c.Sentences[i], other, one) {
					return true
				}
			}
		}
	}
	return false
}

// end is a device with an address of a packet. isSelf is true if the address stands for the device, and not for a machine behind it.
type end struct {
	device int
	ip     netip.Addr
	isSelf bool
}

// links reports whether a sentence lets one end reach another.
func (c *Case) links(s *Sentence, from, to end) bool {
	in := func(words []string, at end) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			return c.isBehind(word, at.device, at.ip) || at.isSelf && c.is(word, at.device, at.ip)
		})
	}
	if !in(s.From, from) || in(s.ExceptFrom, from) {
		return false
	}
	if slices.Contains(s.To, ownDevices) && from.isSelf && to.isSelf && from.device != Root && to.device != Root {
		if owner := c.Devices[from.device].Owner; owner != "" && owner == c.Devices[to.device].Owner {
			return true
		}
	}
	return in(s.To, to) && !in(s.ExceptTo, to)
}

// hasDatagrams reports whether the sentence allows something that may need fragments.
func (s *Sentence) hasDatagrams() bool {
	return len(s.On) == 0 || slices.ContainsFunc(s.On, func(p Ports) bool { return p.Protocol != "tcp" })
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
	case FirstUDP:
		return len(s.On) == 0 || p.Source.Addr().Is4() && s.has("udp", p.Destination.Port())
	case LaterUDP:
		return len(s.On) == 0 || p.Source.Addr().Is4() && s.hasDatagrams()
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
	case FirstUDP:
		return (len(s.On) == 0 || p.Source.Addr().Is4()) && s.has("udp", p.Source.Port()) && p.Destination.Port() >= 1024
	case LaterUDP:
		return len(s.On) == 0 || p.Source.Addr().Is4() && s.hasDatagrams()
	case LaterTCP: // in IPv6, the first fragment says what the protocol is
		return len(s.On) == 0 && p.Source.Addr().Is6()
	case TooBig:
		return true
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
	case word == "crew":
		return d.Owner == ann || d.Owner == bob
	case strings.Contains(word, "@"):
		return d.Owner == word
	}
	return word == d.Address || strings.EqualFold(word, d.Name)
}

// isBehind reports whether a word means the machine with an address, and a device is the gateway for that word.
func (c *Case) isBehind(word string, device int, ip netip.Addr) bool {
	switch word {
	case "internet":
		return device == c.Exit && ip.Is4() && !ip.IsPrivate()
	case "0.0.0.0/0":
		return ip.Is4() && !inside(ip) && (device == c.Exit && !LAN4.Contains(ip) || device == c.Gateway && LAN4.Contains(ip))
	case "198.51.100.0/24":
		return device == c.Exit && netip.MustParsePrefix(word).Contains(ip)
	case "192.168.7.0/24", "192.168.7.8/30", "fd00:7::/64":
		return device == c.Gateway && netip.MustParsePrefix(word).Contains(ip)
	case "lab":
		return device == c.Gateway && (LAN4.Contains(ip) || LAN6.Contains(ip)) && !slices.Contains(notInLab, ip.String())
	case "192.168.7.9":
		return device == c.Gateway && ip.String() == word
	}
	return false
}
