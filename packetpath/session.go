package packetpath

import (
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// Timers of paths, in milliseconds.
const (
	pathExpiry     = 500_000 // silence after which relays stop using a path: a little more than two keep-alives of 225 s
	pathStale      = 20_000  // silence after which relays move to another confirmed path with a recent packet
	challengeEvery = 2_000   // between two challenges of one path
	maxPaths       = 12      // per peer: three sockets, two families, two addresses of this member
	maxMissed      = 4       // unanswered ECHOs after which a path gets no more
)

// origin is where a datagram came from, and how to answer.
type origin struct {
	addr  netip.AddrPort // the sender
	local netip.Addr     // address of this member that it was sent to; invalid if the socket has only one
	port  int32          // index of the listen address
	tcp   bool           // through a TCP connection
}

// path is one way to reach a peer. The origin never changes. Any worker may read and write the atomics; each is independent of the others.
// The session's mutex guards the rest.
type path struct {
	origin
	heard     atomic.Int64  // ms, last authentic direct packet
	missed    atomic.Int32  // ECHOs unanswered in a row; beside heard, because relays read both
	doubts    atomic.Int32  // ECHOs left unanswered while another member claimed the peer
	proved    atomic.Int64  // ms, when the last answered ECHO was sent
	answered  atomic.Int64  // ms, last OK(HELLO)
	echoed    atomic.Int64  // ms, last ECHO
	echoID    atomic.Uint64 // packet ID of that ECHO as sent; 0: answered
	earlier   atomic.Int64  // the same for the ECHO before, if it was not answered first (see repeatChallenge)
	earlierID atomic.Uint64
	kept      stamp         // last packet of a kind that clients send only on paths that they keep (see keeps)
	acked     atomic.Uint32 // low bits of the ms of the last answer to a keepalive
	rtt       atomic.Int32  // ms, of the last answered ECHO; 0: unknown
	credit    atomic.Int32  // bytes that it may get while it is not confirmed (budget.go)
	confirmed atomic.Bool   // the peer answered an ECHO here
	sentTo    atomic.Uint32 // port of this member in its last HELLO; 0: unknown

	hello *pendingHello // guarded by session.mu; nil: none
}

// pendingHello is a HELLO on an unconfirmed path, which was answered without the newer worlds that its sender needs. They follow when the
// path is confirmed.
type pendingHello struct {
	id     uint64 // packet ID
	at     int64  // ms, of this member
	worlds []byte
}

// session is the state of one peer at this member. It exists only if the identity is valid, and a packet had a MAC with the agreed key.
// Identities from a root that was taken over are an exception: they are validated later (see markAssumed).
//
// id and key never change. best, v4 and v6 are the paths that relays and introductions use. They are read without a lock, and written under
// mu. Any worker may also switch best between v4 and v6 without it.
type session struct {
	// These fields are what a relay needs. They fill the first cache line up to the address, and two lines of the first path. A test
	// checks that.
	best, v4, v6 atomic.Pointer[path]
	relay        Bucket        // bytes relayed to the peer
	heard        atomic.Int64  // ms, last authentic packet, direct or relayed
	version      atomic.Uint64 // protocol<<32 | major<<24 | minor<<16 | revision
	id           vl1.Identity
	first        path // the first element of paths, and the only one of most clients; here a relay finds it without another load

	// main is the path that the client prefers, by family: the one that it was redirected on, or last sent a request on; nil: unknown.
	// Relays and redirects use it before the paths of other sockets.
	main [2]atomic.Pointer[path]
	key  vl1.Key

	marks    marks
	reach    reset.Record
	observed stamp // last report to the proposer
	worlds   stamp // last time that a world was sent

	clockSampled stamp         // last time that clockOffset was stored
	clockOffset  atomic.Uint64 // ms, its clock minus that of this member, modulo 2^64; valid with markSlowed (latency.go)

	request atomic.Uint64 // packet ID of its last request; 0: used for a planet, see updatePlanet
	nudged  stamp         // last time that it was made to send a request
	claimed stamp         // last claim, or the last time that this member took a settled client, which needs none, without a handoff

	hellos        Bucket
	whois         Bucket
	echoes        Bucket
	gathers       Bucket
	introductions Bucket                    // introductions because of packets of this peer
	awaited       [2]atomic.Int64           // ms, by family: until then this member takes the peer if it proves that it receives
	told          atomic.Uint32             // low bits of the ms of the last credentials of the root, see Root.GotCredentials
	readyStandby  atomic.Uint32             // the member that has confirmed that it is its standby, see incarnationID; 0: none
	spoke         atomic.Int64              // ms, of the last event that started the polling
	leaving       [2]leaving                // by family
	standby       atomic.Pointer[standby]   // nil: this member is not the standby of the peer
	partners      atomic.Pointer[partners]  // nil: none so far
	measuring     atomic.Pointer[measuring] // nil: no member has measured it here

	// The maintenance loop reads these in every visit.
	stood      stamp         // last message to its standby
	invited    stamp         // last time that it was asked to open its NAT again
	checked    stamp         // last check that the address still belongs to this identity
	considered stamp         // next decision whether another member should serve it
	planet     atomic.Uint64 // ms, timestamp of its planet; 0: unknown

	mu     sync.Mutex // guards the following fields
	paths  []*path
	few    [2]*path      // memory of paths while there are no more than two
	replay *replayWindow // nil until the first path; apart, because the session fills its size class
}

// marks are the flags of a session that few packets read. They share a word, because there may be millions of sessions.
type marks struct{ bits atomic.Uint32 }

type mark uint32

const (
	markAssumed      mark = 1 << iota // the identity was taken over from another root, and is not validated yet: see Root.Reconnect
	markHurried                       // its NAT had closed between two keep-alives, when it was last invited
	markSlowed                        // it was told a long round trip, while this member was withdrawn
	markCorrected                     // it has been told the true one since
	markWatched                       // a check waits for its next keepalive
	markMeasured4                     // the handoff manager is measuring it in IPv4
	markMeasured6                     // the same in IPv6
	markProbed                        // this member probes it for another one
	markUnrecorded                    // the log did not have it at the last check
	markSentTwice                     // the redirect of its last handoff was repeated
	markWaits                         // the handoff manager polls it
	markIsProbe                       // it is not a client: see probeProtocol
	markLostPartners                  // it may have partners that were known only to a process that has ended
	markKeepsStandby                  // the controller probes it, as it does a gateway, and needs its standby for that
)

func (m *marks) has(which mark) bool { return m.bits.Load()&uint32(which) != 0 }

// setNew sets a mark, and reports whether it was not set before.
func (m *marks) setNew(which mark) bool {
	return !m.has(which) && m.bits.Or(uint32(which))&uint32(which) == 0
}

func (m *marks) set(which mark, on bool) {
	switch {
	case m.has(which) == on:
	case on:
		m.bits.Or(uint32(which))
	default:
		m.bits.And(^uint32(which))
	}
}

// stamp is a time with a precision of a second. A session has many.
type stamp struct{ s atomic.Uint32 } // since 1970

const stampPrecision = 1_000 // ms

func (t *stamp) set(now int64) { t.s.Store(uint32(now / 1000)) }

func (t *stamp) ms() int64 { return int64(t.s.Load()) * 1000 }

// since returns the ms since then.
func (t *stamp) since(now int64) int64 { return now - t.ms() }

// family returns the index of an address family in the arrays of a session.
func family(a netip.Addr) int { return index(!a.Is4()) }

func index(v6 bool) int {
	if v6 {
		return 1
	}
	return 0
}

func (s *session) family(v6 bool) *atomic.Pointer[path] {
	if v6 {
		return &s.v6
	}
	return &s.v4
}

func (s *session) bestFor(a netip.Addr) *atomic.Pointer[path] { return s.family(!a.Is4()) }

// shown reports whether the peer got credentials of the root a moment ago.
func (s *session) shown(now int64) bool { return uint32(now)-s.told.Load() < showEvery }

func (s *session) isProbe() bool { return s.marks.has(markIsProbe) }

func (s *session) protocol() byte { return byte(s.version.Load() >> 32) }

func packVersion(protocol, major, minor byte, revision uint16) uint64 {
	return uint64(protocol)<<32 | uint64(major)<<24 | uint64(minor)<<16 | uint64(revision)
}

func unpackVersion(v uint64) (protocol, major, minor byte, revision uint16) {
	return byte(v >> 32), byte(v >> 24), byte(v >> 16), uint16(v)
}

// takeVersion gives a new session the version that the log has for its peer. The next HELLO, which names it, may be minutes away.
func (s *session) takeVersion(rec *table.Record) {
	if rec.Protocol != 0 {
		s.version.Store(packVersion(rec.Protocol, rec.Major, rec.Minor, rec.Revision))
	}
}

// heardFrom records an authentic direct packet (hops 0). It returns the path of the packet, which may be new and unconfirmed, or nil if the
// packet is a replay.
func (s *session) heardFrom(from origin, id uint64, now int64) (p *path, evicted bool) {
	s.heard.Store(now)
	p = s.bestFor(from.addr.Addr()).Load()
	if p == nil || p.origin != from {
		p, evicted = s.learn(from, id, now)
		if p == nil {
			return nil, evicted
		}
	}
	p.heard.Store(now)
	if p.missed.Load() != 0 {
		p.missed.Store(0)
	}
	s.prefer(p, now)
	return p, evicted
}

// prefer makes relays use p if their present path is silent.
func (s *session) prefer(p *path, now int64) {
	if b := s.best.Load(); b != p && p.confirmed.Load() && (b == nil || now-b.heard.Load() > pathStale || b.unanswered()) {
		s.bestFor(p.addr.Addr()).Store(p)
		s.best.Store(p)
	}
}

// learn returns the path of a packet, and adds it if it is new. A replay adds none.
func (s *session) learn(from origin, id uint64, now int64) (p *path, evicted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replay == nil {
		s.replay = &replayWindow{}
	}
	if !from.tcp && s.replay.Seen(id) { // while UDP fails, a client sends the same packet on both
		return nil, false
	}
	return s.pathOrNew(from, now)
}

// pathOrNew returns the path with an origin, and adds it if it is new. It is called with mu held.
func (s *session) pathOrNew(from origin, now int64) (p *path, evicted bool) {
	for _, p := range s.paths {
		if p.origin == from {
			return p, false
		}
	}
	if len(s.paths) < maxPaths {
		return s.add(from), false
	}
	p = s.newPath(from)
	s.paths[s.worst(now)] = p
	return p, true
}

// add adds a path. It is called with mu held.
func (s *session) add(from origin) *path {
	if s.paths == nil {
		s.paths = s.few[:0]
	}
	p := s.newPath(from)
	s.paths = append(s.paths, p)
	return p
}

func (s *session) newPath(from origin) *path {
	p := &s.first
	if p.addr.IsValid() { // already used; other goroutines may still have a pointer to it
		p = &path{}
	}
	p.origin = from
	return p
}

// worst returns the index of the path to replace: unconfirmed paths first, then the one that was silent for longest. Paths that relays use
// are never replaced. It is called with mu held.
func (s *session) worst(now int64) int {
	worst, score := 0, int64(-1)
	for i, p := range s.paths {
		if p == s.v4.Load() || p == s.v6.Load() {
			continue
		}
		silent := now - p.heard.Load()
		if !p.confirmed.Load() {
			silent += 1 << 40
		}
		if silent > score {
			worst, score = i, silent
		}
	}
	return worst
}

// confirm handles the answer to the ECHO with an ID. It returns the round trip in ms, or 0 if there was no such ECHO, and whether the path
// was unconfirmed before. Relays use a newly confirmed path from now on, because the peer is certainly there.
func (s *session) confirm(from origin, echoID uint64, now int64) (rtt int64, fresh bool) {
	p := s.pathFrom(from)
	if p == nil {
		return 0, false
	}
	sent := p.echoed.Load()
	if echoID == 0 || !p.echoID.CompareAndSwap(echoID, 0) {
		if sent = p.earlier.Load(); echoID == 0 || !p.earlierID.CompareAndSwap(echoID, 0) {
			return 0, false
		}
	}
	p.missed.Store(0)
	p.proved.Store(sent)
	p.doubts.Store(0)
	rtt = max(1, now-sent)
	p.rtt.Store(int32(rtt))
	if p.confirmed.Load() {
		return rtt, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.confirmed.Swap(true) {
		return rtt, false
	}
	if p.tcp {
		s.onlyTCP()
	}
	if m := s.main[family(p.addr.Addr())].Load(); m != nil && m != p && m.confirmed.Load() && now-m.heard.Load() < pathStale {
		return rtt, true
	}
	s.bestFor(p.addr.Addr()).Store(p)
	s.best.Store(p)
	return rtt, true
}

// pathFrom returns the path with an origin, or nil. It takes no lock for a path that relays use.
func (s *session) pathFrom(from origin) *path {
	if p := s.bestFor(from.addr.Addr()).Load(); p != nil && p.origin == from {
		return p
	}
	return s.find(from)
}

func (s *session) find(from origin) *path {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.origin == from {
			return p
		}
	}
	return nil
}

func (s *session) hasPaths() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.paths) > 0
}

// isForOther reports whether the session exists only because of another member.
func (s *session) isForOther() bool {
	return s.best.Load() == nil && (s.standby.Load() != nil || s.marks.has(markProbed))
}

// route returns the path for relays to the peer, or nil.
func (s *session) route(now int64) *path { return live(&s.best, now) }

// answered reports whether the peer answered on a path after the log last saw it (seen, in ms since 1970), and still answers. A client that
// sends to all members also answers all of them. For such a client an answer counts only briefly; after that the log decides.
func (s *session) answered(at *path, seen, now int64) bool {
	proved := at.proved.Load()
	return proved > seen && (at.echoID.Load() == 0 || now-at.echoed.Load() < proveFor) && (s.settled() || now-proved < stillHeard)
}

// live returns the path, or nil if the peer has been silent on it for too long.
func live(at *atomic.Pointer[path], now int64) *path {
	p := at.Load()
	if p == nil || now-p.heard.Load() > pathExpiry {
		return nil
	}
	return p
}

// expire removes silent paths, and moves relays off a path that stopped answering. It returns the number of removed paths.
func (s *session) expire(now int64) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	keep := s.paths[:0]
	for _, p := range s.paths {
		limit := int64(pathExpiry)
		if !p.confirmed.Load() {
			limit = 60_000
		}
		if now-p.heard.Load() <= limit {
			keep = append(keep, p)
		}
	}
	gone := len(s.paths) - len(keep)
	clear(s.paths[len(keep):])
	s.paths = keep
	if gone > 0 || s.best.Load() == nil || s.best.Load().missed.Load() >= maxMissed {
		s.choose()
	}
	return gone
}

// choose selects the path of each family, and the best of both: paths that answer first, then the latest packet. It is called with mu held.
func (s *session) choose() {
	var v4, v6 *path
	for _, p := range s.paths {
		if !p.confirmed.Load() {
			continue
		}
		if p.addr.Addr().Is4() {
			v4 = better(v4, p)
		} else {
			v6 = better(v6, p)
		}
	}
	s.v4.Store(v4)
	s.v6.Store(v6)
	s.best.Store(better(v4, v6))
}

func better(a, b *path) *path {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	am, bm := a.missed.Load() >= maxMissed, b.missed.Load() >= maxMissed
	if am != bm {
		if am {
			return b
		}
		return a
	}
	if b.heard.Load() > a.heard.Load() {
		return b
	}
	return a
}
