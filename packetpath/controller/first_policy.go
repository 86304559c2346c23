package controller

import (
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/vl2"
)

// A device that has a policy refuses the frames of one that has no tags. In a large network the pushes take seconds, so a first policy
// would interrupt connections that it allows. There it is sent in two steps. The first one has the tags of the policy with the former
// rules, and the second one the rules of the policy. Until then, no frame passes that did not pass before.
//
// Only this member's memory holds the first step. A member that starts meanwhile, or learns of the change late, sends the policy at once.
const (
	twoStepsFrom = 500 // devices that are online; fewer have their pushes within a tenth of a second

	// The members do not know of each other's pushes, so they wait for a time that follows from the number of devices that the log has as
	// online.
	tagsPerSecond = 4_000
	tagsShownIn   = 1_500  // ms after a push in which a device shows its tags to its partners
	longestStep   = 30_000 // ms
)

// firstStep is the time in which the devices of a network get its first policy with the former rules. Times are in ms.
type firstStep struct {
	revision    uint64 // of the network; it ends with any further change
	formerRules []byte
	changedAt   int64 // a date, no later than the change
	until       int64 // steady time
	latest      int64 // to which until may be extended
}

// newFirstStep returns nil if a change needs no two steps. began is changedAt in steady time.
func newFirstStep(was, n *network.Entry, countOnline func() int, changedAt, began int64) *firstStep {
	isFirstPolicy := was.Policy == "" && n.Policy != "" && n.Revision == was.Revision+1
	needsOtherTags := len(was.Tags)+len(was.Capabilities) > 0 // the tags of the policy would give the former rules another meaning
	if !isFirstPolicy || needsOtherTags || n.Authorized < twoStepsFrom {
		return nil
	}
	online := countOnline()
	if online < twoStepsFrom {
		return nil
	}
	takes := min(tagsShownIn+int64(online)*1000/tagsPerSecond, longestStep)
	return &firstStep{revision: n.Revision, formerRules: was.Rules, changedAt: changedAt, until: began + takes, latest: began + longestStep}
}

// firstSteps has the networks that are in their first step. Only the follower changes it. The zero value is ready.
type firstSteps struct {
	mu  sync.RWMutex
	all map[vl2.NetworkID]*firstStep
}

func (s *firstSteps) begin(id vl2.NetworkID, step *firstStep) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[vl2.NetworkID]*firstStep{}
	}
	s.all[id] = step
}

func (s *firstSteps) isEmpty() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.all) == 0
}

// formerRules returns the rules that a device gets in place of those of the policy, or nil. A device that was authorized together with
// the policy, or after it, has never had them.
func (s *firstSteps) formerRules(n *network.Network, d *network.Device, now int64) []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	step := s.all[n.ID]
	if step == nil || step.revision != n.Revision || now >= step.latest || d.AuthorizedAt >= step.changedAt {
		return nil
	}
	return step.formerRules
}

// end returns the networks whose first step is over. It extends the step of a network for which this member is still pushing.
func (s *firstSteps) end(now int64, isPushing func(vl2.NetworkID) bool) (ended []vl2.NetworkID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, step := range s.all {
		if isPushing(id) {
			step.until = max(step.until, now+tagsShownIn)
		}
		if now >= min(step.until, step.latest) {
			delete(s.all, id)
			ended = append(ended, id)
		}
	}
	return ended
}

// beginFirstStep begins the first step if a change needs one, and reports whether it did. old has the network before the change.
func (f *follower) beginFirstStep(old *network.Set, was, n *network.Entry) bool {
	changedAt := old.ChangedAt() // the change came after that, so an old one cannot pass for new
	if f.old.Changed() == n.Changed {
		changedAt = f.old.ChangedAt()
	}
	step := newFirstStep(was, n, func() int { return f.countOnline(n.ID) }, changedAt, f.steady()-max(0, f.date()-changedAt))
	if step == nil || step.until <= f.steady() {
		return false
	}
	f.firstSteps.begin(n.ID, step)
	return true
}

// countOnline returns how many devices of a network are online at any member, as far as the log shows.
func (f *follower) countOnline(id vl2.NetworkID) (online int) {
	records := f.view.State().Records
	for d := range f.old.Devices(id) {
		if !d.Authorized || !d.HasKey {
			continue
		}
		member, _ := f.presence.memberOf(d.Address)
		logged := lastseen.Read(records, lastseen.Key{Network: id, Address: d.Address})
		if isNew := logged.At == 0 && member != 0; logged.Online || isNew {
			online++
		}
	}
	return online
}

// endFirstSteps plans the pushes of the second step.
func (f *follower) endFirstSteps() {
	isPushing := func(id vl2.NetworkID) bool { return f.deliveries.isWalking(id, reasonPolicyTags) }
	for _, id := range f.firstSteps.end(f.steady(), isPushing) {
		f.deliveries.toNetwork(id, reasonPolicy, 0, time.Now())
	}
}
