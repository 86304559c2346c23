package services

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// rules are the decoded rules of a network.
type rules struct {
	all          []vl2.Rule
	capabilities []capability
	tags         map[uint32]uint32 // default values
	rootTags     map[uint32]uint32
	derived      *policyTags // nil: the network has no policy
	// simple holds the verdict for each EtherType if the rules match on nothing else. That is true for most networks.
	simple map[uint16]bool
}

type capability struct {
	id    uint32
	all   bool // every device has it
	rules []vl2.Rule
}

func newRules(n *network.Network) rules {
	if p, _ := reach.Policy(n); p != nil { // one with a mistake drops every frame
		return policyRules(n, p)
	}
	r := rules{tags: map[uint32]uint32{}}
	for i := range n.Tags {
		if t := &n.Tags[i]; t.HasDefault {
			r.tags[t.ID] = t.Default
		}
	}
	r.rootTags = r.tagsOf(n.ServiceTags)
	r.all, _ = vl2.DecodeRules(n.Rules) // the log accepts only valid rules
	for i := range n.Capabilities {
		c := &n.Capabilities[i]
		list, _ := vl2.DecodeRules(c.Rules)
		r.capabilities = append(r.capabilities, capability{c.ID, c.Default, list})
	}
	if !slices.ContainsFunc(r.all, func(r vl2.Rule) bool { return !r.IsAction() && r.Type != vl2.MatchEtherType }) {
		r.simple = map[uint16]bool{}
		for _, t := range []uint16{etherIPv4, etherARP, etherIPv6} {
			v := vl2.Evaluate(r.all, &vl2.Frame{EtherType: t}, true)
			if v.Action == vl2.ActionBreak && len(r.capabilities) > 0 {
				r.simple = nil
				break
			}
			r.simple[t] = v.Action == vl2.ActionAccept
		}
	}
	return r
}

// flow describes the sender and the recipient of a frame.
type flow struct {
	device  *network.Device
	to      mac  // of the frame; zero: that of the recipient
	inbound bool // to the root
	owned   bool // the sender has a certificate of ownership for its IP address
}

// pass reports whether the rules let a frame pass between a device and the root.
func (c *conf) pass(self vl1.Address, selfMAC mac, f flow, etherType uint16, content []byte) bool {
	if c.rules.simple != nil {
		return c.rules.simple[etherType]
	}
	v := vl2.Frame{
		From: f.device.Address, To: self, FromTags: c.rules.deviceTags(f.device), ToTags: c.rules.rootTags,
		MACFrom: [6]byte(c.ID.MAC(f.device.Address)), MACTo: selfMAC, EtherType: etherType, Size: len(content), Content: content,
	}
	own := f.device.Capabilities
	if !f.inbound {
		v.From, v.To, v.FromTags, v.ToTags, v.MACFrom, v.MACTo, own = v.To, v.From, v.ToTags, v.FromTags, v.MACTo, v.MACFrom, nil
	}
	if f.to != (mac{}) {
		v.MACTo = f.to
	}
	if v.MACTo[0]&1 != 0 {
		v.Traits |= vl2.TraitMulticast
	}
	if v.MACTo == (mac{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}) {
		v.Traits |= vl2.TraitBroadcast
	}
	if f.owned {
		v.Traits |= vl2.TraitSenderIPOwned
	}
	describe(&v, content)
	switch vl2.Evaluate(c.rules.all, &v, f.inbound).Action {
	case vl2.ActionAccept:
		return true
	case vl2.ActionBreak:
		return slices.ContainsFunc(c.rules.capabilities, func(c capability) bool {
			return (c.all || slices.Contains(own, c.id)) && vl2.Evaluate(c.rules, &v, f.inbound).Action == vl2.ActionAccept
		})
	}
	return false // a redirect sends it to another device
}

func (r *rules) deviceTags(d *network.Device) map[uint32]uint32 {
	if r.derived != nil {
		return r.derived.of(d)
	}
	return r.tagsOf(d.Tags)
}

func (r *rules) tagsOf(own []vl2.Tag) map[uint32]uint32 {
	if len(own) == 0 {
		return r.tags
	}
	m := maps.Clone(r.tags)
	for _, t := range own {
		m[t.ID] = t.Value
	}
	return m
}

// describe fills in the fields of an IP packet that rules can match.
func describe(f *vl2.Frame, b []byte) {
	var rest []byte
	switch {
	case f.EtherType == etherIPv4 && len(b) >= 20:
		f.Source, f.Dest = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:]))
		f.TOS, f.Protocol = b[1], b[9]
		if head := int(b[0]&15) * 4; head >= 20 && len(b) >= head && binary.BigEndian.Uint16(b[6:])&0x1fff == 0 { // not a later fragment
			rest = b[head:]
		}
	case f.EtherType == etherIPv6 && len(b) >= ipv6Header:
		f.Source, f.Dest = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
		f.TOS = uint8(binary.BigEndian.Uint16(b) >> 4)
		f.Protocol, rest = payloadOf(b)
	}
	switch {
	case (f.Protocol == network.TCP || f.Protocol == network.UDP) && len(rest) >= 4:
		f.HasPorts, f.SourcePort, f.DestPort = true, binary.BigEndian.Uint16(rest), binary.BigEndian.Uint16(rest[2:])
		if f.Protocol == network.TCP && len(rest) >= 14 {
			f.Traits |= uint64(rest[13]) | uint64(rest[12]&15)<<8
		}
	case (f.Protocol == 1 || f.Protocol == protoICMPv6) && len(rest) >= 2:
		f.ICMPType, f.ICMPCode = rest[0], rest[1]
	}
}

// payloadOf skips the extension headers of an IPv6 packet.
func payloadOf(b []byte) (protocol uint8, rest []byte) {
	protocol, rest = b[6], b[ipv6Header:]
	for len(rest) >= 8 {
		size := 8 + 8*int(rest[1])
		switch protocol {
		case 0, 43, 60, 135: // hop by hop, routing, destination, mobility
		case 44: // fragment
			if size = 8; binary.BigEndian.Uint16(rest[2:])&^7 != 0 {
				return rest[0], nil
			}
		default:
			return protocol, rest
		}
		if len(rest) < size {
			return protocol, nil
		}
		protocol, rest = rest[0], rest[size:]
	}
	return protocol, rest
}
