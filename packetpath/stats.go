package packetpath

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/predict"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Stats is the state of the packet path at one moment.
type Stats struct {
	Counters       [stats.NumCounters]uint64 // indexed by Counter, described by CounterDefs
	Sessions       int                       // peers with a session here, also those of which this member is the standby
	KnownWaiting   int                       // packets of known peers that wait for a key agreement
	UnknownWaiting int                       // HELLOs of unknown identities that wait for validation
	Sockets        []SocketStats
	Groups         GroupStats
	Refused        int // peers that may not use this root and sent something
}

// SocketStats are the counters of the kernel for one socket.
type SocketStats struct {
	Addr netip.AddrPort
	udp.Stats
}

// Stats adds up the counters of all workers. Any goroutine may call it.
func (r *Root) Stats() Stats {
	s := Stats{
		Sessions:     r.standbys.PeersHere(),
		KnownWaiting: len(r.known.jobs), UnknownWaiting: len(r.unknown.jobs),
		Groups: r.groups.Subscriptions.Stats(), Refused: int(r.access.count.Load()),
	}
	for _, l := range r.shared.Listeners {
		for _, c := range l.Conns {
			s.Sockets = append(s.Sockets, SocketStats{l.Addr, c.Stats()})
		}
	}
	if r.shared.Lane != nil {
		s.addLane(r.shared.Lane)
	}
	for k := range s.Counters {
		s.Counters[k] += r.shared.Total(Counter(k))
	}
	return s
}

// PeerInfo is what this member measured or received itself from a peer.
type PeerInfo struct {
	Identity        vl1.Identity
	Protocol        uint8
	Major, Minor    uint8
	Revision        uint16
	PlanetTimestamp uint64 // ms; 0: unknown
	LastHeard       time.Time
	Paths           []PathInfo
	Reachable       bool // relays reach it on a confirmed path
}

// PathInfo is one path of a peer.
type PathInfo struct {
	Endpoint  netip.AddrPort
	Local     netip.AddrPort // the end at this member; the address is unspecified if the socket has only one
	LastHeard time.Time
	// HeardTick rises with each millisecond in which a packet came. Compare this between calls: LastHeard follows the cluster's date.
	HeardTick int64
	RTT       time.Duration // of the last answered ECHO; 0: unknown
	Confirmed bool
	Preferred bool // relays use it
	TCP       bool // it is a TCP connection, because UDP is blocked
}

// date converts a time of [core.Shared.Clock], which keeps the error that the machine's clock had at the start.
func (r *Root) date(ms int64) time.Time {
	return r.shared.View.Clock().Now().Add(time.Duration(ms-r.shared.Clock()) * time.Millisecond)
}

// Peer returns what this member knows about a peer, or false if there is no session.
func (r *Root) Peer(a vl1.Address) (PeerInfo, bool) {
	s := r.shared.Sessions.Get(a)
	if s == nil {
		return PeerInfo{}, false
	}
	p := PeerInfo{Identity: s.ID, PlanetTimestamp: s.Planet.Load(), LastHeard: r.date(s.Heard.Load())}
	p.Protocol, p.Major, p.Minor, p.Revision = session.UnpackVersion(s.Version.Load())
	best := s.Route(r.shared.Clock())
	p.Reachable = best != nil
	for _, at := range s.AllPaths(nil) {
		local := core.UnpackEndpoint(at.Local)
		if !at.TCP {
			local = r.here(at.Origin)
		}
		p.Paths = append(p.Paths, PathInfo{
			Endpoint: at.Addr, Local: local, TCP: at.TCP,
			LastHeard: r.date(at.Heard.Load()), RTT: time.Duration(at.RTT.Load()) * time.Millisecond,
			HeardTick: at.Heard.Load(), Confirmed: at.Confirmed.Load(), Preferred: at == best,
		})
	}
	return p, true
}

// Traffic returns the number of sessions, and of packets received so far.
func (r *Root) Traffic() (sessions int, received uint64) {
	return r.shared.Sessions.Len(), r.shared.Total(Received)
}

// Heard returns the timestamp of the planet that a peer has, 0 if unknown, and the endpoints that it sends from.
func (r *Root) Heard(peer vl1.Address) (planet uint64, from []netip.AddrPort) {
	p, ok := r.Peer(peer)
	if !ok {
		return 0, nil
	}
	for _, at := range p.Paths {
		from = append(from, at.Endpoint)
	}
	return p.PlanetTimestamp, from
}

// Census counts sessions.
type Census struct {
	Confirmed int // peers that relays reach
	OnPlanet  int // peers that have the given planet
}

// Census counts all sessions. It takes a few milliseconds per hundred thousand.
func (r *Root) Census(planet uint64) (c Census) {
	now := r.shared.Clock()
	for i := range session.Shards {
		r.shared.Sessions.Each(i, func(s *session.Session) {
			if s.Route(now) != nil {
				c.Confirmed++
			}
			if planet != 0 && s.Planet.Load() == planet {
				c.OnPlanet++
			}
		})
	}
	return c
}

// rateWindow is the time over which the rates in the status are averaged.
const rateWindow = 10 * time.Second

// Rates keeps the latest averages for the status. Any goroutine may use it.
type Rates struct {
	latest atomic.Pointer[admin.Rates]
}

// Latest returns the latest averages; nil: there are none yet.
func (r *Rates) Latest() *admin.Rates { return r.latest.Load() }

// Run samples until ctx ends, twice per window, so that the first values appear early. applied returns the index of the last log entry that
// this member has applied.
func (r *Rates) Run(ctx context.Context, root *Root, applied func() uint64) {
	tick := time.NewTicker(rateWindow / 2)
	defer tick.Stop()
	type sample struct {
		at    time.Time
		s     Stats
		index uint64
	}
	samples := []sample{{time.Now(), root.Stats(), applied()}}
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-tick.C:
			samples = append(samples, sample{at, root.Stats(), applied()})
			first, last := samples[0], samples[len(samples)-1]
			d := last.at.Sub(first.at)
			now := ratesBetween(&first.s, &last.s, d)
			now.LogEntries = float64(last.index-first.index) / d.Seconds()
			r.latest.Store(now)
			if len(samples) > 2 {
				samples = samples[1:]
			}
		}
	}
}

func ratesBetween(a, b *Stats, d time.Duration) *admin.Rates {
	per := func(counters ...Counter) (rate float64) {
		for _, c := range counters {
			rate += float64(b.Counters[c]-a.Counters[c]) / d.Seconds()
		}
		return rate
	}
	return &admin.Rates{
		Window:          d.Seconds(),
		PacketsReceived: per(Received), PacketsSent: per(Sent),
		BytesReceived: per(ReceivedBytes), BytesSent: per(SentBytes),
		Hellos: per(HelloReceived), Whois: per(WhoisReceived),
		Relayed: per(Relayed), Introductions: per(Introductions),
		Dropped: per(drops[:]...),
	}
}

// Dropped returns the number of packets that clients might have expected to be answered or relayed. Copies do not count: a
// healthy client sends the same HELLO from each of its sockets.
func (s *Stats) Dropped() (n uint64) {
	for _, c := range drops {
		n += s.Counters[c]
	}
	return n
}

var drops = [...]Counter{
	Junk, RelayNoRoute, RelayHopLimit, RelayLimited,
	FragmentsDropped, HelloLimited, HelloOld, BadMAC, BadPacket,
	UnknownPeer, SuiteRefused, UnconfirmedWithheld,
	NewcomersLimited, NewcomersDropped, NewcomersInvalid, KnownDropped,
	SessionsFull, WhoisLimited, EchoLimited, GatherLimited,
}

// NAT returns what this member has found out about the IPv4 NAT of a peer, or nil.
func (r *Root) NAT(peer vl1.Address) *admin.NAT {
	return predict.Describe(r.shared.Sessions.Get(peer), r.shared.Clock())
}

// LimitHits returns the limits of the packet path that have refused something in the last minute.
func (r *Root) LimitHits() []LimitHit { return r.shared.LimitHits.Recent(r.shared.Clock()) }

// SlowToFailOver returns how many devices of this member would need minutes to fail over, and how many it serves. Both are 0 unless that
// has concerned many devices for some time.
func (r *Root) SlowToFailOver() (slow, all int) { return r.standbys.SlowToFailOver() }

// Subscriptions returns those of a network that this member keeps. It keeps none for ARP of an address that the network has assigned to
// the device. Any goroutine may call it.
func (r *Root) Subscriptions(network uint64, isWanted func(*Subscription) bool) []Subscription {
	return r.groups.List(network, isWanted)
}
