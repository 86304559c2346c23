// Package client models how a real ZeroTier client treats its roots.
//
// A [Client] is a pure state machine. Time and events go in (Tick, Receive, SendFrame), and datagrams come out through the caller's [Env].
// It opens no socket, starts no goroutine, reads no clock and has its own random source. So the same code runs on real sockets and in
// virtual time, and two runs with the same seed and input produce the same output.
//
// Real clients differ by version in the places that matter to a root: which path they keep, when they notice that a member is gone, and how
// they follow a redirect. A [Family] lists these rules for a range of releases. sim/testdata/measured.md compares every rule with
// measurements of real clients. The families 1.0, 1.2.4 and 1.16 follow the source code and were not measured.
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
//   - The model does nothing by itself before the time that Next returns.
//
// # What is left out
//
// A Client has no rules in virtual networks, and checks no signatures. Without [Options.Private], it trusts any
// frame of a network that both sides have joined.
//
// The model also has no bonding, moons, or memory-hard validation of other identities. A real client
// accepts an OK for about 8,000 packet IDs; the model accepts one for its last 64 requests, and 8 more for each other device it knows.
package client

import (
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Env is the environment of a Client during a call. One Env serves many clients, one after the other.
type Env struct {
	// Now is the time in ms since 1970. It must be set before each call and must not run backwards for one client.
	Now int64
	// Send sends a datagram from a socket of the client. ttl is 0 for the default, or a small number for datagrams that only open the
	// client's own NAT. b is valid until Send returns.
	Send func(c *Client, from Socket, to netip.AddrPort, ttl uint8, b []byte)
	// Deliver takes the payload of a frame of a network that the client is in. data is valid until Deliver returns.
	// May be nil.
	Deliver func(c *Client, from vl1.Address, hops uint8, data []byte)
	// DeliverMulticast is the same for a multicast. May be nil.
	DeliverMulticast func(c *Client, from vl1.Address, data []byte)
	// Notice receives the events of a client. May be nil.
	Notice func(c *Client, n Notice)
	// Trace sees each packet that a client sends or accepts, in the clear. May be nil.
	Trace func(c *Client, isSent bool, at netip.AddrPort, p vl1.Packet)
	// Tunnels is needed by clients with [Options.TCP].
	Tunnels Tunnels

	// Repeated is set if the frame being delivered equals the previous frame of its sender. See [Options.Repeats].
	Repeated bool

	build   [vl1.MaxPacket]byte
	unpack  [vl1.MaxPacket]byte
	armored [vl1.MTU]byte
	pushed  []vl1.DirectPath
}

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
	// Announces makes the client send its multicast groups to its partners once a minute, as real clients do. Load tests leave it out.
	Announces bool
	// Subscribes makes the client send its multicast groups to its roots and controllers once a minute, as real clients do.
	Subscribes bool
	// Private makes the client a device of the first of Networks, as a real client is: it keeps a configuration, and exchanges frames
	// only with devices whose certificates it accepts.
	Private bool
	// LowBandwidth is the setting lowBandwidthMode.
	LowBandwidth bool
	// IdentityPause is the time, in ms, between two identities that the client takes from the HELLOs of one /24. Real clients have 2 s
	// on amd64, and 10 s on ARM (node/Constants.hpp:728).
	IdentityPause int64
	// Local are the endpoints of the client in its LAN, which it pushes to its peers.
	Local []netip.AddrPort
	// TCP is how the client uses a TCP relay.
	TCP TCPMode
	// Saved is what an earlier run of the client has left. May be nil.
	Saved *Saved
	// Agreed are keys that were computed beforehand, so that a load test does not measure its own key agreements.
	Agreed []AgreedKey
	// SkipsAgreements does the same for peers that cannot be known beforehand: it makes their keys from the two public keys. Only other
	// clients with this option understand it. It also sends them no AES, whose keys the model derives for each packet.
	SkipsAgreements bool
}

// AgreedKey is the key that a client shares with a peer.
type AgreedKey struct {
	Peer vl1.Address
	Key  vl1.Key
}

// Client is the model of one client. The fields that every packet needs come first: with thousands of clients, each cache line that a
// packet touches is a cache miss.
type Client struct {
	addr     vl1.Address
	label    int
	sockets  [2]uint8
	dual     bool
	loopback bool
	repeats  bool
	unbound  bool        // see ChangeLAN
	peers    []peerEntry // roots first, in address order
	recent   *path       // of the last datagram received

	stats Stats

	nextTick, nextQueue, nextCleanUp int64
	txQueue                          []queued
	rxQueue                          []received

	networks []uint64
	config   held
	silent   int64 // ms, when the wait for an answer of a root began; 0: no wait
	fam      *Family
	rng      rand.PCG

	announces    bool
	lowBandwidth bool
	nextAnnounce int64
	subscribed   *subscriptions // nil without Options.Subscribes
	joined       *joined        // nil without Options.Private
	tunnel       *tunnel        // nil without Options.TCP
	saved        []savedPeer    // that have not been needed since the start

	identityPause int64
	validatedAt   map[netip.Prefix]int64

	id       *vl1.SecretIdentity
	agreed   []AgreedKey
	skips    bool // see Options.SkipsAgreements
	jitter   int64
	planet   *vl1.World
	paths    []*path
	skipped  []vl1.Address
	asked    []uint32 // upper halves of the packet IDs we expect an OK for, the oldest first
	whois    []whoisEntry
	surfaces []surface
	frags    *vl1.Assembler // created when the first fragment arrives
	local    []netip.AddrPort
	answer   Answer
}

// A reset sends an ECHO on each path of each peer, and the client must still expect the answers of its roots.
const replies, repliesOfAPeer = 64, 8

// Stats count what a client did.
type Stats struct {
	SentPackets             uint64
	FramesSent              uint64
	Hellos, Echoes, Whoises uint64 // requests sent
	Likes                   uint64 // MULTICAST_LIKEs sent to roots and controllers
	OKs, Rendezvous, BadMAC uint64 // received
	Redirects, Resets       uint64 // obeyed
	PlanetsTaken            uint64
	PlanetsRefused          uint64
	LongestSilence          int64 // longest wait for an answer of a root in ms, including a wait that has not ended
}

// New returns a client. It does nothing before the first Tick.
func New(o Options) (*Client, error) {
	c := &Client{
		fam: o.Family, id: o.Identity, addr: o.Identity.Address,
		rng:     *rand.NewPCG(o.Seed, uint64(o.Identity.Address)),
		sockets: [2]uint8{uint8(o.Sockets[0]), uint8(o.Sockets[1])}, loopback: o.AllowLoopback, dual: o.DualStack,
		jitter: o.Jitter, planet: o.Planet, repeats: o.Repeats, networks: o.Networks, announces: o.Announces, agreed: o.Agreed,
		lowBandwidth: o.LowBandwidth, local: o.Local, skips: o.SkipsAgreements, identityPause: o.IdentityPause,
	}
	if o.Subscribes {
		c.subscribed = &subscriptions{ipv4: make([]uint32, len(o.Networks))}
	}
	if o.Private {
		c.joined = &joined{network: vl2.NetworkID(o.Networks[0])}
	}
	if o.TCP != NoTCP {
		c.tunnel = &tunnel{mode: o.TCP}
	}
	if o.Saved != nil {
		c.load(o.Saved)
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

// startWait starts the wait for an answer of a root.
func (c *Client) startWait(now int64) {
	if c.silent == 0 {
		c.silent = now
	}
}

func (c *Client) endWait(now int64) {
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
	next := min(c.nextTick, c.nextCleanUp)
	if len(c.txQueue)+len(c.rxQueue) > 0 {
		next = min(next, c.nextQueue)
	}
	return next
}

// Tick runs the timers that are due at e.Now. Calling it early is harmless.
func (c *Client) Tick(e *Env) {
	if e.Now >= c.nextTick {
		if c.tunnel != nil && e.Now-c.nextTick > sleptFor {
			c.tunnel.woke = e.Now
		}
		c.tick(e)
		if c.joined != nil {
			c.keepConfigured(e)
		}
		if c.announces && !c.lowBandwidth && e.Now >= c.nextAnnounce {
			c.announce(e)
		}
		if c.subscribed != nil && e.Now >= c.subscribed.next {
			c.subscribe(e)
		}
		c.nextTick = e.Now + c.period(tickPeriod, slowTicks)
		if c.fam.Ancient {
			c.nextTick = e.Now + ancientTick
		}
		if c.jitter > 0 {
			c.nextTick += int64(c.rng.Uint64() % uint64(c.jitter+1))
		}
	}
	if e.Now >= c.nextQueue && len(c.txQueue)+len(c.rxQueue) > 0 {
		c.checkQueues(e)
	}
	if e.Now >= c.nextCleanUp {
		c.nextCleanUp = e.Now + housekeeping
		c.cleanUp(e.Now)
		if c.unbound {
			c.rebind()
		}
	}
}

// period returns a time that low-bandwidth mode makes longer by a factor.
func (c *Client) period(usual, factor int64) int64 {
	if c.lowBandwidth {
		return factor * usual
	}
	return usual
}

// cleanUp removes unused paths, old reports of the external endpoint, and silent peers.
func (c *Client) cleanUp(now int64) {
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
	if c.joined != nil {
		c.joined.forgetGroups(now)
	}
}

// path returns the path for a socket and an endpoint, and creates it if needed.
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

func (c *Client) keyFor(id vl1.Identity) (vl1.Key, error) {
	for _, a := range c.agreed {
		if a.Peer == id.Address {
			return a.Key, nil
		}
	}
	if c.skips && !c.isServer(id.Address) {
		return madeUpKey(&c.id.Key, &id.Key), nil
	}
	return c.id.Agree(&id.Key)
}

// Knows reports whether the client has the identity of another node.
func (c *Client) Knows(a vl1.Address) bool { return c.peer(a) != nil }

// addPeer returns the peer with an identity, and adds it if needed. It returns nil for the client itself and for an invalid key.
func (c *Client) addPeer(id vl1.Identity) *peer {
	if r := c.peer(id.Address); r != nil || id.Address == c.addr {
		return r
	}
	k, err := c.keyFor(id)
	if err != nil {
		return nil
	}
	r := &peer{id: id, key: k}
	c.peers = append(c.peers, peerEntry{addr: id.Address, peer: r})
	return r
}

// NoticeKind names something that happened inside a client.
type NoticeKind uint8

const (
	// Learned: the path At of Peer entered the table.
	Learned NoticeKind = iota
	// Redirected: Peer redirected the client to At; Value is the new priority.
	Redirected
	// PushRefused: a push of Peer exceeded the limit of pushes.
	PushRefused
	// EndpointRefused: a push, redirect or rendezvous of Peer named At, which the endpoint check refused.
	EndpointRefused
	// Answered: Peer answered a HELLO over At with hops 0; Value is the latency in ms.
	Answered
	// Configured: Peer, a controller, answered with the configuration of a network; Value is its size in bytes.
	Configured
	// Denied: Peer, a controller, refused a configuration; Value is the code of the error.
	Denied
	// PathsReset: Peer, a root, reported the new address At, so the client tests its paths.
	PathsReset
)

// Notice is one event inside a client.
type Notice struct {
	Kind  NoticeKind
	Peer  vl1.Address
	At    netip.AddrPort
	Value int64
}

func (e *Env) notice(c *Client, n Notice) {
	if e.Notice != nil {
		e.Notice(c, n)
	}
}

func (e *Env) trace(c *Client, isSent bool, at netip.AddrPort, p vl1.Packet) {
	if e.Trace != nil {
		e.Trace(c, isSent, at, p)
	}
}

// PathInfo is an entry of a path table, for tests and tables.
type PathInfo struct {
	Endpoint netip.AddrPort
	Socket   Socket
	Priority int
	Latency  int   // ms, -1 if unknown
	Learned  int64 // ms since 1970
	Alive    bool
	Chosen   bool
}

// Paths returns the path table to a peer, nil if the peer is unknown.
func (c *Client) Paths(a vl1.Address, now int64) []PathInfo {
	r := c.peer(a)
	if r == nil {
		return nil
	}
	best := r.best(now, false)
	out := make([]PathInfo, 0, len(r.slots))
	for _, s := range r.slots {
		i := PathInfo{
			Endpoint: s.p.addr, Socket: s.p.sock, Priority: int(s.priority), Latency: int(s.p.latency),
			Learned: s.learned, Alive: s.p.alive(now), Chosen: s.p == best,
		}
		if s.p.latency == unknownLatency {
			i.Latency = -1
		}
		out = append(out, i)
	}
	return out
}

// Route returns the endpoint to which packets to a peer go now, and when the last packet came from there, in ms since 1970 (0: never).
func (c *Client) Route(a vl1.Address, now int64) (at netip.AddrPort, heard int64) {
	if r := c.peer(a); r != nil {
		if p := r.best(now, false); p != nil {
			return p.addr, p.lastIn
		}
	}
	return at, 0
}

// Heard returns when the last datagram came from an endpoint to any socket, in ms since 1970 (0: never).
func (c *Client) Heard(from netip.AddrPort) (last int64) {
	for _, p := range c.paths {
		if p.addr == from {
			last = max(last, p.lastIn)
		}
	}
	return last
}

// Upstream returns the root that gets WHOIS, GATHER and relayed packets.
func (c *Client) Upstream(now int64) vl1.Address {
	if r := c.upstream(now); r != nil {
		return r.id.Address
	}
	return 0
}
