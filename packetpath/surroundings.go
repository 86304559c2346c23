package packetpath

import (
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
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

// lookout finds out the surroundings. The maintenance loop owns it.
type lookout struct {
	roots       otherroots.Watch
	silentTicks map[table.MemberID]int
	epoch       uint16 // of this member, when it last served
	next        core.Surroundings
}

// lookAround publishes the surroundings, and reports what has failed or is back.
func (w *worker) lookAround(l *lookout, hasClients bool) {
	next := &l.next
	switch w.roots.Probe(&l.roots, hasClients) {
	case recovery.OldClients:
		w.repairs.AddFailure(recovery.RootMemberFailed, 0)
	case recovery.Unattached:
		w.repairs.AddFailure(recovery.RootFailed, 0)
	}
	*next = core.Surroundings{Silent: next.Silent[:0], Lost: next.Lost[:0]}
	next.Via, next.ViaRoot = l.roots.Via(w.Around.Via)
	inMinority := w.listenToMembers(l)
	next.IsWithdrawn = (inMinority && !next.HasOtherRoot()) || l.roots.IsAccused(w.Now)
	next.WithdrawnMs = w.Around.WithdrawnMs
	if next.IsWithdrawn && !w.Around.IsWithdrawn {
		next.WithdrawnMs = w.Now
	}
	next.Rescues = !next.IsWithdrawn && canRescue(w.View.State(), next)
	relaysAgain := w.Around.IsWithdrawn && !next.IsWithdrawn
	if w.hasReturned(l) || relaysAgain {
		w.repairs.AddFailure(recovery.MemberBack, 0)
	}

	if !next.Equal(w.Around) {
		published := *next
		*next = core.Surroundings{}
		if w.Lane != nil && !slices.Equal(published.Silent, w.Around.Silent) {
			w.Lane.RevokeAll()
		}
		w.Around = &published
		w.Published.Store(&published)
	}
}

// canRescue reports whether the log could declare a dead member down now, and the others would take its clients. If two members are
// silent, one may be the standby for clients of the other.
func canRescue(state *fsm.State, around *core.Surroundings) bool {
	voters, heard := 0, 0
	for _, server := range state.Voters.Servers {
		if !server.Voter {
			continue
		}
		voters++
		m, isMember := state.Member(fsm.ServerMember(server.ID))
		if isMember && m.Status == fsm.StatusUp && around.Hears(m.ID) {
			heard++
		}
	}
	isOn := state.Settings.RescueRate != 0 && state.Settings.MemberLostAfter != 0
	return isOn && len(state.Members) > 1 && len(around.Silent) <= 1 && 2*heard > voters
}

// listenToMembers notes the members that are silent, and reports whether this member hears no more than half of those that are up.
func (w *worker) listenToMembers(l *lookout) (inMinority bool) {
	r := w.root
	if r.silence == nil {
		return false
	}
	state := w.View.State()
	up, apart := 1, 0
	canAsk := state.Feature() >= placement.WitnessLevel && !mayBeCutOff(placement.OthersUp(state, w.Member), w.Around, l.roots.LastAnswerMs(), w.Now)
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == w.Member || m.Status != fsm.StatusUp {
			delete(l.silentTicks, m.ID)
			continue
		}
		up++
		silentFor, ever := r.silence(uint16(m.ID))
		if !ever || silentFor < memberSilentAfter {
			delete(l.silentTicks, m.ID)
			if link, ok := r.hearing.(oneWayHearing); ok && link.IsDeaf(uint16(m.ID)) { // it lives, so only packets must go around
				l.next.Silent = append(l.next.Silent, m.ID)
			}
			continue
		}
		l.silentTicks[m.ID]++
		l.next.Silent = append(l.next.Silent, m.ID)
		s := silence{ticks: l.silentTicks[m.ID]}
		if r.hearing != nil {
			s.mayBeLoss, s.witnessed = r.hearing.MayBeLoss(uint16(m.ID)), r.hearing.Witnessed(uint16(m.ID))
			s.othersAsked = canAsk
		}
		if s.isApart() {
			apart++
		}
		if s.isLost() {
			l.next.Lost = append(l.next.Lost, m.ID)
		}
	}
	return 2*apart >= up
}

// mayBeCutOff reports whether the other root has fallen silent together with all other members. The verdict on that root takes a moment
// longer. Until then this member does not withdraw, and its offer would take a device that it cannot serve from a member that lives.
func mayBeCutOff(othersUp int, around *core.Surroundings, rootAnsweredMs, now int64) bool {
	return len(around.Silent) >= othersUp && around.HasOtherRoot() && now-rootAnsweredMs > memberSilentAfter.Milliseconds()
}

// hasReturned reports whether this process has begun another epoch. All its attachments have ended with the one before.
func (w *worker) hasReturned(l *lookout) bool {
	self, ok := w.View.State().Member(w.Member)
	if !ok || self.Status != fsm.StatusUp || w.Fenced.Load() {
		return false
	}
	before := l.epoch
	l.epoch = self.Epoch
	return before != 0 && before != self.Epoch
}

// OtherRoots returns the verdicts of this member on the other roots of the planet. Do not change the slice.
func (r *Root) OtherRoots() []OtherRoot { return r.roots.Verdicts() }
