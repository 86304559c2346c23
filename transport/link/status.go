package link

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/problem"
)

// counterSet holds the counters of one goroutine. Any goroutine may read them.
type counterSet struct {
	_ [64]byte         // keeps the counters on their own cache lines
	_ [0]atomic.Uint64 // aligns the counters on 32-bit systems
	Counters
	_ [64]byte
}

func add(counter *uint64, n int) { atomic.AddUint64(counter, uint64(n)) }

// register adds a set of counters to the statistics.
func (l *Link) register(t *counterSet) {
	l.countersMu.Lock()
	defer l.countersMu.Unlock()
	l.counterSets = append(l.counterSets, t)
}

// Stats is the state of a link at one moment.
type Stats struct {
	Members []MemberStats // by ID
	Counters
}

// Counters start at New.
type Counters struct {
	Sent   uint64 // datagrams that the system accepted
	Unsent uint64 // datagrams that it rejected

	Relayed    uint64 // packets queued by Send
	Split      uint64 // those of them that were sent in pieces
	ByTCP      uint64 // those of them that were queued for TCP
	TCPDropped uint64 // packets and notifications dropped because the queue for TCP was full

	UnknownMember uint64 // not sent: no member has this ID
	NoKey         uint64 // not sent: no keys
	NoRoute       uint64 // not sent: no endpoint that we can reach
	TooLong       uint64 // not sent: over MaxPayload or MaxBody

	Received uint64 // datagrams that were accepted
	Inbound  uint64 // packets handed over
	Notified uint64 // notifications received

	Short      uint64 // dropped: shorter than any datagram of the link
	Version    uint64 // dropped: another version of the format
	UnknownKey uint64 // dropped: no session has this index
	Expired    uint64 // dropped: the session was replaced, or is too old
	Forged     uint64 // dropped: not authentic
	Replayed   uint64 // dropped: received before, or older than the replay window
	Malformed  uint64 // dropped: authentic, but not understood
	Incomplete uint64 // packets of which a piece did not arrive in time

	Agreed          uint64 // sessions
	FailedExchanges uint64
	RefusedOffers   uint64
}

// MemberStats is the state of the link to another member.
type MemberStats struct {
	ID uint16

	TCP        bool   // relays to it take TCP, because UDP does not work
	PacketSize int    // bytes of the largest IP packet that arrives there by UDP; 0: not known
	RTT        RTT    // by UDP or TCP, whichever relays use; Loss is always that of UDP, and Min is of both
	Problem    string // what is wrong with UDP, and how to fix it; "" if nothing is

	Ready      bool           // there are keys
	Alive      bool           // something was received within three and a half probe intervals
	Route      netip.AddrPort // UDP endpoint in use; invalid if there is none
	Paths      []PathStats
	Streams    int           // TCP connections
	Generation uint32        // of the keys in use
	KeyAge     time.Duration // of the keys in use
	Sessions   int           // in use, being agreed, or just replaced
	Failures   int           // failed key exchanges in a row
}

// PathStats is the state of one endpoint.
type PathStats struct {
	Endpoint   netip.AddrPort
	Alive      bool // datagrams arrive there
	PacketSize int  // bytes of the largest IP packet that arrives; 0: not known
	RTT
}

// RTT returns the round trip to a member: by UDP, or by TCP while UDP does not work. It returns false while there is no
// measurement.
func (l *Link) RTT(member uint16) (RTT, bool) {
	m := l.members.Load().get(member)
	if m == nil {
		return RTT{}, false
	}
	rtt := m.rtt()
	return rtt, rtt.Smoothed > 0
}

func (m *member) rtt() (rtt RTT) {
	if at := m.route.Load(); at != nil {
		rtt = at.rtt()
	}
	if s := m.stream.Load(); s != nil && (rtt.Smoothed == 0 || m.detour.Load() != nil) {
		if trip := s.trip.rtt(); trip.Smoothed > 0 {
			rtt = whileOnTCP(rtt, trip)
		}
	}
	return rtt
}

// whileOnTCP combines the measurements of both protocols while relays use TCP. On a lossy line, every round trip by TCP may include a
// retransmission. The datagrams that still arrive show the distance, which Raft's timeouts and the choice of the leader follow.
func whileOnTCP(udp, tcp RTT) RTT {
	tcp.Loss, tcp.Probes = udp.Loss, udp.Probes
	if udp.Min > 0 && udp.Loss < 1 {
		tcp.Min = min(tcp.Min, udp.Min)
	}
	return tcp
}

// Silence returns how long nothing has come from a member, neither by UDP nor by TCP. Time in which nothing was expected of the member does
// not count. It returns false if it is not a member or nothing ever came.
func (l *Link) Silence(member uint16) (time.Duration, bool) {
	m := l.members.Load().get(member)
	if m == nil {
		return 0, false
	}
	return time.Duration(m.silence(l.now())), m.heard.Load() > 0
}

// ListProblems returns a problem for each member to or from which UDP is blocked: what is wrong, and how to fix it.
func (l *Link) ListProblems() (all []problem.Problem) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.members.Load().all {
		all = append(all, problem.LinkBlocked.If(m.String(), m.problem())...)
	}
	return all
}

// Stats returns the state of the link.
func (l *Link) Stats() Stats {
	var s Stats
	l.countersMu.Lock()
	for _, t := range append(slices.Clip(l.counterSets), &l.counters) {
		count.Sum(&s.Counters, &t.Counters)
	}
	l.countersMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for _, m := range l.members.Load().all {
		s.Members = append(s.Members, m.stats(now))
	}
	return s
}

// stats returns the state of one member. The link is locked.
func (m *member) stats(now int64) MemberStats {
	s := MemberStats{
		ID: m.id, TCP: m.detour.Load() != nil, RTT: m.rtt(), Problem: m.problem(),
		Streams: len(m.streams), Sessions: len(m.sessions), Failures: m.failures,
	}
	if k := m.sending.Load(); k != nil {
		s.Ready, s.Generation, s.KeyAge = true, k.generation, time.Duration(now-k.created)
	}
	s.Alive = m.heard.Load() > 0 && time.Duration(m.silence(now)) < m.link.deadAfter()
	at := m.route.Load()
	if at != nil {
		s.Route = at.addr
	}
	for _, p := range *m.paths.Load() {
		is, _ := p.assess(now, m.link.o.ProbeInterval)
		path := PathStats{Endpoint: p.addr, Alive: is > broken, RTT: p.rtt()}
		if is == good {
			path.PacketSize = int(p.room.Load()) + headersOf(p.addr.Addr().Is4())
		}
		if p == at {
			s.PacketSize = path.PacketSize
		}
		s.Paths = append(s.Paths, path)
	}
	return s
}
