package packetpath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// The link expects something of a member at least once a second.
	memberSilentAfter = 1500 * time.Millisecond
	// The further times count ticks of the maintenance loop, so a member that was paused misjudges nobody.
	memberApartAfter = 5  // ticks of silence after which a member no longer counts for a majority
	memberLostAfter  = 10 // the same after which the standbys of its peers do not wait for the log
	memberLostAlone  = 25 // the same while the other members cannot be asked
)

// Hearing tells more about the silence of other members. The link between the members implements it.
type Hearing interface {
	// MayBeLoss reports whether the measured loss explains the silence of a member.
	MayBeLoss(member uint16) bool
	// Witnessed reports whether a third member has just heard it.
	Witnessed(member uint16) bool
	// Overdue receives a value when a member begins to be silent.
	Overdue() <-chan struct{}
}

// oneWayHearing is a [Hearing] that notices a link which has failed only towards a member.
type oneWayHearing interface{ IsDeaf(member uint16) bool }

// silence is what this member knows about another one that it does not hear.
type silence struct {
	ticks                int
	mayBeLoss, witnessed bool // see [Hearing]
	othersAsked          bool
}

// isApart reports whether the member no longer counts for a majority.
func (s silence) isApart() bool { return s.ticks >= memberApartAfter && !s.mayBeLoss && !s.witnessed }

// isLost reports whether the standbys of its peers should offer themselves.
func (s silence) isLost() bool {
	return s.isApart() && (s.ticks >= memberLostAlone || s.othersAsked && s.ticks >= memberLostAfter)
}

// surroundings is what this member hears of other members and other roots. It is newer than the log, and needs no quorum. The maintenance
// loop publishes it, and it never changes afterwards.
type surroundings struct {
	roots        []OtherRoot
	via          origin           // where another root relays; invalid: nowhere
	viaRoot      vl1.Address      // that root
	viaKeepsOpen bool             // that root is a rootd, which keeps the NATs of its clients open
	silent       []table.MemberID // up in the log, but not heard or not reached
	lost         []table.MemberID // those that have been silent for long
	isWithdrawn  bool             // clients should prefer any other way, see takeover.go
	withdrawnMs  int64            // when that last began
	rescues      bool             // this cluster can move the clients of a dead member, so other roots need not
}

func (a *surroundings) hears(m table.MemberID) bool { return !slices.Contains(a.silent, m) }

func (a *surroundings) hasOtherRoot() bool { return a.via.addr.IsValid() }

// hasFailedMember reports whether a member other than self is lost or down, or has an endpoint of a family that counts as closed.
func (a *surroundings) hasFailedMember(state *fsm.State, self table.MemberID, v6 bool) bool {
	for i := range state.Members {
		m := &state.Members[i]
		isClosed := func(ep netip.AddrPort) bool { return ep.Addr().Is4() != v6 && !answers(state, m, ep) }
		if m.ID != self && (m.Status == fsm.StatusDown || slices.ContainsFunc(m.Endpoints, isClosed)) {
			return true
		}
	}
	return len(a.lost) > 0
}

func (a *surroundings) equal(b *surroundings) bool {
	sameMembers := slices.Equal(a.silent, b.silent) && slices.Equal(a.lost, b.lost)
	sameRoots := a.via == b.via && a.viaKeepsOpen == b.viaKeepsOpen && slices.Equal(a.roots, b.roots)
	return sameMembers && sameRoots && a.isWithdrawn == b.isWithdrawn && a.rescues == b.rescues
}

// lookout finds out the surroundings. The maintenance loop owns it.
type lookout struct {
	roots       rootWatch
	silentTicks map[table.MemberID]int
	epoch       uint16 // of this member, when it last served
	next        surroundings
}

// lookAround publishes the surroundings, and asks for the sweeps that their changes need.
func (w *worker) lookAround(l *lookout, hasClients bool) {
	r, next := w.root, &l.next
	if due := w.watchRoots(&l.roots, hasClients); due != noSweep {
		r.resets.AddSweep(sweepReasons[due])
	}
	*next = surroundings{roots: next.roots[:0], silent: next.silent[:0], lost: next.lost[:0]}
	for _, o := range l.roots.all {
		next.roots = append(next.roots, o.OtherRoot)
	}
	if o := l.roots.nearest(w.around.via); o != nil {
		next.via, next.viaRoot, next.viaKeepsOpen = o.to, o.Root, o.loops
	}
	inMinority := w.listenToMembers(l)
	next.isWithdrawn = (inMinority && !next.hasOtherRoot()) || w.now < l.roots.accusedUntil
	next.withdrawnMs = w.around.withdrawnMs
	if next.isWithdrawn && !w.around.isWithdrawn {
		next.withdrawnMs = w.now
	}
	next.rescues = !next.isWithdrawn && canRescue(r.view.State(), next)
	relaysAgain := w.around.isWithdrawn && !next.isWithdrawn
	if w.hasReturned(l) || relaysAgain {
		r.resets.AddSweep(reset.MemberBack)
	}

	if !next.equal(w.around) {
		published := *next
		*next = surroundings{}
		if r.lane != nil && !slices.Equal(published.silent, w.around.silent) {
			r.lane.RevokeAll()
		}
		w.around = &published
		r.around.Store(&published)
	}
}

// canRescue reports whether the log could declare a dead member down now, and the others would take its clients. If two members are
// silent, one may be the standby for clients of the other.
func canRescue(state *fsm.State, around *surroundings) bool {
	voters, heard := 0, 0
	for _, server := range state.Voters.Servers {
		if !server.Voter {
			continue
		}
		voters++
		m, isMember := state.Member(fsm.ServerMember(server.ID))
		if isMember && m.Status == fsm.StatusUp && around.hears(m.ID) {
			heard++
		}
	}
	isOn := state.Settings.RescueRate != 0 && state.Settings.MemberLostAfter != 0
	return isOn && len(state.Members) > 1 && len(around.silent) <= 1 && 2*heard > voters
}

// listenToMembers notes the members that are silent, and reports whether this member hears no more than half of those that are up.
func (w *worker) listenToMembers(l *lookout) (inMinority bool) {
	r := w.root
	if r.silence == nil {
		return false
	}
	state := r.view.State()
	up, apart := 1, 0
	canAsk := state.Feature() >= witnessLevel && !mayBeCutOff(othersUp(state, r.member), w.around, l.roots.lastAnswerMs(), w.now)
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == r.member || m.Status != fsm.StatusUp {
			delete(l.silentTicks, m.ID)
			continue
		}
		up++
		silentFor, ever := r.silence(uint16(m.ID))
		if !ever || silentFor < memberSilentAfter {
			delete(l.silentTicks, m.ID)
			if link, ok := r.hearing.(oneWayHearing); ok && link.IsDeaf(uint16(m.ID)) { // it lives, so only packets must go around
				l.next.silent = append(l.next.silent, m.ID)
			}
			continue
		}
		l.silentTicks[m.ID]++
		l.next.silent = append(l.next.silent, m.ID)
		s := silence{ticks: l.silentTicks[m.ID]}
		if r.hearing != nil {
			s.mayBeLoss, s.witnessed = r.hearing.MayBeLoss(uint16(m.ID)), r.hearing.Witnessed(uint16(m.ID))
			s.othersAsked = canAsk
		}
		if s.isApart() {
			apart++
		}
		if s.isLost() {
			l.next.lost = append(l.next.lost, m.ID)
		}
	}
	return 2*apart >= up
}

func othersUp(state *fsm.State, self table.MemberID) (n int) {
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != self && m.Status == fsm.StatusUp {
			n++
		}
	}
	return n
}

// isOutnumbered reports whether this member is withdrawn, and the members that it does not hear are more than half of those that are up.
// If they live, they take its clients.
func (w *worker) isOutnumbered() bool {
	up := 1 + othersUp(w.root.view.State(), w.root.member)
	return w.around.isWithdrawn && 2*len(w.around.silent) > up
}

// mayBeCutOff reports whether the other root has fallen silent together with all other members. The verdict on that root takes a moment
// longer. Until then this member does not withdraw, and its offer would take a device that it cannot serve from a member that lives.
func mayBeCutOff(othersUp int, around *surroundings, rootAnsweredMs, now int64) bool {
	return len(around.silent) >= othersUp && around.hasOtherRoot() && now-rootAnsweredMs > memberSilentAfter.Milliseconds()
}

// hasReturned reports whether this process has begun another epoch. All its attachments have ended with the one before.
func (w *worker) hasReturned(l *lookout) bool {
	self, ok := w.root.view.State().Member(w.root.member)
	if !ok || self.Status != fsm.StatusUp || w.root.fenced.Load() {
		return false
	}
	before := l.epoch
	l.epoch = self.Epoch
	return before != 0 && before != self.Epoch
}
