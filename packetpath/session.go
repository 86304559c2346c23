package packetpath

import (
	"iter"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/fsm/table/prefetch"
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

const (
	sessionShards   = 256 // a power of two; an insertion rebuilds one shard at most
	sessionMinSlots = 16
)

// sessionTable finds the session of a peer by its address.
//
// Readers take no lock and write nothing: they load the slot array of a shard, and two words of each slot. Writers hold the mutex of the
// shard. A slot keeps its address as long as the array exists. So a concurrent reader finds every session that was there when it started,
// and reads no other sessions. A full array is replaced as a whole; readers of the old array see an earlier state.
type sessionTable struct {
	shards [sessionShards]sessionShard
	count  atomic.Int64
	max    int64

	// forOthers is about how many sessions exist only because of other members. They have a limit of their own, of the same size. So
	// neither do they keep a device out, nor do the devices of a member that is nearly full keep it from being a standby.
	forOthers atomic.Int64
}

type sessionShard struct {
	slots atomic.Pointer[[]sessionSlot]
	mu    sync.Mutex // guards used and all stores to slots
	used  int        // slots with an address
	_     [40]byte
}

// A sessionSlot keeps its address after its session was removed; session is nil then.
type sessionSlot struct {
	address atomic.Uint64 // 0: free; a probe ends here
	session atomic.Pointer[session]
}

// fill stores the session first, because readers find it by the address.
func (sl *sessionSlot) fill(s *session) {
	sl.session.Store(s)
	sl.address.Store(uint64(s.id.Address))
}

func newSessionTable(maxSessions int) *sessionTable {
	t := &sessionTable{max: int64(maxSessions)}
	for i := range t.shards {
		s := make([]sessionSlot, sessionMinSlots)
		t.shards[i].slots.Store(&s)
	}
	return t
}

// hashAddress spreads addresses. They are digests already, but an attacker can choose among many.
func hashAddress(a vl1.Address) uint64 {
	x := uint64(a) * 0x9e3779b97f4a7c15
	return x ^ x>>29
}

// home returns the first slot of a probe for a.
func (t *sessionTable) home(a vl1.Address) *sessionSlot {
	h := hashAddress(a)
	slots := *t.shards[h%sessionShards].slots.Load()
	return &slots[h/sessionShards&uint64(len(slots)-1)]
}

// get returns the session of a, or nil.
func (t *sessionTable) get(a vl1.Address) *session {
	h := hashAddress(a)
	slots := *t.shards[h%sessionShards].slots.Load()
	if sl, found := probe(slots, h, a); found {
		return sl.session.Load()
	}
	return nil
}

// probe returns the slot of a, whose hash is h, or else the free slot where it belongs.
func probe(slots []sessionSlot, h uint64, a vl1.Address) (sl *sessionSlot, found bool) {
	mask := uint64(len(slots) - 1)
	for i := h / sessionShards & mask; ; i = (i + 1) & mask {
		sl = &slots[i]
		switch sl.address.Load() {
		case 0:
			return sl, false
		case uint64(a):
			return sl, true
		}
	}
}

// insert adds s, or returns the present session of the address. It returns nil if the table is full.
func (t *sessionTable) insert(s *session) *session { return t.insertUpTo(s, t.limit()) }

func (t *sessionTable) limit() int64 { return t.max + min(t.max, t.forOthers.Load()) }

func (t *sessionTable) hasRoomForOthers() bool { return t.forOthers.Load() < t.max }

// insertForOther adds the session of a peer of another member, or returns the present session of the address. It returns nil if the
// table is full.
func (t *sessionTable) insertForOther(s *session) *session {
	present := t.insertUpTo(s, 2*t.max)
	if present == s {
		t.forOthers.Add(1)
	}
	return present
}

// insertUpTo is insert with another limit.
func (t *sessionTable) insertUpTo(s *session, limit int64) *session {
	h := hashAddress(s.id.Address)
	sh := &t.shards[h%sessionShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if old := t.get(s.id.Address); old != nil {
		return old
	}
	if t.count.Load() >= limit {
		return nil
	}
	slots := *sh.slots.Load()
	sl, found := probe(slots, h, s.id.Address)
	if !found {
		if 4*(sh.used+1) > 3*len(slots) {
			sl, _ = probe(sh.rebuild(slots), h, s.id.Address)
		}
		sh.used++
	}
	sl.fill(s)
	t.count.Add(1)
	return s
}

// rebuild replaces the array by one without removed sessions. The new array is at most three eighths full.
func (sh *sessionShard) rebuild(old []sessionSlot) []sessionSlot {
	live := 0
	for i := range old {
		if old[i].session.Load() != nil {
			live++
		}
	}
	size := len(old)
	if 8*(live+1) > 3*size {
		size *= 2
	}
	slots := make([]sessionSlot, size)
	for i := range old {
		if s := old[i].session.Load(); s != nil {
			sl, _ := probe(slots, hashAddress(s.id.Address), s.id.Address)
			sl.fill(s)
		}
	}
	sh.used = live
	sh.slots.Store(&slots)
	return slots
}

// remove removes s if it is still the session of its address, and reports whether it was.
func (t *sessionTable) remove(s *session) bool {
	h := hashAddress(s.id.Address)
	sh := &t.shards[h%sessionShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sl, _ := probe(*sh.slots.Load(), h, s.id.Address)
	if !sl.session.CompareAndSwap(s, nil) {
		return false
	}
	t.count.Add(-1)
	return true
}

// each calls f for the sessions of one shard. It may miss sessions that are inserted at the same time.
func (t *sessionTable) each(shard int, f func(*session)) {
	slots := *t.shards[shard].slots.Load()
	var lines prefetch.Lines
	var space [batchSize]*session
	for len(slots) > 0 {
		batch := space[:0]
		for ; len(slots) > 0 && len(batch) < batchSize; slots = slots[1:] {
			if s := slots[0].session.Load(); s != nil {
				batch = append(batch, s)
			}
		}
		prefetchVisits(batch, &lines)
		for _, s := range batch {
			f(s)
		}
	}
}

// from yields all sessions, beginning at a place that a random number selects.
func (t *sessionTable) from(random uint64) iter.Seq[*session] {
	return func(yield func(*session) bool) {
		for i := range uint64(sessionShards) {
			slots := *t.shards[(random+i)%sessionShards].slots.Load()
			for j := range uint64(len(slots)) {
				s := slots[(random/sessionShards+j)%uint64(len(slots))].session.Load()
				if s != nil && !yield(s) {
					return
				}
			}
		}
	}
}

func (t *sessionTable) len() int { return int(t.count.Load()) }
