package world

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"
)

// Members log each push with its reasons. The model judges each reason by what it has done to the network, and by what the device held.
// A reason that it has no rule for fails the test.

const (
	// pushWithin is how long after its cause a push may come. A member that does not know the routes of a device waits 96 s for a request.
	pushWithin = 100 * time.Second
	// gatewayRounds is how long members look for devices that have missed a switch.
	gatewayRounds = time.Minute
	// retriesWithin is how long a member repeats a push.
	retriesWithin = 47 * time.Second
	// inFlight is longer than any datagram is on its way.
	inFlight = 100 * time.Millisecond
)

// pushCause is a change that gives each member a reason for one push to a device.
type pushCause struct {
	reason       string
	device       *laptop
	began, ended time.Time
}

// configPush is a configuration that a member has sent by itself.
type configPush struct {
	pushChannel
	at      time.Time
	reasons []string
	isRetry bool

	// What the device held at that time.
	hasRightRoutes bool
	lastCalled     time.Time // by a member that wanted to see its certificate
	isDue          bool      // that certificate was old enough for a renewal
}

// pushChannel leads from one run of a member to a device.
type pushChannel struct {
	host   *host
	member *incarnation
	device *laptop
}

// pushLog passes on the log of a member, and gives its pushes to the model.
type pushLog struct {
	slog.Handler
	record func(values map[string]string)
}

func (l pushLog) Enabled(context.Context, slog.Level) bool { return true }

func (l pushLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "pushed to a device" {
		values := map[string]string{}
		r.Attrs(func(a slog.Attr) bool {
			values[a.Key] = a.Value.String()
			return true
		})
		l.record(values)
	}
	if !l.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return l.Handler.Handle(ctx, r)
}

func (m *deliveryModel) recordPush(h *host, by *incarnation, values map[string]string) {
	i := slices.IndexFunc(m.users, func(u *laptop) bool { return u.id.Address.String() == values["peer"] })
	if l := h.running(); i < 0 || l == nil || l != by { // a member that was killed runs a moment longer
		return
	}
	u := m.users[i]
	m.note(fmt.Sprintf("    %s pushes to device %d for %s, retry %s", h.name, u.n, values["reason"], values["retry"]))
	u.mu.Lock()
	defer u.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	shortestUse := u.window * 3 / 16 // of a certificate by a member
	m.pushes = append(m.pushes, &configPush{
		pushChannel: pushChannel{h, by, u}, at: time.Now(),
		reasons: strings.Split(values["reason"], ","), isRetry: values["retry"] == "true",
		hasRightRoutes: maps.Equal(m.resolve(u), m.via),
		lastCalled:     u.called, isDue: u.called.UnixMilli()-u.presented > shortestUse,
	})
}

// pushJudge goes through all pushes in the order of their time. The lock of the model is held.
type pushJudge struct {
	*deliveryModel
	previous map[pushChannel]*configPush
	spent    map[pushChannel][]*pushCause
}

// judgePushes checks each push against its reasons, and that no other push has arrived. It returns how often each reason was given.
func (m *deliveryModel) judgePushes() map[string]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	j, counts := pushJudge{m, map[pushChannel]*configPush{}, map[pushChannel][]*pushCause{}}, map[string]int{}
	for _, p := range m.pushes {
		if fault := j.judge(p); fault != "" {
			m.Errorf("%s: %s pushes to device %d for %q: %s", p.at.Format(historyTime), p.host.name, p.device.n, p.reasons, fault)
		}
		for _, reason := range p.reasons {
			counts[reason]++
		}
		if p.isRetry {
			counts["retry"]++
		}
	}
	for _, a := range m.arrivals {
		if a.isPush && !slices.ContainsFunc(m.pushes, a.brings) {
			m.Errorf("%s: device %d gets a push for which no member has named a reason", a.at.Format(historyTime), a.device.n)
		}
	}
	return counts
}

// brings reports whether an arrival is that of a push.
func (a arrival) brings(p *configPush) bool {
	return a.isPush && a.device == p.device && a.from == p.host.v4 && isWithin(p.at, a.at, inFlight)
}

// isWithin reports whether an event follows another one, by at most a limit.
func isWithin(first, second time.Time, limit time.Duration) bool {
	return !second.Before(first) && second.Sub(first) <= limit
}

// follows reports whether a time is shortly after one of some events. The model may have learned of the event a little later.
func follows(events []time.Time, at time.Time, within time.Duration) bool {
	return slices.ContainsFunc(events, func(event time.Time) bool { return isWithin(event.Add(-modelLag), at, modelLag+within) })
}

// judge returns what is wrong with a push, or "".
func (j pushJudge) judge(p *configPush) string {
	previous := j.previous[p.pushChannel]
	isOpen := previous != nil && !j.wasConfirmed(previous, p.at)
	j.previous[p.pushChannel] = p
	// Another retry is judged like a first push: the attempts before it may have found no path to the device, and have sent nothing.
	if p.isRetry && isOpen && slices.Equal(p.reasons, previous.reasons) && isWithin(previous.at, p.at, retriesWithin) {
		return ""
	}
	isNew := false
	for _, reason := range p.reasons {
		switch {
		case j.holds(reason, p, previous, isOpen):
			isNew = true
		case reason == "gateway" && follows(j.routingEvents, p.at, gatewayRounds+pushWithin): // true, but no reason for a push by itself
		case !isOpen || !slices.Contains(previous.reasons, reason): // a delivery keeps its reasons until it is confirmed
			return fmt.Sprintf("nothing gives the reason %q", reason)
		}
	}
	if !isNew {
		return "all its reasons have had their push"
	}
	return ""
}

// wasConfirmed reports whether the member had the confirmation of a push at some time.
func (j pushJudge) wasConfirmed(p *configPush, by time.Time) bool {
	a, hasArrived := j.arrivalOf(p)
	return hasArrived && a.at.Add(inFlight).Before(by) && !slices.Contains(j.lostAnswers[p.device], a.at)
}

// arrivalOf returns the arrival of a push. Several pushes may be on their way at once, so each arrival counts for one, the oldest first.
func (j pushJudge) arrivalOf(p *configPush) (arrival, bool) {
	left := slices.Clone(j.arrivals)
	for _, other := range j.pushes {
		if other.pushChannel != p.pushChannel {
			continue
		}
		i := slices.IndexFunc(left, func(a arrival) bool { return a.brings(other) })
		switch {
		case i >= 0 && other == p:
			return left[i], true
		case i >= 0:
			left = slices.Delete(left, i, i+1)
		}
	}
	return arrival{}, false
}

// holds reports whether a reason is true. isOpen says that the member lacks the confirmation of its push before.
func (j pushJudge) holds(reason string, p, previous *configPush, isOpen bool) bool {
	switch reason {
	case "network", "device":
		return j.spend(reason, p)
	case "renewal":
		return p.isDue && isWithin(p.lastCalled, p.at, pushWithin)
	case "gateway":
		knowsRoutes := previous != nil && !isOpen && !j.mayHaveForgotten(previous, p.at)
		return j.followsSwitch(p.at, gatewayRounds+pushWithin) && !(p.hasRightRoutes && knowsRoutes)
	case "reroute":
		// A member that could not send the step after its interim one does not know that another member has sent it.
		owesLastStep := p.isRetry && previous != nil && j.wasInterim(previous)
		return !p.hasRightRoutes || isOpen || owesLastStep
	}
	return false
}

// wasInterim reports whether a push has arrived as the first of the two steps that change a wrong route.
func (j pushJudge) wasInterim(p *configPush) bool {
	a, hasArrived := j.arrivalOf(p)
	return hasArrived && a.isInterim && !p.hasRightRoutes && !slices.Contains(p.reasons, "reroute")
}

// spend reports whether a change has not had its push on this channel yet. A push also covers all changes that its member must have known.
func (j pushJudge) spend(reason string, p *configPush) (found bool) {
	for _, c := range j.causes {
		isDue := c.reason == reason && c.device == p.device && !p.at.Before(c.began) && p.at.Sub(c.ended) <= pushWithin
		if !isDue || slices.Contains(j.spent[p.pushChannel], c) {
			continue
		}
		if !found || p.at.Sub(c.ended) > time.Second {
			j.spent[p.pushChannel] = append(j.spent[p.pushChannel], c)
		}
		found = true
	}
	return found
}

// followsSwitch also counts the failure and the return of a spare gateway, because devices redirect packets away from one that has failed.
func (j pushJudge) followsSwitch(at time.Time, within time.Duration) bool {
	return follows(slices.Concat(j.switched[internet], j.switched[behindGateways], j.failures), at, within)
}

// mayHaveForgotten reports whether a confirmed push no longer tells its member that the device has the right routes.
func (j pushJudge) mayHaveForgotten(p *configPush, at time.Time) bool {
	return j.followsSwitch(at, at.Sub(p.at)) || follows(j.moves[p.device], at, at.Sub(p.at))
}
