package client

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// This file has the multicasts of a client with [Options.Private] (node/Multicaster.cpp). Each goes to each recipient as a packet of its
// own, so the sender meets them all. A real client also learns the members of a group from its peers. The model only asks for them.

// Times in ms.
const (
	gatherEvery    = 60_000  // ZT_MULTICAST_EXPLICIT_GATHER_DELAY
	memberLasts    = 600_000 // ZT_MULTICAST_LIKE_EXPIRE
	multicastWaits = 5_000   // for further members; ZT_MULTICAST_TRANSMIT_TIMEOUT
)

// group is what a client knows of a multicast group that it sends to.
type group struct {
	vl1.Group
	members  []groupMember
	gathered int64

	// The last multicast, which also goes to the members that an answer names.
	body   []byte
	sentAt int64
	sentTo []vl1.Address
}

type groupMember struct {
	address vl1.Address
	named   int64
}

// SendMulticast sends a frame to the members of a group, up to the limit of the network. It does nothing without a configuration.
func (c *Client) SendMulticast(e *Env, mac [6]byte, etherType uint16, data []byte) {
	c.sendToGroup(e, vl1.Group{MAC: mac}, etherType, data)
}

// SendARP broadcasts an ARP request for IPv4. It goes only to the group of the address that it asks for (Switch::onLocalEthernet).
func (c *Client) SendARP(e *Env, request []byte) {
	const etherTypeARP, targetAt = 0x0806, 24
	c.sendToGroup(e, vl1.Group{MAC: broadcast(), ADI: binary.BigEndian.Uint32(request[targetAt:])}, etherTypeARP, request)
}

func broadcast() [6]byte { return [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff} }

func (c *Client) sendToGroup(e *Env, id vl1.Group, etherType uint16, data []byte) {
	j := c.joined
	if j == nil || j.multicastLimit == 0 {
		return
	}
	id.Network = uint64(j.network)
	g := j.group(id)
	if g == nil {
		g = &group{Group: id}
		j.groups = append(j.groups, g)
	}
	g.members = slices.DeleteFunc(g.members, func(m groupMember) bool { return e.Now-m.named >= memberLasts })
	isDue := len(g.members) == 0 || e.Now-g.gathered >= c.period(gatherEvery, slowGathers)
	if len(g.members) < j.multicastLimit && isDue {
		c.gather(e, g)
	}

	const noFlags = 0
	g.body = append(append(binary.BigEndian.AppendUint64(g.body[:0], g.Network), noFlags), g.MAC[:]...)
	g.body = append(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(g.body, g.ADI), etherType), data...)
	g.sentAt, g.sentTo = e.Now, g.sentTo[:0]
	for _, i := range rand.New(&c.rng).Perm(len(g.members)) {
		c.sendToMember(e, g, g.members[i].address)
	}
}

// group returns nil for a group that the client has not sent to.
func (j *joined) group(id vl1.Group) *group {
	if i := slices.IndexFunc(j.groups, func(g *group) bool { return g.Group == id }); i >= 0 {
		return j.groups[i]
	}
	return nil
}

// forgetGroups drops the groups whose members have all expired.
func (j *joined) forgetGroups(now int64) {
	j.groups = slices.DeleteFunc(j.groups, func(g *group) bool { return now-g.sentAt >= multicastWaits+memberLasts })
}

// gather asks the best root and the controller for members. A root that is both is asked twice.
func (c *Client) gather(e *Env, g *group) {
	g.gathered = e.Now
	q := vl1.Gather{Group: g.Group, Limit: uint32(c.joined.multicastLimit - len(g.members) + 1), Certificate: c.joined.own}
	for _, to := range []vl1.Address{c.Upstream(e.Now), c.joined.network.Controller()} {
		c.send(e, vl1.AppendMulticastGather(c.begin(e, to, vl1.VerbMulticastGather), &q), true)
	}
}

func (c *Client) sendToMember(e *Env, g *group, to vl1.Address) {
	if len(g.sentTo) >= c.joined.multicastLimit || slices.Contains(g.sentTo, to) {
		return
	}
	g.sentTo = append(g.sentTo, to)
	c.showCredentials(e, to, peerTimeout)
	c.send(e, append(c.begin(e, to, vl1.VerbMulticastFrame), g.body...), false)
}

// onGathered takes the members of a group from an answer.
func (c *Client) onGathered(e *Env, body []byte) {
	answer, err := vl1.DecodeOKGather(body)
	if err != nil || c.joined == nil || c.joined.group(answer.Group) == nil {
		return
	}
	g := c.joined.group(answer.Group)
	var named []vl1.Address // sending reuses the buffer of a decompressed packet
	for i := range answer.Members.Len() {
		named = append(named, answer.Members.At(i))
	}
	for _, a := range named {
		if i := slices.IndexFunc(g.members, func(m groupMember) bool { return m.address == a }); i >= 0 {
			g.members[i].named = e.Now
		} else if a != c.addr {
			g.members = append(g.members, groupMember{a, e.Now})
			if e.Now-g.sentAt < multicastWaits {
				c.sendToMember(e, g, a)
			}
		}
	}
}

// onMulticast takes a multicast of a peer whose certificate the client accepts. It reads only the format that the model sends.
func (c *Client) onMulticast(e *Env, p *path, r *peer, pkt vl1.Packet) {
	if c.joined != nil {
		if !c.admitsFrame(e, p, r, pkt) {
			return
		}
		r.lastTrusted = e.Now
		const payloadAt = 8 + 1 + 6 + 4 + 2 // after the network, the flags, the group and the EtherType
		if body := pkt.Payload(); e.DeliverMulticast != nil && len(body) >= payloadAt {
			e.DeliverMulticast(c, pkt.Source(), body[payloadAt:])
		}
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbMulticastFrame)
}
