// Package repair brings devices back after a failure. Package recovery decides how.
//
// Workers report what they notice (signs.go), and a [Failover] reports the devices of failed members. One [Loop] takes these from a
// queue, as fast as the pacer allows. It gathers the facts about each device, takes a step, and sends what that orders.
package repair

import (
	"math"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/transport/vl1"
)

// Repairs is the state that all workers share with the [Loop].
type Repairs struct {
	shared   *core.Shared
	queue    *recovery.Queue[task]
	signsOut *recovery.Outbox
	failures recovery.Failures
	history  recovery.History

	// Prepared has the sessions of stranded devices that have not answered yet. So an answer needs no second key agreement. The first
	// packet with a valid MAC must move such a session to the table of all others.
	Prepared *session.Table
}

// task is an entry of the queue.
type task struct {
	recovery.Event
	device    vl1.Address
	at        *session.Path // that is doubted or offered
	of        *failure      // that has stranded the device
	families  [2]bool       // that it had at the failed member
	isCounted bool          // in the report of that failure
	job       job
}

// job is what a task asks of the [Loop].
type job uint8

const (
	takeStep job = iota
	watchKeepalives
	oweReset  // for the reason of the event
	askOthers // to take the device, whose path is at
)

// New returns the repairs of a member.
func New(shared *core.Shared) *Repairs {
	return &Repairs{shared: shared, queue: recovery.NewQueue[task](), signsOut: recovery.NewOutbox(), Prepared: session.NewTable(math.MaxInt)}
}

func (r *Repairs) add(l recovery.Lane, t task) { r.queue.Add(l, t, r.shared.Clock()) }

// Offer implements [core.Repairer].
func (r *Repairs) Offer(why recovery.Reason, s *session.Session, at *session.Path) {
	r.add(recovery.Unserved, task{Kind: recovery.Offered, Reason: why, device: s.ID.Address, at: at})
}

// Report implements [core.Repairer].
func (r *Repairs) Report(why recovery.Reason, device vl1.Address) {
	r.add(recovery.Prompt, task{Reason: why, device: device, job: oweReset})
}

// AskOthersToTake has a device called by those that may still reach it, as if its path had failed a test.
func (r *Repairs) AskOthersToTake(s *session.Session, at *session.Path) {
	r.add(recovery.Prompt, task{device: s.ID.Address, at: at, job: askOthers})
}

// PassOn implements [core.Repairer].
func (r *Repairs) PassOn(to table.MemberID, why recovery.Reason, device vl1.Address) {
	r.sendSign(to, recovery.Sign{Device: device, Reason: why, IsPassedOn: true})
}

// Remind implements [core.Repairer].
func (r *Repairs) Remind(s *session.Session) {
	owed, _ := s.Recovery.Owed()
	lane := recovery.LaneCount
	for why := range owed.Each {
		lane = min(lane, why.Rule().Lane)
	}
	if owed != 0 && s.Recovery.SetQueued(lane, true) {
		r.add(lane, task{Kind: recovery.ResetTurn, device: s.ID.Address})
	}
}

// owe has a device of this member reset.
func (r *Repairs) owe(why recovery.Reason, s *session.Session) {
	s.Recovery.Owe(why.Set(), false)
	r.Remind(s)
}

// announce has all reset that may have a direct path to a device.
func (r *Repairs) announce(why recovery.Reason, s *session.Session) {
	r.add(recovery.Prompt, task{Kind: recovery.Returned, Reason: why, device: s.ID.Address})
}

// AddFailure has the devices reset that a failure concerns. member is the one that has failed, or 0.
func (r *Repairs) AddFailure(why recovery.Reason, member table.MemberID) {
	if r.shared.TakesOver() {
		r.failures.Add(why, member, r.shared.Clock())
		r.queue.Wake()
	}
}

func (r *Repairs) sendSign(to table.MemberID, sign recovery.Sign) {
	r.signsOut.Add(to, sign)
	r.queue.Wake()
}

// History has the last resets by this member.
func (r *Repairs) History() *recovery.History { return &r.history }

// Overdue returns how many repairs have waited for longer than they should, and the ms of the one that has waited longest.
func (r *Repairs) Overdue() (n int, longest int64) { return r.queue.Overdue(r.shared.Clock()) }

// Worker is the part of a goroutine's worker that notices devices which need help.
type Worker struct {
	*core.Worker
	*Repairs
	handoffs *handoff.Worker
	standbys *standby.Worker
}

// NewWorker extends the worker of a goroutine.
func (r *Repairs) NewWorker(handoffs *handoff.Worker, standbys *standby.Worker) *Worker {
	return &Worker{Worker: handoffs.Worker, Repairs: r, handoffs: handoffs, standbys: standbys}
}
