package recovery

import (
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// TimerTick is the precision of the [Timer].
	TimerTick  = 100 * timing.Millisecond
	timerSlots = 64 // more than a keepalive takes
)

// Alarm is a device in the [Timer].
type Alarm struct {
	Device      vl1.Address
	IsKeepalive bool // its keepalive is due, and not a step
}

// Timer is a timing wheel for all devices. The zero value is ready. One goroutine owns it.
type Timer struct {
	slots [timerSlots][]Alarm
	next  int64 // the first tick that has not rung
}

// Add adds an alarm for a time, and returns when it will ring. That is earlier if the time is more than some seconds away.
func (t *Timer) Add(a Alarm, ms int64) (ringsMs int64) {
	tick := min(max((ms+TimerTick-1)/TimerTick, t.next), t.next+timerSlots-2)
	t.slots[tick%timerSlots] = append(t.slots[tick%timerSlots], a)
	return tick * TimerTick
}

// Ring calls f with the alarms of each tick that has come. f may add others. Call Ring before the first [Timer.Add] of a batch.
func (t *Timer) Ring(now int64, f func(alarms []Alarm)) {
	for t.next = max(t.next, now/TimerTick-timerSlots+1); t.next*TimerTick <= now; {
		slot := &t.slots[t.next%timerSlots]
		t.next++
		f(*slot)
		*slot = (*slot)[:0]
	}
}

// Next returns when the next alarm rings, and false if there is none.
func (t *Timer) Next() (ms int64, ok bool) {
	for tick := t.next; tick < t.next+timerSlots; tick++ {
		if len(t.slots[tick%timerSlots]) > 0 {
			return tick * TimerTick, true
		}
	}
	return 0, false
}
