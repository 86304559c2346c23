package vl2

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Limits of clients. Beyond them, clients ignore values or misread the configuration.
const (
	MaxAddresses   = 32
	MaxRoutes      = 128
	MaxSpecialists = 256
	MaxOwnerships  = 4
	MaxDNSServers  = 4
	MaxNameLen     = 127 // bytes, of a network's name and of its DNS domain
	MinMTU         = 1280
	MaxMTU         = 10_000
	DefaultMTU     = 2800
)

// ConfigFlags change how clients treat a network.
type ConfigFlags uint64

// The flags.
const (
	FlagBroadcast ConfigFlags = 0x02 // Ethernet broadcast works
	FlagNDP       ConfigFlags = 0x04 // clients answer neighbour solicitations for computed IPv6 addresses themselves
)

// Specialist is a device with a special role: its address in the low 40 bits, roles above.
type Specialist uint64

// Bridge is the role of a device that connects a network to others.
const Bridge Specialist = 0x020000000000

// Relay is the role of a node that clients from 1.16 on stay in contact with. Older clients ignore it.
const Relay Specialist = 0x100000000000

// Route is a route that devices install.
type Route struct {
	Target netip.Prefix
	Via    netip.Addr // invalid: in the network itself
	Flags  uint16
	Metric uint16
}

// Config is the network configuration of one device. Its credentials are already signed.
type Config struct {
	Network        NetworkID
	Device         vl1.Address
	Time           int64 // issue time, ms; must be later than that of the device's previous configuration
	MaxDelta       int64 // how far the issue time of other devices' credentials may differ from Time, ms
	Revision       uint64
	TraceTarget    vl1.Address
	TraceLevel     uint64
	Flags          ConfigFlags
	MulticastLimit uint64
	Public         bool
	Name           string
	MTU            uint64
	Membership     []byte // certificate; nil: none, for public networks
	Capabilities   []byte // one after the other, ascending by ID
	Tags           []byte
	Ownerships     []byte
	Specialists    []Specialist
	Routes         []Route
	Addresses      []netip.Prefix // of the device, with the length of the subnet
	Rules          []byte
	DNSDomain      string
	DNSServers     []netip.Addr
}

// configVersion is the format with binary values, which clients since 1.2.0 read.
const configVersion = 7

// AppendConfig appends the dictionary of a configuration.
func AppendConfig(d Dictionary, c *Config) Dictionary {
	const small = 700 // room for the fixed fields, and for escapes in signatures
	d = slices.Grow(d, small+len(c.Name)+len(c.Membership)+len(c.Capabilities)+len(c.Tags)+len(c.Ownerships)+24*(len(c.Specialists)+len(c.Routes)+len(c.Addresses))+len(c.Rules))
	d = d.AppendUint("v", configVersion)
	d = d.AppendUint("nwid", uint64(c.Network))
	d = d.AppendUint("ts", uint64(c.Time))
	d = d.AppendUint("ctmd", uint64(c.MaxDelta))
	d = d.AppendUint("r", c.Revision)
	d = d.AppendAddress("id", c.Device)
	d = d.AppendAddress("tt", c.TraceTarget)
	d = d.AppendUint("tl", c.TraceLevel)
	d = d.AppendUint("f", uint64(c.Flags))
	d = d.AppendUint("ml", c.MulticastLimit)
	public := uint64(0)
	if c.Public {
		public = 1
	}
	d = d.AppendUint("t", public)
	d = d.AppendText("n", c.Name)
	d = d.AppendUint("mtu", c.MTU)
	var b [512]byte // most lists fit
	d = d.appendIfAny("C", c.Membership)
	d = d.appendIfAny("CAP", c.Capabilities)
	d = d.appendIfAny("TAG", c.Tags)
	d = d.appendIfAny("COO", c.Ownerships)
	d = d.appendIfAny("S", appendSpecialists(b[:0], c.Specialists))
	d = d.appendIfAny("RT", appendRoutes(b[:0], c.Routes))
	d = d.appendIfAny("I", appendPrefixes(b[:0], c.Addresses))
	d = d.appendIfAny("R", c.Rules)
	d = d.appendIfAny("DNS", appendDNS(b[:0], c.DNSDomain, c.DNSServers))
	d = d.AppendUint("ssov", 0)
	return d.AppendBool("ssoe", false)
}

func (d Dictionary) appendIfAny(key string, value []byte) Dictionary {
	if len(value) == 0 {
		return d
	}
	return d.AppendBytes(key, value)
}

func appendSpecialists(b []byte, s []Specialist) []byte {
	for _, v := range s {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func appendRoutes(b []byte, routes []Route) []byte {
	for i := range routes {
		r := &routes[i]
		b = appendIP(b, r.Target.Addr(), uint16(r.Target.Bits()))
		b = appendIP(b, r.Via, 0)
		b = binary.BigEndian.AppendUint16(b, r.Flags)
		b = binary.BigEndian.AppendUint16(b, r.Metric)
	}
	return b
}

func appendPrefixes(b []byte, ps []netip.Prefix) []byte {
	for _, p := range ps {
		b = appendIP(b, p.Addr(), uint16(p.Bits()))
	}
	return b
}

// appendDNS appends the format that clients expect: a domain padded to 128 bytes, and exactly four servers.
func appendDNS(b []byte, domain string, servers []netip.Addr) []byte {
	var d [MaxNameLen + 1]byte
	copy(d[:MaxNameLen], domain)
	b = append(b, d[:]...)
	for i := range MaxDNSServers {
		var a netip.Addr
		if i < len(servers) {
			a = servers[i]
		}
		b = appendIP(b, a, 0)
	}
	return b
}

// appendIP appends an IP address in VL1 format, with a number in place of the port. An invalid address is a single zero byte.
func appendIP(b []byte, a netip.Addr, number uint16) []byte {
	switch {
	case !a.IsValid():
		return append(b, 0)
	case a.Is4():
		ip := a.As4()
		b = append(append(b, 4), ip[:]...)
	default:
		ip := a.As16()
		b = append(append(b, 6), ip[:]...)
	}
	return binary.BigEndian.AppendUint16(b, number)
}
