package fsm

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// Handoffs has steps of handoffs, each for one peer and address family, in the order in which they were proposed; at most
// [MaxChanges]. Each step is applied on its own. A step that does not fit the present state of the peer is counted and ignored.
type Handoffs []Handoff

// Handoff is one step of a handoff, proposed by the member to which the peer is attached in the family.
type Handoff struct {
	Address vl1.Address
	Step    HandoffStep
	V6      bool
	From    table.MemberID // not 0
	Epoch   uint16         // of From; not 0
	Target  table.MemberID // not 0 and not From; 0 exactly for [HandoffLevel] and [HandoffRescued]
}

// HandoffStep is the kind of a step. The numbers are part of the log format.
type HandoffStep uint8

// The steps. A successful handoff has no final step: the [Change] that attaches the peer to the target ends it.
const (
	// HandoffBegin allows From to send the peer to Target, once the entry is applied.
	HandoffBegin     HandoffStep = 1
	HandoffFailed    HandoffStep = 2 // ends a handoff: the target did not see the peer, and From has taken it back
	HandoffCancelled HandoffStep = 3 // ends a handoff for which nothing was sent
	// HandoffLevel is not a handoff. It allows From to send self-redirects until the peer's path has the same priority as the path
	// of the other family. Otherwise the client would forget the lower one.
	HandoffLevel HandoffStep = 4
	// HandoffRescued is not a handoff either. From received the peer of a dead member by a redirect through another root, and
	// secured it with [RescuePins] self-redirects.
	HandoffRescued HandoffStep = 5
)

const (
	// RescuePins is the least number of self-redirects after a failover. They raise the path above one from an earlier failover that
	// the log does not know about.
	RescuePins   = 3
	RescuePushes = 3 // the most redirects through another root that a peer can have had before it arrived
	// PushesTaken is the number of consecutive pushes that clients accept. Clients before 1.2.6 accept fewer.
	PushesTaken = gatePushes
)

// Times of handoffs in seconds of log time, and limits of clients.
const (
	HandoffVoid = 30 // the age at which an unfinished handoff expires; its member has probably crashed

	gateOpens    = 35 // clients ignore more than eight pushes in a row; a row ends after 30 s without a push
	gatePushes   = 8
	oldGateOpens = 65 // clients before 1.2.6: five pushes, 60 s
	oldPushes    = 5

	holdDown    = 60 // wait after a failed handoff; doubles with each further one
	holdDownMax = 6 * 3600
	holdTarget  = 5 // factor by which the failed target is avoided for longer
	maxPrio     = 253
)

// deletesPaths is the first version whose clients forget paths of lower priority after a redirect. Older clients only prefer the target.
const deletesPaths = 1<<24 | 2<<16 | 6

// prefersOnly reports whether the client only prefers the target of a redirect and forgets no paths.
func prefersOnly(r *table.Record) bool {
	return r.Protocol != 0 && uint32(r.Major)<<24|uint32(r.Minor)<<16|uint32(r.Revision) < deletesPaths
}

// ChecksPlanet reports whether clients of this protocol version (0: unknown) accept only members in their planet. Clients of
// protocol 4 go wherever a root sends them, and do not report their planet.
func ChecksPlanet(protocol uint8) bool { return protocol == 0 || protocol > 4 }

// SelfRedirects returns how many self-redirects a member needs to take its peer back after a handoff to a dead member. They raise
// its own path above the target's. At most 7 fit into one row of pushes.
func SelfRedirects(r *table.Record, v6 bool) int {
	return selfRedirects(r, r.Handoff.Prio(v6))
}

func selfRedirects(r *table.Record, prio uint8) int {
	if prefersOnly(r) {
		return 1
	}
	return min(int(prio)+3, 2*(gatePushes-1)) / 2
}

// LeftBehind reports whether the peer is attached, in a family, to a target that took it and then died. The member that sent the
// peer may take it back and record that once.
func (s *State) LeftBehind(r *table.Record, v6 bool, from, target table.MemberID) bool {
	h := &r.Handoff
	member, alive := s.Attached(r, v6)
	return !alive && member == target && h.Target == 0 && h.From == from && h.V6 == v6 && h.Failed != target
}

// LevelRedirects returns how many self-redirects raise the peer's path of a family to the priority of the other family's. It returns
// 0 if none are needed.
func LevelRedirects(r *table.Record, v6 bool) int {
	level, mine := r.Handoff.Prio(!v6), r.Handoff.Prio(v6)
	if prefersOnly(r) || level <= mine {
		return 0
	}
	return min(int(level-mine+1)/2, gatePushes-1)
}

// HandoffUnderWay reports whether a handoff of the peer is in progress, in log time.
func (s *State) HandoffUnderWay(h *table.Handoff) bool {
	return h.Target != 0 && age(s.Seconds(), h.At) < HandoffVoid
}

func age(now, at uint32) uint32 {
	if at == 0 {
		return 1 << 31
	}
	return now - min(now, at)
}

// gate returns how many pushes the peer accepts now, in a new row or in the rest of the current one.
func gate(r *table.Record, now uint32) (pushes int, fresh bool) {
	opens, most := uint32(gateOpens), gatePushes
	if prefersOnly(r) {
		opens, most = oldGateOpens, oldPushes
	}
	if age(now, r.Handoff.At) >= opens {
		return most, true
	}
	return most - min(most, int(r.Handoff.Pushes)), false
}

// GateClosed reports whether the peer cannot be redirected in a family yet, because it would ignore the redirect or the ones that
// take it back. After a handoff of one family, the other may follow immediately.
func (s *State) GateClosed(r *table.Record, v6 bool) bool {
	h := &r.Handoff
	if h.At == 0 {
		return false
	}
	pushes, fresh := gate(r, s.Seconds())
	return !fresh && (h.V6 == v6 || h.Fails > 0 || pushes < 1+SelfRedirects(r, v6))
}

// PushRoom returns how many pushes the peer accepts now, according to the log.
func PushRoom(r *table.Record, now uint32) int {
	n, _ := gate(r, now)
	return n
}

// heldDown reports whether a handoff to the target must wait because earlier ones failed.
func heldDown(h *table.Handoff, target table.MemberID, now uint32) bool {
	if h.Fails == 0 {
		return false
	}
	hold := uint32(holdDown) << min(h.Fails-1, 9)
	if h.Failed == target {
		hold *= holdTarget
	}
	return age(now, h.At) < min(hold, holdDownMax)
}

// MayHandOff returns why the log would refuse a handoff now, or "". [HandoffBegin] uses the same check, so a proposer that checks
// first is refused only if something changes in between.
func (s *State) MayHandOff(r *table.Record, v6 bool, from table.MemberID, epoch uint16, target table.MemberID) Refusal {
	now := s.Seconds()
	m, known := s.Member(target)
	h := &r.Handoff
	switch {
	case !s.attachedTo(r, v6, from, epoch):
		return RefusedElsewhere
	case s.HandoffUnderWay(h):
		return RefusedUnderWay
	case target == from || !known || s.StatusOf(target) != StatusUp || m.Draining():
		return RefusedTarget
	case m.PlanetOf(v6) == 0 || ChecksPlanet(r.Protocol) && (r.Planet == 0 || r.Planet < m.PlanetOf(v6)):
		return RefusedUnpublished
	case heldDown(h, target, now):
		return RefusedHeld
	case s.GateClosed(r, v6):
		return RefusedGate
	case s.movedTooOften(r, v6, from):
		return RefusedSpent
	}
	return Accepted
}

// Refusal is the reason why a handoff is refused.
type Refusal string

// The reasons.
const (
	Accepted           Refusal = ""
	RefusedElsewhere   Refusal = "the peer is not attached there"
	RefusedUnderWay    Refusal = "it is being handed off"
	RefusedTarget      Refusal = "the target is not up, or draining"
	RefusedUnpublished Refusal = "the peer's planet does not have the target"
	RefusedHeld        Refusal = "an earlier handoff failed"
	RefusedGate        Refusal = "the peer would ignore another push so soon"
	RefusedSpent       Refusal = "the peer was moved so often that it would lose its path of the other address family"
)

// movedTooOften reports whether the peer was moved too often. After this handoff, one series of pushes could not raise the path of the other family
// to the same priority. Priorities never decrease while the client has a path. A draining member ignores this.
func (s *State) movedTooOften(r *table.Record, v6 bool, from table.MemberID) bool {
	_, both := s.Attached(r, !v6)
	m, ok := s.Member(from)
	return both && !prefersOnly(r) && r.Handoff.Prio(v6)+2 > 1+2*(gatePushes-1) && ok && !m.Draining()
}

// attachedTo reports whether the peer is attached to a member in a family, and whether that member is still in the epoch.
func (s *State) attachedTo(r *table.Record, v6 bool, member table.MemberID, epoch uint16) bool {
	id, ok := s.Attached(r, v6)
	return ok && id == member && (v6 && r.V6Epoch == epoch || !v6 && r.V4Epoch == epoch)
}

func (hs Handoffs) apply(f *FSM) error {
	now := f.st.Seconds()
	f.as = f.as[:0]
	for i := range hs {
		f.as = append(f.as, hs[i].Address)
	}
	var at table.Cursor
	f.st.peers.Visit(&at, f.as, true)
	for i := range hs {
		h := &hs[i]
		r := &f.rec
		if !at.Next() {
			f.st.Counters.HandoffsRefused++
			continue
		}
		if at.Record(r); !f.handoff(r, h, now) {
			f.st.Counters.HandoffsRefused++
			continue
		}
		at.Words().SetHandoff(&r.Handoff)
		if f.update(&at); f.st.Halted != "" {
			return nil
		}
	}
	return nil
}

// handoff applies one step to the handoff of r. It returns false if the step does not fit the present state.
func (f *FSM) handoff(r *table.Record, h *Handoff, now uint32) bool {
	switch h.Step {
	case HandoffBegin:
		return f.beginHandoff(r, h, now)
	case HandoffLevel:
		return f.levelHandoff(r, h, now)
	case HandoffRescued:
		return f.rescued(r, h, now)
	}
	m, ok := f.st.Member(h.From)
	x := &r.Handoff
	late := h.Step == HandoffFailed && f.st.LeftBehind(r, h.V6, h.From, h.Target)
	if !ok || m.Epoch != h.Epoch || !late && (x.Target != h.Target || x.From != h.From || x.V6 != h.V6) {
		return false
	}
	x.Target = 0
	if h.Step == HandoffCancelled {
		x.Pushes -= min(x.Pushes, 1)
		f.st.Counters.HandoffsCancelled++
		return true
	}
	prio := x.Prio(h.V6)
	if late {
		prio -= min(2, prio-1) // it was raised when the target took the peer
	}
	n := selfRedirects(r, prio)
	if !prefersOnly(r) {
		raisePrio(x, h.V6, uint8(1+2*n))
	}
	x.Moves = x.MovesAt(now)
	x.At, x.Pushes = now+uint32(n), x.Pushes+uint8(n)
	x.Fails, x.Failed = x.Fails+min(1, 255-x.Fails), h.Target
	f.st.Counters.HandoffsFailed++
	return true
}

func (f *FSM) beginHandoff(r *table.Record, h *Handoff, now uint32) bool {
	if f.st.MayHandOff(r, h.V6, h.From, h.Epoch, h.Target) != Accepted {
		return false
	}
	x := &r.Handoff
	if x.Target != 0 {
		f.st.Counters.HandoffsVoid++ // the previous one never ended
	}
	push(r, 1, now)
	x.Target, x.From, x.V6, x.At = h.Target, h.From, h.V6, now
	f.st.Counters.Handoffs++
	return true
}

// levelHandoff counts the self-redirects that raise a path to the priority of the other family's.
func (f *FSM) levelHandoff(r *table.Record, h *Handoff, now uint32) bool {
	x := &r.Handoff
	n := LevelRedirects(r, h.V6)
	if !f.st.attachedTo(r, h.V6, h.From, h.Epoch) || f.st.HandoffUnderWay(x) || n == 0 || n > PushRoom(r, now) {
		return false
	}
	push(r, n, now)
	x.At = now + uint32(n) - 1
	setPrio(x, h.V6, min(x.Prio(!h.V6), x.Prio(h.V6)+uint8(2*n)))
	f.st.Counters.HandoffLevels++
	return true
}

// failoverForgetsLevel is the feature level from which a failover removes the member that last handed the peer off.
const failoverForgetsLevel = 6

// rescued records that a peer arrived by failover. The redirect gave its path priority 3, and each pin adds 2.
func (f *FSM) rescued(r *table.Record, h *Handoff, now uint32) bool {
	x := &r.Handoff
	if !f.st.attachedTo(r, h.V6, h.From, h.Epoch) || f.st.HandoffUnderWay(x) {
		return false
	}
	push(r, RescuePushes+RescuePins, now)
	x.At = now
	if f.st.Feature() >= failoverForgetsLevel {
		x.From = 0 // a move to that member would no longer undo a handoff
	}
	if !prefersOnly(r) {
		raisePrio(x, h.V6, 3+2*RescuePins)
	}
	return true
}

// push records n pushes from now on, in the current row or in a new one.
func push(r *table.Record, n int, now uint32) {
	x := &r.Handoff
	x.Moves = x.MovesAt(now)
	if _, fresh := gate(r, now); fresh {
		x.Pushes = 0
	}
	x.Pushes += uint8(min(n, 255-int(x.Pushes)))
}

// raisePrio sets the priority of a path after redirects. The client forgets a path of the other family with a lower priority; when that
// comes back, it has the lowest.
func raisePrio(x *table.Handoff, v6 bool, prio uint8) {
	setPrio(x, v6, prio)
	if x.Prio(!v6) < prio {
		setPrio(x, !v6, 0)
	}
}

func setPrio(x *table.Handoff, v6 bool, prio uint8) {
	if v6 {
		x.Prio6 = prio
	} else {
		x.Prio4 = prio
	}
}

// arrived updates the handoff state of the current peer after an attachment in a family. same means that member and epoch have not
// changed.
func (f *FSM) arrived(at *table.Cursor, v6 bool, before table.MemberID, same bool, now uint32) {
	w := at.Words()
	member, _ := w.Attached(v6)
	if !w.HandedOff() && (before == 0 || before == member) {
		return // no handoff was under way and the peer did not move
	}
	r := &f.rec
	at.Record(r)
	f.arrivedAt(r, v6, member, before, same, now)
	w.SetHandoff(&r.Handoff)
}

// arrivedAt is the part of arrived for a peer that moved, or whose handoff may have ended.
func (f *FSM) arrivedAt(r *table.Record, v6 bool, member, before table.MemberID, same bool, now uint32) {
	x := &r.Handoff
	done := false
	if x.Target != 0 && x.V6 == v6 && !(same && member == before) {
		if done = member == x.Target; done {
			f.completed(r, now)
		} else {
			x.Target = 0 // the peer chose another member
			f.st.Counters.HandoffsVoid++
		}
	}
	if before == 0 || before == member {
		return
	}
	if v6 {
		x.Since6 = now
	} else {
		x.Since4 = now
	}
	if !done && x.Prio(v6) > 1 && x.Failed != before {
		setPrio(x, v6, 0) // the client found this path by itself
	}
}

// completed ends a successful handoff of r.
func (f *FSM) completed(r *table.Record, now uint32) {
	x := &r.Handoff
	if !prefersOnly(r) {
		raisePrio(x, x.V6, min(x.Prio(x.V6), maxPrio)+2)
	}
	x.Moves = x.MovesAt(now)
	x.Moves += min(1, 255-x.Moves)
	x.Target, x.Fails, x.Failed = 0, 0, 0
	f.st.Counters.HandoffsDone++
}

func (Handoffs) Kind() Kind         { return KindHandoffs }
func (hs Handoffs) payload(w *wire) { hs.wire(w) }

func (hs *Handoffs) wire(w *wire) {
	groups(w, (*[]Handoff)(hs), func(h *Handoff) (*table.MemberID, *uint16) { return &h.From, &h.Epoch }, func(h *Handoff) { h.wire(w) })
}

func (h *Handoff) wire(w *wire) {
	const v6 = 0x08 // the lower three bits are the step
	step := h.Step
	if h.V6 {
		step |= v6
	}
	if num(w, 1, &step); !w.put {
		h.Step, h.V6 = step&^v6, step&v6 != 0
	}
	w.need(h.Step >= HandoffBegin && h.Step <= HandoffRescued, "unknown step of a handoff")
	w.address(&h.Address)
	targets := h.Step != HandoffLevel && h.Step != HandoffRescued
	if targets {
		num(w, 2, &h.Target)
	}
	w.need(h.From != 0 && h.Epoch != 0, "member or epoch 0")
	w.need((h.Target != 0) == targets && h.Target != h.From, "wrong target of a handoff")
}
