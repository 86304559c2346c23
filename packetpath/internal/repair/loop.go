package repair

import (
	"context"
	"slices"
	"time"
	"unsafe"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	// tasksPerRound keeps a round short, so that its clock is right and its packets leave.
	tasksPerRound = 1_000
	// signsLevel is the first feature level whose members read [core.KindSigns].
	signsLevel = 7
)

// jobs are those of the pacer that pay for the tasks of each lane but the first.
var jobs = [recovery.LaneCount]pace.Job{
	recovery.Unserved: pace.Resets, recovery.DirectPath: pace.Resets, recovery.Network: pace.Resets, recovery.Precaution: pace.Resets,
	recovery.Pins: pace.Failover, recovery.Calls: pace.Failover, recovery.Greetings: pace.Reconnect,
}

// Loop takes the steps for all devices that need help. One goroutine owns it.
type Loop struct {
	*Worker
	roots otherroots.Worker

	devices  map[vl1.Address]*device
	timer    recovery.Timer
	silence  recovery.Silence
	networks map[vl2.NetworkID]*networkReset

	reviewed   uint32 // the latest failure that the sessions are compared with
	shardsLeft int    // for that
	steps      []fsm.Handoff
	lines      prefetch.Lines
}

// device is the state of a device that needs help, with the paths that it refers to.
type device struct {
	recovery.State
	address vl1.Address
	s       *session.Session // as of this step; nil: it has none
	alarmMs int64            // when its alarm rings; 0: it has none

	tested  [2]*session.Path // by address family
	offered *session.Path    // nil: no offer runs
	stranded
}

// NewLoop returns a loop that owns the worker.
func NewLoop(w *Worker, roots otherroots.Worker) *Loop {
	return &Loop{Worker: w, roots: roots, devices: map[vl1.Address]*device{}, networks: map[vl2.NetworkID]*networkReset{}}
}

// Run takes the steps until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.queue.Ready():
		case <-timer.C:
		}
		if nextMs, ok := l.Round(); ok {
			timer.Reset(time.Duration(nextMs-l.Clock()) * time.Millisecond)
		}
	}
}

// Round does what is due, and returns when more is. It returns false if only a new task can change that.
func (l *Loop) Round() (nextMs int64, ok bool) {
	l.Begin()
	l.timer.Ring(l.Now, l.ring)
	l.reviewShard()
	l.resetNetworks()
	isWaiting := l.takeTasks()
	for _, m := range l.signsOut.Due(l.Now) {
		l.sendSigns(m)
	}
	l.handoffs.End()
	l.handoffs.Propose(l.steps)
	l.steps = l.steps[:0]

	if isWaiting || len(l.networks) > 0 || !l.signsOut.IsIdle() {
		return (l.Now/recovery.TimerTick + 1) * recovery.TimerTick, true
	}
	return l.timer.Next()
}

// sendSigns sends a message of the outbox. Older members need a message for each sign, without its reason, and confirm none.
func (l *Loop) sendSigns(m recovery.Message) {
	if l.View.State().Feature() >= signsLevel {
		l.Notify(m.To, core.KindSigns, m.Body)
		return
	}
	for sign := range recovery.Signs(m.Body) {
		kind := core.KindRetest
		if sign.Reason == recovery.PathBroken {
			kind = core.KindKnock
		}
		l.NotifyAbout(m.To, kind, session.PeerFamily{Peer: sign.Device, V6: sign.IsIPv6})
	}
	l.signsOut.Confirm(m.To, recovery.Receipt(m.Body))
}

func (l *Loop) ring(alarms []recovery.Alarm) {
	for batch := range slices.Chunk(alarms, session.VisitBatch) {
		l.prefetch(batch)
		for _, a := range batch {
			if a.IsKeepalive {
				l.checkKeepalive(a.Device)
			} else if d := l.devices[a.Device]; d != nil && d.alarmMs <= l.Now {
				d.alarmMs = 0
				l.step(task{device: a.Device})
			}
		}
	}
}

// prefetch loads what the alarms need while the keepalives are regular.
func (l *Loop) prefetch(alarms []recovery.Alarm) {
	for _, a := range alarms {
		l.lines.Add(unsafe.Pointer(l.Sessions.Home(a.Device)))
	}
	l.lines.Fetch()
	var sessions [session.VisitBatch]*session.Session
	for i, a := range alarms {
		sessions[i] = l.Sessions.Get(a.Device)
	}
	session.PrefetchKeepalives(sessions[:len(alarms)], &l.lines)
}

// reviewShard compares some sessions with a new failure, without waiting for their visits.
func (l *Loop) reviewShard() {
	if latest := l.failures.Latest(); latest != l.reviewed {
		l.Add(stats.Sweeps, l.failures.SweepsSince(l.reviewed))
		l.reviewed, l.shardsLeft = latest, session.Shards
	}
	for seen := 0; l.shardsLeft > 0 && seen < tasksPerRound; {
		l.shardsLeft--
		l.Sessions.Each(l.shardsLeft, func(s *session.Session) {
			seen++
			l.noteOtherFamily(s)
			l.review(s)
		})
	}
	if l.shardsLeft > 0 {
		l.queue.Wake()
	}
}

// noteOtherFamily records the member that has the other address family of a device. If that one has failed, the device may relay there,
// and no standby offers itself.
func (l *Loop) noteOtherFamily(s *session.Session) {
	for _, v6 := range [2]bool{false, true} {
		if member := l.MemberOf(s.ID.Address, v6); member != 0 && !l.Around.Hears(member) && member != l.Member {
			s.Recovery.NoteFormer(member)
		}
	}
}

// takeTasks takes the most urgent tasks that the pacer allows, and reports whether others wait.
func (l *Loop) takeTasks() (isWaiting bool) {
	l.Pacer.Limit(pace.Failover, failoverLimit(l.View.State()))
	left := tasksPerRound
	for lane := range recovery.LaneCount {
		for ; left > 0 && l.queue.Len(lane) > 0; left-- {
			isPaced := lane != recovery.Prompt
			if isPaced && !l.Pacer.Allows(jobs[lane], l.Now) {
				isWaiting = true
				break
			}
			t := l.queue.Take(lane)
			if l.isOutdated(t, lane) {
				continue
			}
			if isPaced {
				l.Pacer.Spend(jobs[lane])
			}
			l.do(t, lane)
		}
	}
	if left == 0 {
		l.queue.Wake()
	}
	return isWaiting
}

// isOutdated reports whether a task is the turn of a device that no longer waits in that lane.
func (l *Loop) isOutdated(t task, lane recovery.Lane) bool {
	if t.Kind != recovery.CallTurn {
		return false
	}
	d := l.devices[t.device]
	return d == nil || d.waitsIn != lane
}

func (l *Loop) do(t task, lane recovery.Lane) {
	s := l.Sessions.Get(t.device)
	switch {
	case t.job == oweReset:
		l.oweAtItsMember(t.Reason, t.device)
	case t.job == askOthers && s != nil:
		l.askOthersToTake(s, t.at)
	case t.job == watchKeepalives && s != nil:
		l.watchKeepalive(s)
	case t.Kind == recovery.ResetTurn && s != nil:
		s.Recovery.SetQueued(lane, false)
		l.step(t)
	case t.job == takeStep:
		l.step(t)
	}
}

// step takes one step for a device.
func (l *Loop) step(t task) {
	d := l.devices[t.device]
	if d == nil {
		d = &device{address: t.device}
	}
	d.s = l.standbys.SessionOrParked(t.device)
	event := l.admit(d, t)
	if l.Fenced.Load() { // the other members take its devices
		l.leaveSearch(d)
		d.State, event = recovery.State{}, recovery.Event{}
	}

	var facts recovery.Facts
	facts.Tested = l.describeTests(d)
	facts.Where = l.locate(d)
	line := l.lineOf(d)
	facts.Line, facts.Owed = l.describeLine(d, line), l.owedNow(d)
	orders := recovery.Step(&d.State, event, &facts, l.Now)

	l.carryOutTests(d, orders.Tests)
	l.carryOutSearch(d, &orders)
	l.carryOutReset(d, orders.Reset, line)
	if orders.Announce != 0 && d.s != nil {
		l.resetPeers(orders.Announce.First(), d.s)
	}
	l.keep(d, orders.NextMs)
}

// admit notes the path or the failure that a task names, and returns its event.
func (l *Loop) admit(d *device, t task) recovery.Event {
	switch {
	case t.Kind == recovery.Stranded || t.Kind == recovery.CallTurn:
		return l.admitStranded(d, t)
	case d.s == nil:
		return recovery.Event{}
	case t.Kind == recovery.Doubted && !d.IsTesting(t.Family):
		d.tested[t.Family] = t.at
	case t.Kind == recovery.Offered:
		d.offered = t.at
	}
	return t.Event
}

// keep keeps the state of a device until its next step, or forgets it.
func (l *Loop) keep(d *device, nextMs int64) {
	if d.s != nil {
		d.s.Recovery.SetAwaited(d.IsStranded() || d.IsResetting())
	}
	if !d.IsOffering() {
		d.offered = nil
	}
	if nextMs == 0 {
		delete(l.devices, d.address)
		return
	}
	l.devices[d.address] = d
	if d.alarmMs == 0 || nextMs < d.alarmMs {
		d.alarmMs = l.timer.Add(recovery.Alarm{Device: d.address}, nextMs)
	}
}
