package faults

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"
)

// event is a fault that has happened. The lock of the trial guards it.
type event struct {
	verb     *verb
	text     string
	machines []*Machine
	others   []*Machine // at the other end of a cut or an impairment
	users    []*Device  // of a member, just before the fault
	loss     float64
	at       time.Time
	ended    time.Time // zero: it lasts, or needs no end

	sinceHello time.Duration // for a client that stops: since its last regular HELLO

	undo  func(context.Context) error // nil: it needs no end
	shows func() bool                 // whether the packets show its effect; nil: the machines have checked that themselves

	isChecked bool // a step has judged its effect
}

// effectWithin is the longest wait for the effect of a fault. Idle members probe each other in turn, which takes up to a minute.
const effectWithin = 2 * time.Minute

// inFlight is the time after a fault in which packets from before it may still be seen.
const inFlight = 500 * time.Millisecond

// record notes that a statement has caused an event.
func (t *Trial) record(s *statement, e *event) {
	e.verb, e.text, e.at = s.verb, strings.Join(s.line.Words, " "), s.began
	t.Lock()
	defer t.Unlock()
	t.events = append(t.events, e)
}

func (e *event) is(verbs ...string) bool { return slices.Contains(verbs, e.verb.form.Verb()) }

func (e *event) isOpen() bool { return e.undo != nil && e.ended.IsZero() }

func (e *event) hits(m *Machine) bool { return slices.Contains(e.machines, m) }

// end undoes the faults that last and match, in the order in which they began. It returns their number.
func (t *Trial) end(ctx context.Context, matches func(*event) bool) (ended int, err error) {
	t.Lock()
	open := slices.DeleteFunc(slices.Clone(t.events), func(e *event) bool { return !e.isOpen() || !matches(e) })
	t.Unlock()
	for _, e := range open {
		t.Lock()
		e.ended = time.Now()
		if e.shows != nil { // a machine that was silent sends again from now on
			hasShown := e.shows()
			e.shows = func() bool { return hasShown }
		}
		t.Unlock()
		err = errors.Join(err, e.undo(ctx))
	}
	return len(open), err
}

func (e *event) lacksEffect() bool { return !e.isChecked && e.shows != nil && !e.shows() }

// awaitsEffect reports whether a fault of this step has not shown in the packets yet, and still may.
func (t *Trial) awaitsEffect() bool {
	t.Lock()
	defer t.Unlock()
	return slices.ContainsFunc(t.events, func(e *event) bool {
		return e.lacksEffect() && e.ended.IsZero() && time.Since(e.at) < effectWithin
	})
}

// takeIneffective returns the faults since the last call that the packets do not show.
func (t *Trial) takeIneffective() (faults []string) {
	t.Lock()
	defer t.Unlock()
	for _, e := range t.events {
		if e.lacksEffect() {
			faults = append(faults, e.text)
		}
		e.isChecked = true
	}
	return slices.Compact(faults)
}

// The checks of effects. Each is made before the fault, or just after it, and is called with the lock held.

// dropsPackets holds when a packet has been dropped for a cause.
func (t *Trial) dropsPackets(why cause) func() bool {
	t.Lock()
	defer t.Unlock()
	before := t.drops[why]
	return func() bool { return t.drops[why] > before }
}

// staysSilent holds while the program of a machine sends nothing.
func staysSilent(m *Machine) func() bool {
	since := time.Now().Add(inFlight)
	return func() bool { return !m.traces.lastData.After(since) }
}

// saysHello holds when a client has sent its first packet. Through TCP, a HELLO cannot be told from other packets.
func saysHello(d *Device) func() bool {
	since := time.Now()
	return func() bool {
		if d.State.NoUDP {
			return !d.traces.lastPacket.Before(since)
		}
		return !d.traces.lastHello.Before(since)
	}
}

// leavesAddress holds when a machine has sent from another IPv4 address. One that is switched off, uses IPv6 or lacks its only relay may
// send nothing there for minutes, so then it is enough that the old address is silent.
func (t *Trial) leavesAddress(m *Machine) func() bool {
	t.Lock()
	defer t.Unlock()
	old, since := m.traces.source, time.Now().Add(inFlight)
	maySendNothing := m.device != nil && (m.device.State.Down || m.device.IPv6 != nil || t.World.LacksRelay(m.name))
	return func() bool { return m.traces.source != old || (maySendNothing && !m.traces.lastIPv4.After(since)) }
}

// isTested holds if a blocked device goes on asking, or is asked. Otherwise the rule on access would judge nothing.
func (t *Trial) isTested(d *Device) func() bool {
	return func() bool {
		return slices.ContainsFunc(t.probes, func(p *Probe) bool { return p.barred && slices.Contains(p.devices(), d) })
	}
}
