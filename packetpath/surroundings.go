package packetpath

import (
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// Members probe each other once a second.
	memberSilentAfter = 1500 * time.Millisecond
	// The further times count ticks of the maintenance loop, so a member that was paused misjudges nobody.
	memberApartAfter = 5  // ticks of silence after which a member no longer counts for a majority
	memberLostAfter  = 25 // the same after which the standbys of its peers do not wait for the log
)

// surroundings is what this member hears of other members and other roots. It is newer than the log, and needs no quorum. The maintenance
// loop publishes it, and it never changes afterwards.
type surroundings struct {
	roots     []OtherRoot
	via       origin           // where another root relays; invalid: nowhere
	viaRoot   vl1.Address      // that root
	silent    []table.MemberID // up in the log, but not heard
	lost      []table.MemberID // those that have been silent for long
	stepsBack bool             // clients should prefer any other way, see takeover.go
}

func (a *surroundings) hears(m table.MemberID) bool { return !slices.Contains(a.silent, m) }

func (a *surroundings) hasOtherRoot() bool { return a.via.addr.IsValid() }

func (a *surroundings) equal(b *surroundings) bool {
	sameMembers := slices.Equal(a.silent, b.silent) && slices.Equal(a.lost, b.lost)
	return sameMembers && a.via == b.via && a.stepsBack == b.stepsBack && slices.Equal(a.roots, b.roots)
}

// lookout finds out the surroundings. The maintenance loop owns it.
type lookout struct {
	roots       rootWatch
	silentTicks map[table.MemberID]int
	epoch       uint16 // of this member, when it last served
	next        surroundings
}

// lookAround publishes the surroundings, and reports whether they changed so that clients should test their paths.
func (w *worker) lookAround(l *lookout, hasClients bool) (alarm bool) {
	r, next := w.root, &l.next
	alarm = w.watchRoots(&l.roots, hasClients)
	*next = surroundings{roots: next.roots[:0], silent: next.silent[:0], lost: next.lost[:0]}
	for _, o := range l.roots.all {
		next.roots = append(next.roots, o.OtherRoot)
	}
	if o := l.roots.nearest(w.around.via); o != nil {
		next.via, next.viaRoot = o.to, o.Root
	}
	inMinority := w.listenToMembers(l)
	next.stepsBack = inMinority && !next.hasOtherRoot() || w.now < l.roots.accusedUntil
	alarm = w.hasReturned(l) || w.around.stepsBack && !next.stepsBack || alarm

	if !next.equal(w.around) {
		published := *next
		*next = surroundings{}
		if r.lane != nil && !slices.Equal(published.silent, w.around.silent) {
			r.lane.RevokeAll()
		}
		w.around = &published
		r.around.Store(&published)
	}
	return alarm
}

// listenToMembers notes the members that are silent, and reports whether this member hears no more than half of those that are up.
func (w *worker) listenToMembers(l *lookout) (inMinority bool) {
	r := w.root
	if r.silence == nil {
		return false
	}
	state := r.view.State()
	up, apart := 1, 0
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == r.member || m.Status != fsm.StatusUp {
			delete(l.silentTicks, m.ID)
			continue
		}
		up++
		silence, ever := r.silence(uint16(m.ID))
		if !ever || silence < memberSilentAfter {
			delete(l.silentTicks, m.ID)
			continue
		}
		l.silentTicks[m.ID]++
		l.next.silent = append(l.next.silent, m.ID)
		if l.silentTicks[m.ID] >= memberApartAfter {
			apart++
		}
		if l.silentTicks[m.ID] >= memberLostAfter {
			l.next.lost = append(l.next.lost, m.ID)
		}
	}
	return 2*apart >= up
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
