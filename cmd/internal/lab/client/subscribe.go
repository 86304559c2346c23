package client

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// GroupsPerNetwork is the number of multicast groups that a client subscribes to in each network. See [Options.Subscribes].
const GroupsPerNetwork = 5

// subscriptions is the state of a client with [Options.Subscribes].
type subscriptions struct {
	next int64    // ms
	ipv4 []uint32 // for each of Client.networks: the assigned address, or 0
}

// subscribe sends the groups of each network to all roots and to the network's controller. A real client does so in the first background
// tick after each ZT_MULTICAST_ANNOUNCE_PERIOD (node/Network.cpp, Network::_sendUpdatesToMembers). It has groups only after it has
// received a configuration, so the model waits until it has a path to a root.
func (c *Client) subscribe(e *Env) {
	if _, via := c.upstreamPath(e.Now); via == nil {
		return
	}
	c.subscribed.next = e.Now + announcePeriod
	if c.lowBandwidth { // it announces only a new group
		c.subscribed.next = math.MaxInt64
	}
	for i, net := range c.networks {
		groups := c.groups(vl2.NetworkID(net), c.subscribed.ipv4[i])
		for _, r := range c.peers {
			if r.root || r.addr == vl2.NetworkID(net).Controller() {
				c.showCertificateUpstream(e, r.addr)
				pkt := vl1.AppendMulticastLike(c.begin(e, r.addr, vl1.VerbMulticastLike), groups[:]...)
				c.send(e, vl1.Compress(pkt, e.unpack[:]), false)
				c.stats.Likes++
			}
		}
	}
}

// showCertificateUpstream sends the certificate to a root that has exchanged no credentials with the client
// (Network::_sendUpdatesToMembers in node/Network.cpp of 1.16.0).
func (c *Client) showCertificateUpstream(e *Env, root vl1.Address) {
	if j := c.joined; c.fam.ShowsCertificate && j != nil && j.own != nil && !j.hasMet(root) {
		c.send(e, append(c.begin(e, root, vl1.VerbNetworkCredentials), j.Credentials()...), false)
	}
}

// groups returns the groups of a Linux machine with one IPv4 address in the network (Network::_allMulticastGroups, and
// osdep/LinuxEthernetTap.cpp, LinuxEthernetTap::scanMulticastGroups). Three are shared by all devices, and two are the device's own.
// A client without an assigned address makes one up, so that it causes the same load.
func (c *Client) groups(net vl2.NetworkID, ipv4 uint32) [GroupsPerNetwork]vl1.Group {
	if ipv4 == 0 {
		ipv4 = uint32(c.addr) | 1<<31
	}
	id, mac := uint64(net), net.MAC(c.addr)
	return [...]vl1.Group{
		{Network: id, MAC: [6]byte{0x01, 0x00, 0x5e, 0, 0, 1}},                // all IPv4 hosts
		{Network: id, MAC: [6]byte{0x33, 0x33, 0, 0, 0, 1}},                   // all IPv6 nodes
		{Network: id, MAC: [6]byte{0x33, 0x33, 0xff, mac[3], mac[4], mac[5]}}, // neighbour discovery for the link-local address
		{Network: id, MAC: broadcast()},
		{Network: id, MAC: broadcast(), ADI: ipv4}, // ARP
	}
}

// IPv4 returns the address of a client with [Options.Subscribes] in its first network, or 0 until it has subscribed to its group.
func (c *Client) IPv4() uint32 {
	if c.subscribed.next == 0 {
		return 0
	}
	return c.subscribed.ipv4[0]
}

// takeAddress reads the first IPv4 address of a configuration. A real client subscribes to the group of a new address within 5 s
// (Network::multicastSubscribe).
func (c *Client) takeAddress(net uint64, config vl2.Dictionary) {
	i := slices.Index(c.networks, net)
	if c.subscribed == nil || i < 0 {
		return
	}
	list, _ := config.Bytes("I")
	for len(list) > 0 {
		at, n, err := vl1.DecodeEndpoint(list)
		if err != nil {
			return
		}
		if at.Addr().Is4() {
			if ipv4 := binary.BigEndian.Uint32(at.Addr().AsSlice()); ipv4 != c.subscribed.ipv4[i] {
				c.subscribed.ipv4[i], c.subscribed.next = ipv4, 0
			}
			return
		}
		list = list[n:]
	}
}
