package standby

import (
	"math"
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// For almost all of its life, a standby only sends an ECHO and gets the answer. That needs a fifth of the memory of a session, and no
// visit. So a standby that reaches its peer is parked: a small entry replaces its session. Anything else that happens turns the entry into
// a session again, so all decisions stay in standby.go.
const (
	parkAfter = 30_000 // ms in which nothing has needed the session
	// ParkedPerSession sets the limit of parked standbys. A member in the middle of the others is the successor for several of them.
	ParkedPerSession = 4
)

// parkedStandby is a standby without a session. Only the atomics change.
type parkedStandby struct {
	peer     vl1.Address
	keyStart [8]byte // of the public key, because the log may give the address to another identity
	key      vl1.Key
	at       session.Origin
	partners *session.Partners // nil: none

	echoID        atomic.Uint64 // 0: answered
	echoed, heard atomic.Uint32 // low bits of the ms
	helloSecond   atomic.Uint32 // of the peer's regular HELLO

	suite               vl1.Suite
	doublings, closedAt uint8 // as in [session.Standby]
}

// msSince returns the time since one of the times of a parked standby. The goroutine that stored it may have read the clock later.
func msSince(lowBits *atomic.Uint32, now int64) int64 {
	return int64(max(0, int32(uint32(now)-lowBits.Load())))
}

// parkedTable has the parked standbys of a member.
type parkedTable struct {
	session.AddressTable[parkedStandby]
	max int64
}

func newParkedTable(maxSessions int) *parkedTable {
	t := &parkedTable{max: ParkedPerSession * int64(maxSessions)}
	t.Prepare()
	return t
}

// each calls f for the entries of one shard.
func (t *parkedTable) each(shard int, f func(*parkedStandby)) {
	var lines prefetch.Lines
	var space [session.VisitBatch]*parkedStandby
	var batch []*parkedStandby
	for slots := *t.Shards[shard].Slots.Load(); len(slots) > 0; {
		batch, slots = session.NextBatch(space[:0], slots)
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
func (w *Worker) mayPark(s *session.Session, sb *session.Standby, at *session.Path) bool {
	works := at.Missed.Load() == 0 && at.EchoID.Load() == 0 && sb.Challenged.Load() == nil && !s.IsHurried(w.Now)
	isNeeded := w.Now-sb.Used.Load() < parkAfter || s.Marks.Has(session.MarkProbed) || s.Away(at.Addr.Addr(), w.Now) || s.Recovery.IsAwaited()
	return works && !isNeeded && !w.willPauseLonger(sb, at) && s.AnswersEcho() && !s.HasPaths() && w.staysParked(s.ID.Address, at.Origin)
}

// staysParked reports whether this member is the successor for a peer whose own member works.
func (w *Worker) staysParked(peer vl1.Address, at session.Origin) bool {
	member, isSuccessor := w.successorRole(peer, at)
	return isSuccessor && member != 0 && w.Around.Hears(member) && !w.Refuses(peer)
}

// park replaces the session of a standby, if there is room.
func (w *Worker) park(s *session.Session, sb *session.Standby, at *session.Path) {
	p := &parkedStandby{
		peer: s.ID.Address, keyStart: [8]byte(s.ID.Key[:]), key: s.Key, at: at.Origin, partners: s.Partners.Load(),
		suite: w.SuiteFor(s), doublings: uint8(sb.Doublings.Load()), closedAt: uint8(sb.ClosedAt.Load()),
	}
	p.echoed.Store(uint32(at.Echoed.Load()))
	p.heard.Store(uint32(at.Heard.Load()))
	p.helloSecond.Store(uint32(s.Recovery.HelloMs() / timing.Second))
	if w.parked.Add(p.peer, p, w.parked.max) == p {
		w.Sessions.Remove(s)
	}
}

// SessionOrParked returns the session of a peer, and makes it again if its standby is parked. It returns nil if there is neither.
func (r *Standbys) SessionOrParked(peer vl1.Address) *session.Session {
	if s := r.shared.Sessions.Get(peer); s != nil {
		return s
	}
	if p := r.parked.Get(peer); p != nil {
		return r.unpark(p)
	}
	return r.shared.Sessions.Get(peer) // another goroutine may just have unparked it
}

// unpark replaces a parked standby by a session, and returns that. It returns nil if the log no longer has the identity.
func (r *Standbys) unpark(p *parkedStandby) *session.Session {
	s := r.restoreSession(p)
	if s != nil {
		s = r.shared.Sessions.InsertForOther(s, math.MaxInt64)
	}
	r.parked.Drop(p.peer, p)
	return s
}

// restoreSession returns a session with the state of a parked standby, or nil if the log no longer has the identity.
func (r *Standbys) restoreSession(p *parkedStandby) *session.Session {
	var rec table.Record
	if !r.shared.View.Peer(p.peer, &rec) || [8]byte(rec.Key[:]) != p.keyStart {
		return nil
	}
	now := r.shared.Clock()
	at := &session.Path{Origin: p.at}
	at.Confirmed.Store(true)
	at.Heard.Store(now - msSince(&p.heard, now))
	at.Echoed.Store(now - msSince(&p.echoed, now))
	at.Earlier.Store(at.Heard.Load()) // it is not new
	if id := p.echoID.Load(); id != 0 {
		at.EchoID.Store(id)
		at.Missed.Store(1)
	}
	sb := &session.Standby{}
	sb.At.Store(at)
	sb.Until.Store(now + StandbyFor)
	sb.Used.Store(now)
	sb.Doublings.Store(uint32(p.doublings))
	sb.ClosedAt.Store(uint32(p.closedAt))

	s := &session.Session{ID: vl1.Identity{Address: p.peer, Key: rec.Key}, Key: p.key}
	s.TakeVersion(&rec)
	s.Heard.Store(at.Heard.Load())
	s.Recovery.SetHelloMs(int64(p.helloSecond.Load()) * timing.Second)
	s.Partners.Store(p.partners)
	s.Standby.Store(sb)
	return s
}

// keepParkedOpen is the visit of a parked standby. It keeps the NAT of the peer open, and leaves all else to the visit of its session.
func (w *Worker) keepParkedOpen(p *parkedStandby) {
	isCold := min(msSince(&p.heard, w.Now), msSince(&p.echoed, w.Now)) >= w.pause(uint32(p.doublings))
	// A member that is behind may have lost the answer itself, and must not get more work from that.
	hasMissedEcho := p.echoID.Load() != 0 && !w.IsBehind()
	if hasMissedEcho || w.memberOfParked(p) == w.Member || (isCold && !w.staysParked(p.peer, p.at)) {
		w.unpark(p)
		return
	}
	if !isCold {
		return
	}
	echo := w.Packet(p.peer, vl1.VerbEcho)
	echo.SetHops(1)
	w.Inc(stats.KeepWarmSent)
	p.echoed.Store(uint32(w.Now))
	p.echoID.Store(w.SealWith(p.at, &p.key, p.suite, echo))
}

// memberOfParked returns the member that has the peer of a parked standby in the log, 0: none.
func (w *Worker) memberOfParked(p *parkedStandby) table.MemberID {
	return w.MemberOf(p.peer, !p.at.Addr.Addr().Is4())
}

// ParkedPacket handles an encrypted packet of a peer without a session, and reports whether its standby is parked. If the packet does more
// than keep the NAT open, it is decrypted, and s is the session that must handle it.
func (w *Worker) ParkedPacket(p vl1.Packet, from session.Origin) (s *session.Session, isParked bool) {
	parked := w.parked.Get(p.Source())
	if parked == nil {
		return nil, false
	}
	if vl1.Dearmor(p, &parked.key) != nil {
		w.Inc(stats.BadMAC)
		return nil, true
	}
	if p.Hops() == 0 && from == parked.at {
		if p.Verb() == vl1.VerbPushDirectPaths { // see [Worker.HandlePacket]
			return nil, true
		}
		if parked.takeAnswer(p) {
			parked.heard.Store(uint32(w.Now))
			return nil, true
		}
	}
	return w.unpark(parked), true
}

// takeAnswer reports whether a packet answers the last ECHO, and marks that as answered.
func (p *parkedStandby) takeAnswer(packet vl1.Packet) bool {
	if packet.Verb() != vl1.VerbOK || packet.Compressed() {
		return false
	}
	inRe, id, _, err := vl1.DecodeOK(packet)
	return err == nil && inRe == vl1.VerbEcho && id != 0 && p.echoID.CompareAndSwap(id, 0)
}

// PeersHere returns how many peers have a session or a parked standby.
func (r *Standbys) PeersHere() int { return r.shared.Sessions.Len() + r.parked.Len() }

// EachParkedAsSession calls f with a session for each parked standby of a shard. They stay parked.
func (r *Standbys) EachParkedAsSession(shard int, f func(*session.Session)) {
	r.parked.each(shard, func(p *parkedStandby) {
		if s := r.restoreSession(p); s != nil {
			f(s)
		}
	})
}

// KeepAllParkedOpen visits the parked standbys of a shard. It may make sessions.
func (w *Worker) KeepAllParkedOpen(shard int) { w.parked.each(shard, w.keepParkedOpen) }

// ParkedSilence returns the ms since the last packet of a peer whose standby is parked, and false if there is no such standby.
func (r *Standbys) ParkedSilence(peer vl1.Address) (int64, bool) {
	if p := r.parked.Get(peer); p != nil {
		return msSince(&p.heard, r.shared.Clock()), true
	}
	return 0, false
}
