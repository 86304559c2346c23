package controller

import (
	"context"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/wait"
)

// clock provides the issue time of certificates, in ms. Devices refuse a certificate that is older than the last one that they saw, and any
// member may issue the next one. So all members follow the cluster's time for certificates, which never goes back.
//
// Devices can still get later certificates: from a member that starts alone with a wrong clock, or from the controller before a takeover or
// a restore. Then the cluster's time must catch up with them: see [Controller.keepUp].
type clock struct {
	view   *fsm.View
	opened time.Time

	mu       sync.Mutex // guards the following
	latest   int64      // the latest time that was issued or presented here; 0: the cluster's time is as late
	latestAt int64      // when that was, by [wait.Millis]
}

const (
	// confirmWithin is how long a member that has started waits for the cluster's time. Then it trusts the clock of its machine.
	confirmWithin = 10 * time.Second
	// maxPresented is how far, in ms, a regular certificate can be ahead, such as that of a device that was just let in again.
	maxPresented = 30_000
)

// doubtful reports whether this member has just started, and only its machine's clock claims that much time has passed.
func (c *clock) doubtful() bool {
	cluster := c.view.Clock()
	return !cluster.Confirmed() && time.Since(c.opened) < confirmWithin && cluster.Steady()-cluster.Proven() > maxHeld
}

// peek returns the time without the promise that it never goes back.
func (c *clock) peek() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.cluster(), c.running())
}

// now returns the time for a certificate.
func (c *clock) now() int64 { return c.atLeast(0) }

// atLeast moves the clock forward to t, and returns its time.
func (c *clock) atLeast(t int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latest, c.latestAt = max(t, c.cluster(), c.running()), wait.Millis()
	return c.latest
}

func (c *clock) cluster() int64 {
	if c.doubtful() {
		return c.view.Clock().Proven() + c.view.State().Offsets.Certificates
	}
	return c.view.Clock().Certificates()
}

// running returns the latest time plus what has passed since, or 0. The lock is held.
func (c *clock) running() int64 {
	if c.latest == 0 {
		return 0
	}
	return c.latest + wait.Millis() - c.latestAt
}

// ahead returns this member's time if that is ahead of the cluster's. It drops a small lead, which would otherwise grow by drift.
func (c *clock) ahead() (t int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t = c.running(); t > c.cluster()+maxHeld {
		return t, true
	}
	c.latest = 0
	return 0, false
}

// sawLater handles a time that a device's certificates have, or must exceed. Before the cluster can follow, this member keeps to the
// cluster's time, because its devices must agree with those of the others.
func (c *clock) sawLater(t int64) {
	if !c.view.Clock().Confirmed() || c.view.State().Feature() >= fsm.ClockLevel {
		c.atLeast(t)
	}
}

// keepUp raises the cluster's time for certificates whenever this member is ahead of it, until ctx ends.
func (c *Controller) keepUp(ctx context.Context) {
	const every, within = time.Second, 5 * time.Second
	for wait.Tick(ctx, every) {
		if !c.view.Clock().Confirmed() {
			continue
		}
		to, ahead := c.clock.ahead()
		if !ahead || c.view.State().Feature() < fsm.ClockLevel {
			continue
		}
		by := time.Duration(to-c.view.Clock().Certificates()) * time.Millisecond
		attempt, cancel := context.WithTimeout(ctx, within)
		_, err := c.log.Propose(attempt, &fsm.RaiseCertificateTime{To: to})
		cancel()
		if err == nil {
			c.out.Warn("devices have certificates from the future: all certificates are now dated later", "duration", by)
		}
	}
}

// needsNewCertificates reports whether a step of the time could make the devices of a network refuse the certificates from before it.
// The window has room for smaller steps. A member makes one when it has restarted, and learns how long it was down.
func needsNewCertificates(stepMs int64, window time.Duration) bool {
	return stepMs > window.Milliseconds()/4
}

// followTime gives all devices new certificates after a large step of the time.
func (f *follower) followTime(state *fsm.State) {
	if state.Offsets.Certificates != f.certificateOffset {
		f.certificateOffset = state.Offsets.Certificates
		for id := range f.shutOut { // a device that is out may have one of the later certificates, too
			f.shutOut.repeat(id, state.CertificateTime())
		}
	}
	lead := f.clock.peek() - wait.Millis()
	if step := lead - f.clockLead; needsNewCertificates(step, network.MinWindow) {
		for n := range state.Networks.Networks() {
			if needsNewCertificates(step, n.EffectiveWindow()) {
				f.deliveries.toNetwork(n.ID, reasonClock, 0, time.Now())
			}
		}
	}
	f.clockLead = lead
}

// steady returns the time, in ms, by which members record and compare when they heard a device.
func (c *Controller) steady() int64 { return c.view.Clock().Steady() }

// date returns the cluster's date, in ms since 1970.
func (c *Controller) date() int64 { return c.view.Clock().Now().UnixMilli() }
