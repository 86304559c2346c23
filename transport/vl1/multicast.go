package vl1

import "encoding/binary"

// GroupLen is the size of a group on the wire: network ID (8), MAC (6), ADI (4).
const GroupLen = 18

// Group is a multicast group of a network: a MAC address and, for ARP, the IPv4 address asked for.
type Group struct {
	Network uint64
	MAC     [6]byte
	ADI     uint32
}

// ResolvesAddress reports whether the group is the one for ARP of an IPv4 address, or for neighbour discovery of an IPv6 address.
func (g *Group) ResolvesAddress() bool {
	isForARP := g.ADI != 0 && g.MAC == [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	return isForARP || [3]byte(g.MAC[:]) == [3]byte{0x33, 0x33, 0xff}
}

// Append appends the group as it is on the wire.
func (g *Group) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, g.Network)
	b = append(b, g.MAC[:]...)
	return binary.BigEndian.AppendUint32(b, g.ADI)
}

// GroupList is a list of groups inside a packet. It aliases the packet.
type GroupList []byte

func (l GroupList) Len() int { return len(l) / GroupLen }

// At returns group i.
func (l GroupList) At(i int) Group {
	b := l[i*GroupLen : (i+1)*GroupLen]
	return Group{
		Network: binary.BigEndian.Uint64(b),
		MAC:     [6]byte(b[8:14]),
		ADI:     binary.BigEndian.Uint32(b[14:]),
	}
}

// AppendMulticastLike appends groups that the sender subscribes to.
func AppendMulticastLike(p Packet, groups ...Group) Packet {
	for i := range groups {
		p = groups[i].Append(p)
	}
	return p
}

// DecodeMulticastLike returns the groups of a MULTICAST_LIKE. It ignores a partial one at the end.
func DecodeMulticastLike(p Packet) (GroupList, error) {
	if p.Verb() != VerbMulticastLike {
		return nil, ErrVerb
	}
	return GroupList(p.Payload()), nil
}

// gatherHasCertificate is the flag of a MULTICAST_GATHER that a certificate of membership follows.
const gatherHasCertificate = 0x01

// Gather asks for members of a group.
//
//	28  8  network ID
//	36  1  flags, 0x01: certificate follows
//	37  6  MAC
//	43  4  ADI
//	47  4  number of members wanted
//	51  …  certificate of membership, of no interest to a root
type Gather struct {
	Group       Group
	Limit       uint32
	Certificate []byte // aliases the packet after decoding; nil: none
}

// AppendMulticastGather appends a request for members.
func AppendMulticastGather(p Packet, m *Gather) Packet {
	flags := byte(0)
	if m.Certificate != nil {
		flags = gatherHasCertificate
	}
	p = append(binary.BigEndian.AppendUint64(p, m.Group.Network), flags)
	p = append(p, m.Group.MAC[:]...)
	p = binary.BigEndian.AppendUint32(p, m.Group.ADI)
	return append(binary.BigEndian.AppendUint32(p, m.Limit), m.Certificate...)
}

// DecodeMulticastGather reads a request for members.
func DecodeMulticastGather(p Packet) (Gather, error) {
	if p.Verb() != VerbMulticastGather {
		return Gather{}, ErrVerb
	}
	b := p.Payload()
	if len(b) < 23 {
		return Gather{}, ErrShort
	}
	g := Gather{
		Group: Group{
			Network: binary.BigEndian.Uint64(b),
			MAC:     [6]byte(b[9:15]),
			ADI:     binary.BigEndian.Uint32(b[15:]),
		},
		Limit: binary.BigEndian.Uint32(b[19:]),
	}
	if b[8]&gatherHasCertificate != 0 {
		g.Certificate = b[23:]
	}
	return g, nil
}

// OKGather answers MULTICAST_GATHER.
//
//	37  8  network ID, MAC (6), ADI (4)
//	55  4  number of members known
//	59  2  number of addresses n
//	61  5  n times an address
type OKGather struct {
	Group   Group
	Total   uint32
	Members AddressList // aliases the packet
}

// AppendOKGather appends the answer to the MULTICAST_GATHER with the given packet ID.
func AppendOKGather(p Packet, gatherID uint64, g Group, total uint32, members []Address) Packet {
	p = g.Append(AppendOK(p, VerbMulticastGather, gatherID))
	p = binary.BigEndian.AppendUint32(p, total)
	p = binary.BigEndian.AppendUint16(p, uint16(len(members)))
	for _, a := range members {
		p = a.Append(p)
	}
	return p
}

// DecodeOKGather reads the body of an OK to a MULTICAST_GATHER.
func DecodeOKGather(body []byte) (OKGather, error) {
	if len(body) < 24 {
		return OKGather{}, ErrShort
	}
	n := int(binary.BigEndian.Uint16(body[22:])) * AddressLen
	if len(body) < 24+n {
		return OKGather{}, ErrShort
	}
	return OKGather{
		Group:   GroupList(body[:GroupLen]).At(0),
		Total:   binary.BigEndian.Uint32(body[18:]),
		Members: AddressList(body[24 : 24+n]),
	}, nil
}
