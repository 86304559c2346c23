package fsm

import (
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// Clock is the cluster's time at one member. It continues from the last entry by the monotonic clock, so the date of the machine does not
// matter. The state machine never reads it. Any goroutine may use it, without locks or allocations.
//
// After a start, the log shows only that a certain time has passed, not how long the member was off. Until [Clock.Confirm], the clock
// therefore takes the machine's date if that is later.
type Clock struct {
	view    *View
	machine MachineClock

	lead      atomic.Int64 // steady time minus [wait.Millis]
	started   atomic.Bool  // lead is set
	confirmed atomic.Bool
}

// Clock returns the cluster's time.
func (v *View) Clock() *Clock { return &v.clock }

// Machine returns the time of this machine, which may be wrong.
func (c *Clock) Machine() time.Time { return c.machine.Now() }

// Now returns the cluster's date. Use it for everything that is compared with dates in the state.
func (c *Clock) Now() time.Time { return time.UnixMilli(c.Steady() + c.view.State().Offsets.Date) }

// Certificates returns the time for certificates of devices, in ms.
func (c *Clock) Certificates() int64 { return c.Steady() + c.view.State().Offsets.Certificates }

// Steady returns the steady time, in ms. Corrections of the date do not affect it.
func (c *Clock) Steady() int64 {
	if c.confirmed.Load() {
		return c.Proven()
	}
	return max(c.Proven(), c.view.State().SteadyAt(c.machine.Now().UnixMilli()))
}

// Proven returns the steady time that has passed for certain, in ms. Leaders stamp entries with it. With an empty log, it is the machine's
// time.
func (c *Clock) Proven() int64 {
	if !c.started.Load() {
		return c.machine.Now().UnixMilli()
	}
	return wait.Millis() + c.lead.Load()
}

// ProvenDate is [Clock.Proven] as a date.
func (c *Clock) ProvenDate() time.Time {
	return time.UnixMilli(c.Proven() + c.view.State().Offsets.Date)
}

// Confirm ends the use of the machine's date. Call it when the clock has been compared with those of the other members, or has followed a
// new entry.
func (c *Clock) Confirm() { c.confirmed.Store(true) }

// Confirmed reports whether [Clock.Confirm] was called.
func (c *Clock) Confirmed() bool { return c.confirmed.Load() }

// Adjust moves the steady time of this member, but not to before the last entry.
func (c *Clock) Adjust(by time.Duration) {
	c.lead.Store(max(c.Proven()+by.Milliseconds(), c.view.State().Steady()) - wait.Millis())
	c.started.Store(true)
}

// follow moves the clock forward to the time of an entry. Old entries, as in a replay, change nothing.
func (c *Clock) follow(steady int64) {
	if steady == 0 {
		return
	}
	lead := steady - wait.Millis()
	if !c.started.Load() {
		c.lead.Store(lead)
		c.started.Store(true)
	}
	for old := c.lead.Load(); lead > old && !c.lead.CompareAndSwap(old, lead); {
		old = c.lead.Load()
	}
}

// MachineClock is the clock of a machine. It is an interface so that [Options] and [View] stay comparable.
type MachineClock interface{ Now() time.Time }

// MachineClockFunc makes a function a [MachineClock]. nil is [time.Now].
type MachineClockFunc func() time.Time

// Now implements [MachineClock].
func (f MachineClockFunc) Now() time.Time {
	if f == nil {
		return time.Now()
	}
	return f()
}
