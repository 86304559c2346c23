package controller

import (
	"slices"
	"testing"
	"time"
)

func TestEveryReasonHasASchedule(t *testing.T) {
	names := map[string]bool{"": true, "retry": true}
	for r, s := range schedules {
		if names[s.name] || reasonSet(0).with(reason(r)) == 0 {
			t.Errorf("reason %d has the name %q, or does not fit into a set", r, s.name)
		}
		names[s.name] = true
	}
}

// pushTimes returns the seconds at which one device gets a push. events are called at their second, with the last attempt.
func pushTimes(events map[float64]func(q *deliveries, last *attempt, now time.Time)) (times []float64) {
	q, began := newDeliveries(), time.Unix(0, 0)
	var last attempt
	for second := 0.0; second < 100; second += 0.5 {
		now := began.Add(seconds(second)[0])
		if event := events[second]; event != nil {
			event(q, &last, now)
		}
		for p := range priorityCount {
			if a, ok := q.take(p, now); ok {
				last, times = a, append(times, second)
				q.sent(&a, 0, now)
			}
		}
	}
	if len(q.pending)+len(q.timers) > 0 {
		return nil
	}
	return times
}

func TestRetries(t *testing.T) {
	type event = func(*deliveries, *attempt, time.Time)
	device := deviceKey{1, 2}
	cause := func(r reason) event {
		return func(q *deliveries, _ *attempt, now time.Time) { q.toDevice(device, r, 0, now) }
	}
	confirm := func(q *deliveries, last *attempt, _ time.Time) { q.confirm(device, last.update) }
	confirmLate := func(q *deliveries, last *attempt, now time.Time) {
		q.toDevice(device, reasonDevice, 0, now)
		q.confirm(device, last.update)
	}
	for _, c := range []struct {
		name   string
		events map[float64]event
		want   []float64
	}{
		{"confirmed", map[float64]event{0: cause(reasonDevice), 1: confirm}, []float64{0}},
		{"lost once", map[float64]event{0: cause(reasonDevice), 2: confirm}, []float64{0, 1.5}},
		{"never confirmed", map[float64]event{0: cause(reasonDevice)}, []float64{0, 1.5, 4.5, 10.5, 22.5, 46.5}},
		{"bulk", map[float64]event{0: cause(reasonRenewal)}, []float64{0, 3, 12, 39}},
		{"a refusal", map[float64]event{0: cause(reasonRefusal), 2.5: confirm}, []float64{0, 0.5, 1, 2}},
		{"new tags", map[float64]event{0: cause(reasonDeviceTags), 0.5: confirm, 2: confirm}, []float64{0, 1.5}},
		{"an urgent cause follows", map[float64]event{0: cause(reasonRenewal), 1: cause(reasonDevice), 3: confirm}, []float64{0, 1, 2.5}},
		{"the confirmation is of an older push", map[float64]event{0: cause(reasonDevice), 1: confirmLate, 3: confirm}, []float64{0, 1, 2.5}},
	} {
		if got := pushTimes(c.events); !slices.Equal(got, c.want) {
			t.Errorf("%s: pushes at %v, want %v", c.name, got, c.want)
		}
	}
}

func TestOverdue(t *testing.T) {
	device := deviceKey{1, 2}
	change := func(q *deliveries, now time.Time) { q.toDevice(device, reasonDevice, 0, now) }
	check := func(q *deliveries, now time.Time) { q.toDevice(device, reasonCheck, 0, now) }
	answer := func(q *deliveries, _ time.Time) { q.noteAnswer(device) }
	push := func(q *deliveries, now time.Time) {
		a, _ := q.take(priorityDevice, now)
		q.sent(&a, 0, now)
	}
	away := func(q *deliveries, now time.Time) {
		a, _ := q.take(priorityDevice, now)
		q.notAttached(&a, 0, now)
	}
	type steps = []func(*deliveries, time.Time)
	for _, c := range []struct {
		name  string
		steps steps
		want  bool
	}{
		{"sent once", steps{change, push}, false},
		{"sent again", steps{change, push, push}, true},
		{"it is at another member", steps{change, away, away}, false},
		{"it has come back", steps{change, away, push}, false},
		{"it was silent before it left", steps{change, push, push, away}, false},
		{"it was silent before it left, and has come back", steps{change, push, push, away, push}, false},
		{"it has come back, and is silent", steps{change, away, push, push}, true},
		{"sent once for each of two changes", steps{change, push, change, push}, false},
		{"the rules of a check", steps{check, push, push}, false},
		{"the device has restarted and asked", steps{change, push, push, answer}, false},
		{"it has asked before the change", steps{answer, change, push, push}, true},
		{"it has asked between two changes", steps{change, push, answer, change, push, push}, true},
	} {
		q, now := newDeliveries(), time.Unix(0, 0)
		for _, step := range c.steps {
			now = now.Add(time.Minute)
			step(q, now)
		}
		if got := q.isOverdue(device); got != c.want {
			t.Errorf("%s: overdue is %t, want %t", c.name, got, c.want)
		}
	}
}

func TestCauseWhileSending(t *testing.T) {
	q, device, now := newDeliveries(), deviceKey{1, 2}, time.Now()
	q.toDevice(device, reasonDevice, 0, now)
	first, _ := q.take(priorityDevice, now)
	q.toDevice(device, reasonDevice, 0, now)
	if _, ok := q.take(priorityDevice, now); ok {
		t.Error("two workers send to one device at once")
	}
	q.end(&first)
	if _, ok := q.take(priorityDevice, now); !ok {
		t.Error("the cause that came during the attempt is lost")
	}
}

// TestSwitchOvertakesPolicy: a switch of gateways does not wait for the pushes of a policy, also at a device that waits for both.
func TestSwitchOvertakesPolicy(t *testing.T) {
	const devices = 10_000
	c, id := withDevices(t, devices)
	q, now := c.deliveries, time.Now()
	q.toNetwork(id, reasonPolicy, 0, now)
	for targets, ok := q.walkOn(priorityBulk, c.view); ok; targets, ok = q.walkOn(priorityBulk, c.view) {
		q.toTargets(targets)
	}
	q.toDevice(deviceKey{id, devices}, reasonGateway, 0, now)
	a, ok := q.take(priorityRoutes, now)
	if !ok || a.device != devices || !a.reasons.has(reasonPolicy) {
		t.Fatalf("the first urgent attempt: %+v, %t", a, ok)
	}
	q.end(&a)
	others := 0
	for _, ok := q.take(priorityBulk, now); ok; _, ok = q.take(priorityBulk, now) {
		others++
	}
	if others != devices-1 {
		t.Errorf("%d further pushes, want one for each other device", others)
	}
}
