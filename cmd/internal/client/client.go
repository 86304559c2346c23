// Package client models how a real ZeroTier client treats its roots.
//
// A [Client] is a pure state machine. Time and events go in (Tick, Receive, SendFrame), datagrams come out
// through the caller's [Env]. It opens no socket, starts no goroutine, reads no clock and has a random
// source of its own, so the same code runs on real sockets under load and, thousands at a time, in virtual
// time, and two runs with the same seed and the same input make the same output.
//
// What real clients do differs by version in exactly the places that matter to a root: which path they
// keep, when they notice that a member is gone, what a redirect does to them. Those differences are data: a
// [Family] names a span of releases and lists its rules. sim/testdata/measured.md compares every rule with what
// was measured on real clients. The families 1.0 and 1.2.4 were read from source and not measured.
//
// # Ownership
//
// A Client and the Env passed to it are used by one goroutine at a time. Many clients share one Env: it
// holds scratch space and nothing that outlives a call. Worlds and identities handed to a Client are shared
// and never written to.
//
// # Invariants
//
//   - The path table of a peer never exceeds the family's limit, and never names an endpoint that the
//     endpoint check refused.
//   - A datagram given to Env.Send is complete, armored and at most 1432 bytes; it is valid until Send
//     returns.
//   - Next never lies: nothing the model does by itself happens before the time it returns.
//
// # What is left out
//
// Certificates, rules and multicast of virtual networks (a frame of a network that both sides know is trusted),
// bonding, the low-bandwidth mode, the TCP fallback, moons, and the memory-hard validation of other clients'
// identities. A real client remembers some 8,000 packet IDs for which an OK is welcome, the model its last 64 requests.
package client

import (
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Env is what a Client borrows while it is called. One Env serves many clients, one after the other.
type Env struct {
	// Now is the time in ms since 1970. It must be set before each call and must not run backwards for one client.
	Now int64
	// Send takes a datagram that leaves from a socket of the client. ttl is 0 for the usual one, or a small number for
	// datagrams that are only to open the client's own NAT. b is valid until Send returns.
	Send func(c *Client, from Socket, to netip.AddrPort, ttl uint8, b []byte)
	// Deliver takes the payload of a frame of a network that the client is in. data is valid until Deliver returns.
	// May be nil.
	Deliver func(c *Client, from vl1.Address, hops uint8, data []byte)
	// Notice takes what happens inside a client. May be nil.
	Notice func(c *Client, n Notice)

	// Repeated is set if the frame being delivered equals the previous frame of its sender. See [Options.Repeats].
	Repeated bool

	build   [maxPacket]byte
	unpack  [maxPacket]byte
	armored [maxDatagram]byte
	pushed  []vl1.DirectPath
}

const (
	maxPacket   = vl1.MaxPacket
	maxDatagram = vl1.MTU
)

// Options describe one client.
type Options struct {
	Family   *Family
	Identity *vl1.SecretIdentity
	// Planet is the world the client starts with.
	Planet *vl1.World
	// Seed of the client's random source.
	Seed uint64
	// Sockets is the number of UDP sockets for IPv4 and for IPv6. A real client has two or three of each family
	// that its machine has.
	Sockets [2]int
	// DualStack gives the client sockets that carry both families, as test harnesses around the client's core have; the
	// numbers in Sockets must be equal then. Real installations have a socket per family and local address.
	DualStack bool
	// Networks are joined virtual networks: frames of them are sent and accepted.
	Networks []uint64
	// AllowLoopback switches off the rule that loopback endpoints are refused. Real clients have no such switch: it is
	// for load tests on one machine.
	AllowLoopback bool
	// Jitter is the largest delay, in ms, by which a background tick is late. Real clients show up to 60.
	Jitter int64
	// Repeats lets [Client.Repeat] work, and lets the client recognise frames that are repeated to it.
	Repeats bool
}

// Client is the model of one client. What every packet needs comes first: with thousands of clients each cache line
// that a packet touches is a cache miss.
type Client struct {
	addr     vl1.Address
	label    int
	sockets  [2]uint8
	dual     bool
	loopback bool
	repeats  bool
	peers    []peerEntry // roots first, in address order
	recent   *path       // of the last datagram received

	stats Stats

	nextTick, nextQueue, nextHouse int64
	txQueue                        []queued
	rxQueue                        []received

	networks []uint64
	config   held
	silent   int64 // since when a root owes an answer; 0: it does not
	fam      *Family
	rng      rand.PCG

	id       *vl1.SecretIdentity
	jitter   int64
	planet   *vl1.World
	paths    []*path
	leftOver []vl1.Address
	asked    [replies]uint32 // upper halves of the packet IDs we expect an OK for
	askedAt  uint8
	whois    []whoisEntry
	surfaces []surface
	frags    *vl1.Assembler // made when the first fragment comes
}

const replies = 64

// Stats count what a client did.
type Stats struct {
	SentPackets, RecvPackets uint64
	FramesSent               uint64
	Hellos, Echoes, Whoises  uint64 // requests sent
	OKs, Rendezvous, BadMAC  uint64 // received
	Redirects, Resets        uint64 // obeyed
	PlanetsTaken             uint64
	PlanetsRefused           uint64
	LongestSilence           int64 // longest wait for an answer of a root in ms, including a wait that has not ended
}

// New makes a client that has not been started. Nothing happens before the first Tick.
func New(o Options) (*Client, error) {
	c := &Client{
		fam: o.Family, id: o.Identity, addr: o.Identity.Address,
		rng:     *rand.NewPCG(o.Seed, uint64(o.Identity.Address)),
		sockets: [2]uint8{uint8(o.Sockets[0]), uint8(o.Sockets[1])}, loopback: o.AllowLoopback, dual: o.DualStack,
		jitter: o.Jitter, planet: o.Planet, repeats: o.Repeats, networks: o.Networks,
	}
	return c, c.adoptRoots()
}

// Address returns the client's address.
func (c *Client) Address() vl1.Address { return c.addr }

// Family returns the client's family.
func (c *Client) Family() *Family { return c.fam }

// SetLabel stores a number for the caller's bookkeeping; Label returns it.
func (c *Client) SetLabel(n int) { c.label = n }

// Label returns the number given to SetLabel.
func (c *Client) Label() int { return c.label }

// Stats returns the counters as of now (ms).
func (c *Client) Stats(now int64) Stats {
	s := c.stats
	if c.silent != 0 {
		s.LongestSilence = max(s.LongestSilence, now-c.silent)
	}
	return s
}

// asks starts the wait for an answer of a root. The method answers ends it.
func (c *Client) asks(now int64) {
	if c.silent == 0 {
		c.silent = now
	}
}

func (c *Client) answers(now int64) {
	if c.silent != 0 {
		c.stats.LongestSilence = max(c.stats.LongestSilence, now-c.silent)
		c.silent = 0
	}
}

// Planet returns the world the client holds.
func (c *Client) Planet() *vl1.World { return c.planet }

// Locals returns the number of local endpoints, those for IPv4 first. Without DualStack each is a socket.
func (c *Client) Locals() int { return int(c.sockets[0]) + int(c.sockets[1]) }

// Local returns the number of the local endpoint from which a socket sends to the given address.
func (c *Client) Local(s Socket, to netip.Addr) int {
	if c.dual && !to.Is4() {
		return int(s) + int(c.sockets[0])
	}
	return int(s)
}

// SocketOf returns the socket of a local endpoint.
func (c *Client) SocketOf(local int) Socket {
	if n := int(c.sockets[0]); c.dual && local >= n {
		local -= n
	}
	return Socket(local)
}

// Next returns when Tick has something to do, in ms since 1970. Before the first Tick it is 0.
func (c *Client) Next() int64 {
	next := min(c.nextTick, c.nextHouse)
	if len(c.txQueue)+len(c.rxQueue) > 0 {
		next = min(next, c.nextQueue)
	}
	return next
}

// Tick does what is due at e.Now. Calling it early is harmless.
func (c *Client) Tick(e *Env) {
	if e.Now >= c.nextTick {
		c.tick(e)
		late := int64(0)
		if c.jitter > 0 {
			late = int64(c.rng.Uint64() % uint64(c.jitter+1))
		}
		c.nextTick = e.Now + tickPeriod + late
		if c.fam.Ancient {
			c.nextTick += ancientTick - tickPeriod
		}
	}
	if e.Now >= c.nextQueue && len(c.txQueue)+len(c.rxQueue) > 0 {
		c.checkQueues(e)
	}
	if e.Now >= c.nextHouse {
		c.nextHouse = e.Now + housekeeping
		c.house(e.Now)
	}
}

// house removes unused paths, old reports of the external endpoint, and silent peers.
func (c *Client) house(now int64) {
	c.peers = slices.DeleteFunc(c.peers, func(r peerEntry) bool {
		r.tried = r.tried[:0]
		if r.root || now-r.lastReceive < peerTimeout {
			return false
		}
		for _, s := range r.slots {
			s.p.refs--
		}
		return true
	})
	c.recent = nil
	c.paths = slices.DeleteFunc(c.paths, func(p *path) bool { return p.refs <= 0 })
	c.surfaces = slices.DeleteFunc(c.surfaces, func(s surface) bool { return now-s.at >= surfaceMemory })
}

// path returns the one path object of a socket and endpoint.
func (c *Client) path(s Socket, ap netip.AddrPort) *path {
	if p := c.recent; p != nil && p.sock == s && p.addr == ap {
		return p
	}
	i := slices.IndexFunc(c.paths, func(p *path) bool { return p.sock == s && p.addr == ap })
	if i < 0 {
		i = len(c.paths)
		c.paths = append(c.paths, &path{sock: s, addr: ap, scope: vl1.ScopeOf(ap.Addr()), latency: unknownLatency})
	}
	c.recent = c.paths[i]
	return c.recent
}

func (c *Client) peer(a vl1.Address) *peer {
	for i := range c.peers {
		if c.peers[i].addr == a {
			return c.peers[i].peer
		}
	}
	return nil
}

// addPeer makes a peer record; an existing one is kept.
func (c *Client) addPeer(id vl1.Identity) *peer {
	if r := c.peer(id.Address); r != nil || id.Address == c.addr {
		return r
	}
	k, err := c.id.Agree(&id.Key)
	if err != nil {
		return nil
	}
	r := &peer{id: id, key: k}
	c.peers = append(c.peers, peerEntry{addr: id.Address, peer: r})
	return r
}
