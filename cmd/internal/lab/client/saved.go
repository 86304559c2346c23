package client

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Saved is what a client keeps on its disk, besides its identity and its planet. See [Options.Saved].
type Saved struct {
	peers       []savedPeer
	config      held
	certificate []byte
	routes      []byte

	multicastLimit int
}

// savedPeer is a file in peers.d.
type savedPeer struct {
	peer      *peer // without paths
	endpoints []netip.AddrPort
}

// Save returns what the client would find at its next start (Topology::~Topology and Network::setConfiguration).
func (c *Client) Save() *Saved {
	s := &Saved{peers: slices.Clone(c.saved), config: c.config}
	if c.joined != nil {
		s.certificate, s.routes, s.multicastLimit = c.joined.own, c.joined.routes, c.joined.multicastLimit
	}
	for _, r := range c.peers {
		if r.root {
			continue
		}
		saved := savedPeer{peer: &peer{id: r.id, key: r.key, proto: r.proto, major: r.major, minor: r.minor, revision: r.revision}}
		for _, slot := range r.slots {
			saved.endpoints = append(saved.endpoints, slot.p.addr)
		}
		s.peers = append(s.peers, saved)
	}
	return s
}

// WithoutPeers returns what a client finds whose folder peers.d was deleted.
func (s *Saved) WithoutPeers() *Saved {
	rest := *s
	rest.peers = nil
	return &rest
}

func (c *Client) load(s *Saved) {
	c.saved, c.config = slices.Clone(s.peers), s.config
	if c.joined != nil {
		c.joined.own, c.joined.routes, c.joined.multicastLimit = s.certificate, s.routes, s.multicastLimit
	}
}

// recall is [Client.peer] for a peer that is needed. A client reads a saved peer only then, and tries its former endpoints
// (Topology::getPeer, and Peer::deserializeFromCache in node/Peer.hpp).
func (c *Client) recall(e *Env, a vl1.Address) *peer {
	if r := c.peer(a); r != nil {
		return r
	}
	i := slices.IndexFunc(c.saved, func(s savedPeer) bool { return s.peer.id.Address == a })
	if i < 0 {
		return nil
	}
	saved := c.saved[i]
	c.saved = slices.Delete(c.saved, i, i+1)
	r := new(*saved.peer)
	c.peers = append(c.peers, peerEntry{addr: a, peer: r})
	underway := e.build // the caller may have begun a packet
	for _, at := range saved.endpoints {
		c.hello(e, r, anySocket, at)
	}
	e.build = underway
	return r
}
