package controller

import (
	"cmp"
	"container/heap"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A configuration is built when it is sent, from the state of that moment. So a delivery need not store one. Each cause of a push takes
// the next serial number, and so does each configuration that is built. A configuration covers all causes with a lower number.

// cause is an event after which devices need a push.
type cause struct {
	reason  reason
	serial  uint64
	since   int64 // time of the log entry, ms; 0: there is none
	isRound bool  // it repeats an earlier cause: see [schedule.rounds]
}

// target is a device that a cause concerns.
type target struct {
	deviceKey
	cause
	formerKey *vl1.PublicKey // of a device that was in a deleted network
}

// delivery is the state of a device from a cause until the device has confirmed a configuration that covers it.
type delivery struct {
	deviceKey
	reasons   reasonSet
	since     int64 // of the oldest cause for which nothing was sent yet
	formerKey *vl1.PublicKey

	causes  int      // so far
	built   uint64   // serial of the first configuration that was built after the latest cause; 0: none yet
	updates []uint32 // IDs of the pushes since then; the confirmation of any of them ends the delivery
	edition edition  // of the first of those pushes
	retries int      // so far
	pushes  int      // attempts that were sent since the latest cause, and since the device came

	isAnswered bool // the device has asked since the latest cause, and was answered

	firstSent time.Time // plus the time for which that push keeps the device busy; zero: none since the device came

	stage stage
	due   time.Time // while it is waiting
}

type stage uint8

const (
	stageReady   stage = iota // it is in the queue of its priority
	stageSending              // a worker has it
	stageWaiting              // for a confirmation, or until it is due
	stageEnded
)

// attempt is one try to bring a device up to date.
type attempt struct {
	deviceKey
	reasons   reasonSet
	since     int64
	formerKey *vl1.PublicKey
	causes    int
	update    uint32 // the lower half of the ID by which the device confirms
	isRetry   bool

	of *delivery // only [deliveries] uses it
}

// deliveries decides when which device gets a push. It sends nothing itself, and reads no clock. Any goroutine may use it.
type deliveries struct {
	woken chan struct{} // holds one; a worker has something to do, or must set its timer again

	mu      sync.Mutex // guards the following
	serial  uint64
	pending map[deviceKey]*delivery
	ready   [priorityCount][]*delivery // may have deliveries that have gone on since
	timers  timers
	walks   map[walkKey]*walk
}

func newDeliveries() *deliveries {
	return &deliveries{woken: make(chan struct{}, 1), pending: map[deviceKey]*delivery{}, walks: map[walkKey]*walk{}}
}

func (q *deliveries) wake() {
	select {
	case q.woken <- struct{}{}:
	default:
	}
}

// toDevice plans a push to one device. since is the time of the log entry behind it, or 0.
func (q *deliveries) toDevice(k deviceKey, r reason, since int64, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(target{deviceKey: k, cause: q.newCause(r, since)})
	q.planRounds(k, r, now)
}

// toNetwork plans a push to all devices of a network.
func (q *deliveries) toNetwork(id vl2.NetworkID, r reason, since int64, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.beginWalk(id, q.newCause(r, since), nil)
	q.planRounds(deviceKey{id, allDevices}, r, now)
}

// toDeletedNetwork plans a push to the devices that a network had in its last state.
func (q *deliveries) toDeletedNetwork(id vl2.NetworkID, last *network.Set, since int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.beginWalk(id, q.newCause(reasonDeletion, since), last)
}

// toTargets plans the pushes to devices that [deliveries.walkOn] has returned.
func (q *deliveries) toTargets(all []target) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range all {
		q.add(t)
	}
}

// allDevices stands for the whole network in a [deviceKey]. No device has this address.
const allDevices vl1.Address = 0

func (q *deliveries) newCause(r reason, since int64) cause {
	q.serial++
	return cause{reason: r, serial: q.serial, since: since}
}

func (q *deliveries) planRounds(k deviceKey, r reason, now time.Time) {
	for _, after := range schedules[r].rounds {
		heap.Push(&q.timers, timer{due: now.Add(after), round: k, reason: r})
	}
}

func (q *deliveries) add(t target) {
	d := q.pending[t.deviceKey]
	switch {
	case d == nil:
		d = &delivery{deviceKey: t.deviceKey, stage: stageWaiting}
		q.pending[t.deviceKey] = d
	case t.isRound && schedules[t.reason].onlyRoutes:
		return // the round looks for devices that were missed
	}
	before := d.reasons
	d.reasons, d.formerKey = d.reasons.with(t.reason), cmp.Or(t.formerKey, d.formerKey)
	if isCovered := d.stage == stageWaiting && d.built > t.serial; isCovered && t.formerKey == nil {
		return // a later push is on its way
	}
	d.causes++
	d.since = cmp.Or(d.since, t.since)
	d.built, d.updates, d.retries, d.pushes, d.isAnswered = 0, nil, 0, 0, false
	if d.stage == stageWaiting || d.stage == stageReady && d.reasons.priority() < before.priority() {
		q.makeReady(d)
	}
}

func (q *deliveries) makeReady(d *delivery) {
	p := d.reasons.priority()
	d.stage, q.ready[p] = stageReady, append(q.ready[p], d)
	q.wake()
}

// take returns the next attempt of a priority. The caller reads the state after this call, and then calls one of sent, notAttached,
// postpone and end.
func (q *deliveries) take(p priority, now time.Time) (a attempt, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fireTimers(now)
	for len(q.ready[p]) > 0 {
		d := q.ready[p][0]
		q.ready[p][0] = nil
		q.ready[p] = q.ready[p][1:]
		if d.stage != stageReady {
			continue
		}
		if len(q.ready[p]) > 0 {
			q.wake() // another worker can help
		}
		q.serial++
		update := rand.Uint32() | 1 // clients take 0 for no ID
		d.stage, d.built, d.updates = stageSending, cmp.Or(d.built, q.serial), append(d.updates, update)
		return attempt{d.deviceKey, d.reasons, d.since, d.formerKey, d.causes, update, d.retries > 0, d}, true
	}
	return attempt{}, false
}

func (q *deliveries) fireTimers(now time.Time) {
	for len(q.timers) > 0 && !q.timers[0].due.After(now) {
		t := heap.Pop(&q.timers).(timer)
		if d := t.delivery; d != nil {
			if d.stage == stageWaiting && d.due.Equal(t.due) {
				q.makeReady(d)
			}
			continue
		}
		c := q.newCause(t.reason, 0)
		c.isRound = true
		if t.round.device == allDevices {
			q.beginWalk(t.round.network, c, nil)
		} else {
			q.add(target{deviceKey: t.round, cause: c})
		}
	}
}

// nextDue returns when the next timer ends.
func (q *deliveries) nextDue() (due time.Time, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.timers) == 0 {
		return time.Time{}, false
	}
	return q.timers[0].due, true
}

// alsoConfirmedBy records another ID by which the device may confirm an attempt.
func (q *deliveries) alsoConfirmedBy(a *attempt, update uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if a.of.causes == a.causes {
		a.of.updates = append(a.of.updates, update)
	}
}

// carries records what an attempt is about to send. A retry may carry more, but the confirmation may be that of the first push.
func (q *deliveries) carries(a *attempt, e edition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if a.of.causes == a.causes && !a.isRetry {
		a.of.edition = e
	}
}

// sent plans the retry of a push. busyFor is how long the device may need before it confirms.
func (q *deliveries) sent(a *attempt, busyFor time.Duration, now time.Time) {
	q.conclude(a, func(d *delivery) {
		d.pushes++
		if d.firstSent.IsZero() {
			d.firstSent = now.Add(busyFor)
		}
		q.planRetry(d, busyFor, now)
	})
}

// notAttached is [deliveries.sent] for a push that was not sent, because the device has not come here yet, or has just left.
func (q *deliveries) notAttached(a *attempt, busyFor time.Duration, now time.Time) {
	q.conclude(a, func(d *delivery) {
		d.firstSent, d.pushes = time.Time{}, 0 // its time at another member is no silence, and that member may have reached it
		q.planRetry(d, busyFor, now)
	})
}

func (q *deliveries) planRetry(d *delivery, busyFor time.Duration, now time.Time) {
	pauses := schedules[d.reasons.leading()].retries
	d.since = 0
	if d.retries >= len(pauses) {
		q.remove(d)
		return
	}
	q.waitUntil(d, now.Add(max(busyFor, pauses[d.retries])))
	d.retries++
}

// postpone plans another attempt after one that has sent nothing.
func (q *deliveries) postpone(a *attempt, until time.Time) {
	q.conclude(a, func(d *delivery) {
		d.built, d.updates = 0, nil
		q.waitUntil(d, until)
	})
}

// end ends a delivery that needs no confirmation.
func (q *deliveries) end(a *attempt) { q.conclude(a, q.remove) }

// conclude calls next with the delivery of an attempt, unless that was confirmed or has got another cause meanwhile.
func (q *deliveries) conclude(a *attempt, next func(*delivery)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch d := a.of; {
	case d.stage == stageEnded:
	case d.causes != a.causes:
		q.makeReady(d)
	default:
		next(d)
	}
}

func (q *deliveries) waitUntil(d *delivery, due time.Time) {
	d.stage, d.due = stageWaiting, due
	heap.Push(&q.timers, timer{due: due, delivery: d})
}

func (q *deliveries) remove(d *delivery) {
	d.stage = stageEnded
	delete(q.pending, d.deviceKey)
}

// confirm ends the delivery to a device that has applied an update, and returns it. ok is false if the update is unknown, or older than
// the latest cause.
func (q *deliveries) confirm(k deviceKey, update uint32) (done delivery, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	d := q.pending[k]
	if d == nil || !slices.Contains(d.updates, update) {
		return done, false
	}
	q.remove(d)
	return *d, true
}

// noteAnswer records that a request of a device was answered. The delivery goes on, because a device confirms no answer.
func (q *deliveries) noteAnswer(k deviceKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if d := q.pending[k]; d != nil {
		d.isAnswered = true
	}
}

// isOverdue reports whether a device has not confirmed a change even though it was sent again. The rules of a check are not a change. A
// device that has asked meanwhile, as after a restart, has probably got the change with the answer.
func (q *deliveries) isOverdue(k deviceKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	d := q.pending[k]
	return d != nil && d.pushes > 1 && !d.isAnswered && !d.reasons.has(reasonCheck)
}

// timer is the end of the pause of a delivery, or the time of a round.
type timer struct {
	due      time.Time
	delivery *delivery // nil: a round

	round  deviceKey
	reason reason
}

// timers implements [heap.Interface]. The earliest timer is the first.
type timers []timer

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].due.Before(t[j].due) }
func (t timers) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t *timers) Push(x any)        { *t = append(*t, x.(timer)) }

func (t *timers) Pop() any {
	last := len(*t) - 1
	x := (*t)[last]
	(*t)[last] = timer{}
	*t = (*t)[:last]
	return x
}
