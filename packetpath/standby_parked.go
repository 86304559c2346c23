package packetpath

import (
	"math"
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/vl1"
)

// For almost all of its life, a standby only sends an ECHO and gets the answer. That needs a fifth of the memory of a session, and no
// visit. So a standby that reaches its peer is parked: a small entry replaces its session. Anything else that happens turns the entry into
// a session again, so all decisions stay in standby.go.
const (
	parkAfter = 30_000 // ms in which nothing has needed the session
	// parkedPerSession sets the limit of parked standbys. A member in the middle of the others is the successor for several of them.
	parkedPerSession = 4
)

// parkedStandby is a standby without a session. Only the atomics change.
type parkedStandby struct {
	peer     vl1.Address
	keyStart [8]byte // of the public key, because the log may give the address to another identity
	key      vl1.Key
	at       origin
	partners *partners // nil: none

	echoID        atomic.Uint64 // 0: answered
	echoed, heard atomic.Uint32 // low bits of the ms

	suite           vl1.Suite
	hasLostPartners bool
}

// msSince returns the time since one of the times of a parked standby. The goroutine that stored it may have read the clock later.
func msSince(lowBits *atomic.Uint32, now int64) int64 {
	return int64(max(0, int32(uint32(now)-lowBits.Load())))
}

// parkedTable has the parked standbys of a member.
type parkedTable struct {
	addressTable[parkedStandby]
	max int64
}

func newParkedTable(maxSessions int) *parkedTable {
	t := &parkedTable{max: parkedPerSession * int64(maxSessions)}
	t.prepare()
	return t
}

// each calls f for the entries of one shard.
func (t *parkedTable) each(shard int, f func(*parkedStandby)) {
	var lines prefetch.Lines
	var space [batchSize]*parkedStandby
	var batch []*parkedStandby
	for slots := *t.shards[shard].slots.Load(); len(slots) > 0; {
		batch, slots = nextBatch(space[:0], slots)
		for _, p := range batch {
			if p != nil { // without this test, the compiler would add one that reads the entry
				lines.Add(unsafe.Pointer(&p.echoID))
			}
		}
		lines.Fetch()
		for _, p := range batch {
			f(p)
		}
	}
}

// mayPark reports whether a session does nothing but keep the path at open, and that path works.
func (w *worker) mayPark(s *session, sb *standby, at *path) bool {
	works := at.missed.Load() == 0 && at.echoID.Load() == 0 && sb.challenged.Load() == nil && !s.isHurried(w.now)
	isNeeded := w.now-sb.used.Load() < parkAfter || s.marks.has(markProbed) || s.away(at.addr.Addr(), w.now) || s.reach.Owed(w.now) != 0
	return works && !isNeeded && s.answersEcho() && !s.hasPaths() && w.staysParked(s.id.Address, at.origin)
}

// staysParked reports whether this member is the successor for a peer whose own member works.
func (w *worker) staysParked(peer vl1.Address, at origin) bool {
	member, isSuccessor := w.successorRole(peer, at)
	return isSuccessor && member != 0 && w.around.hears(member) && !w.refuses(peer)
}

// park replaces the session of a standby, if there is room.
func (w *worker) park(s *session, at *path) {
	p := &parkedStandby{
		peer: s.id.Address, keyStart: [8]byte(s.id.Key[:]), key: s.key, at: at.origin, partners: s.partners.Load(),
		suite: w.suiteFor(s), hasLostPartners: s.marks.has(markLostPartners),
	}
	p.echoed.Store(uint32(at.echoed.Load()))
	p.heard.Store(uint32(at.heard.Load()))
	if w.root.parked.add(p.peer, p, w.root.parked.max) == p {
		w.root.sessions.remove(s)
	}
}

// sessionOrParked returns the session of a peer, and makes it again if its standby is parked. It returns nil if there is neither.
func (r *Root) sessionOrParked(peer vl1.Address) *session {
	if s := r.sessions.get(peer); s != nil {
		return s
	}
	if p := r.parked.get(peer); p != nil {
		return r.unpark(p)
	}
	return r.sessions.get(peer) // another goroutine may just have unparked it
}

// unpark replaces a parked standby by a session, and returns that. It returns nil if the log no longer has the identity.
func (r *Root) unpark(p *parkedStandby) *session {
	s := r.restoreSession(p)
	if s != nil {
		s = r.sessions.insertForOther(s, math.MaxInt64)
	}
	r.parked.drop(p.peer, p)
	return s
}

// restoreSession returns a session with the state of a parked standby, or nil if the log no longer has the identity.
func (r *Root) restoreSession(p *parkedStandby) *session {
	var rec table.Record
	if !r.view.Peer(p.peer, &rec) || [8]byte(rec.Key[:]) != p.keyStart {
		return nil
	}
	now := r.clock()
	at := &path{origin: p.at}
	at.confirmed.Store(true)
	at.heard.Store(now - msSince(&p.heard, now))
	at.echoed.Store(now - msSince(&p.echoed, now))
	if id := p.echoID.Load(); id != 0 {
		at.echoID.Store(id)
		at.missed.Store(1)
	}
	sb := &standby{}
	sb.at.Store(at)
	sb.until.Store(now + standbyFor)
	sb.used.Store(now)

	s := &session{id: vl1.Identity{Address: p.peer, Key: rec.Key}, key: p.key}
	s.takeVersion(&rec)
	s.heard.Store(at.heard.Load())
	s.partners.Store(p.partners)
	s.marks.set(markLostPartners, p.hasLostPartners)
	s.standby.Store(sb)
	return s
}

// keepParkedOpen is the visit of a parked standby. It keeps the NAT of the peer open, and leaves all else to the visit of its session.
func (w *worker) keepParkedOpen(p *parkedStandby) {
	isCold := min(msSince(&p.heard, w.now), msSince(&p.echoed, w.now)) >= w.root.warmPause()
	// A member that is behind may have lost the answer itself, and must not get more work from that.
	hasMissedEcho := p.echoID.Load() != 0 && !w.isBehind()
	if hasMissedEcho || w.memberOfParked(p) == w.root.member || (isCold && !w.staysParked(p.peer, p.at)) {
		w.root.unpark(p)
		return
	}
	if !isCold {
		return
	}
	echo := w.packet(p.peer, vl1.VerbEcho)
	echo.SetHops(1)
	w.inc(KeepWarmSent)
	p.echoed.Store(uint32(w.now))
	p.echoID.Store(w.sealWith(p.at, &p.key, p.suite, echo))
}

// memberOfParked returns the member that has the peer of a parked standby in the log, 0: none.
func (w *worker) memberOfParked(p *parkedStandby) table.MemberID {
	return w.memberOf(p.peer, !p.at.addr.Addr().Is4())
}

// parkedPacket handles an encrypted packet of a peer whose standby is parked.
func (w *worker) parkedPacket(parked *parkedStandby, p vl1.Packet, from origin) {
	if vl1.Dearmor(p, &parked.key) != nil {
		w.inc(BadMAC)
		return
	}
	if p.Hops() == 0 && from == parked.at {
		if p.Verb() == vl1.VerbPushDirectPaths { // see standbyPacket
			return
		}
		if parked.takeAnswer(p) {
			parked.heard.Store(uint32(w.now))
			return
		}
	}
	if s := w.root.unpark(parked); s != nil {
		w.authentic(s, p, from)
	}
}

// takeAnswer reports whether a packet answers the last ECHO, and marks that as answered.
func (p *parkedStandby) takeAnswer(packet vl1.Packet) bool {
	if packet.Verb() != vl1.VerbOK || packet.Compressed() {
		return false
	}
	inRe, id, _, err := vl1.DecodeOK(packet)
	return err == nil && inRe == vl1.VerbEcho && id != 0 && p.echoID.CompareAndSwap(id, 0)
}

// peersHere returns how many peers have a session or a parked standby.
func (r *Root) peersHere() int { return r.sessions.len() + r.parked.len() }
