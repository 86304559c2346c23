package faults

import (
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// The conditions of the known limits. They read the events and the traces of a trial, whose lock the caller holds.

// outage is the outage of a probe, seen from one of its devices.
type outage struct {
	judge.Outage
	trial  *Trial
	probe  *Probe
	device *Device
}

const (
	// sameMoment allows for the interval of a probe, and for the time that a real machine needs for a fault.
	sameMoment = 2 * time.Second
	// usualSearch is the time in which a client sends its member a request anyway.
	usualSearch = 5500 * time.Millisecond
	// deadPathLasts is what the 19 s for which a client uses a silent path add to the rule, with its next tick.
	deadPathLasts = 15 * time.Second
	// standbyWithin is the time in which a member has asked a standby again.
	standbyWithin = 35 * time.Second
	heavyLoss     = 0.2
)

// last returns the last event that matches, if it has happened at most so long before the outage or in its first seconds.
func (o *outage) last(within time.Duration, matches func(*event) bool) *event {
	from, until := o.Began().Add(-within), o.Began().Add(min(o.Length, Noticed))
	for _, e := range slices.Backward(o.trial.events) {
		if e.at.Before(from) {
			break
		}
		if !e.at.After(until) && matches(e) {
			return e
		}
	}
	return nil
}

// hasEnded reports whether a fault that matches has ended at most so long before the outage, or in its first seconds.
func (o *outage) hasEnded(within time.Duration, matches func(*event) bool) bool {
	return slices.ContainsFunc(o.trial.events, func(e *event) bool {
		return matches(e) && e.ended.After(o.Began().Add(-within)) && e.ended.Before(o.Began().Add(sameMoment))
	})
}

// ownFault returns a fault of the device.
func (o *outage) ownFault(within time.Duration, verbs ...string) *event {
	return o.last(within, func(e *event) bool { return e.is(verbs...) && e.hits(&o.device.Machine) })
}

// isFailure reports whether a member has stopped serving without a warning.
func (e *event) isFailure() bool {
	return e.is("kill", "freeze", "unplug", "close-port", "close-port-ipv4")
}

func (e *event) member() *Member { return e.machines[0].member }

// isBetween reports whether a fault is on the link of two machines.
func (e *event) isBetween(a, b *Machine) bool {
	return (e.hits(a) && slices.Contains(e.others, b)) || (e.hits(b) && slices.Contains(e.others, a))
}

// failureOfOwnMember returns the failure of a member of the device with which the outage has begun.
func (o *outage) failureOfOwnMember() *event {
	return o.last(sameMoment, func(e *event) bool { return e.isFailure() && slices.Contains(e.users, o.device) })
}

// failureWithoutSecondCluster is failureOfOwnMember, if no member of another cluster works.
func (o *outage) failureWithoutSecondCluster() *event {
	e := o.failureOfOwnMember()
	if e == nil || slices.ContainsFunc(o.trial.fleet(), func(m *Member) bool { return m.Cluster != e.member().Cluster && !m.State.Down }) {
		return nil
	}
	return e
}

// untilNextHello excuses an outage until the client has visited its roots twice, or has left its dead direct paths.
func (o *outage) untilNextHello() time.Duration { return min(o.Length, 2*helloDueUntil) }

func (o *outage) whileRelayIsCutOff() (longest time.Duration) {
	if !o.device.OnlyTCP {
		return 0
	}
	relay := &o.trial.Member(o.device.Relay).Machine
	isMember := func(m *Machine) bool { return m.member != nil }
	for _, e := range o.trial.events {
		isApart := (e.hits(relay) && slices.ContainsFunc(e.others, isMember)) ||
			(slices.Contains(e.others, relay) && slices.ContainsFunc(e.machines, isMember))
		if e.is("cut") && isApart {
			longest = max(longest, o.overlap(e.at, e.ended))
		}
	}
	return longest
}

func (o *outage) whileSurvivorsAreApart() (longest time.Duration) {
	left := slices.DeleteFunc(slices.Clone(o.trial.fleet()), func(m *Member) bool { return m.State.Down })
	if o.probe.lastApart.IsZero() || len(left) != 2 || left[0].Cluster != left[1].Cluster {
		return 0
	}
	for _, e := range o.trial.events {
		if e.is("cut") && e.isBetween(&left[0].Machine, &left[1].Machine) {
			longest = max(longest, min(o.overlap(e.at, e.ended), o.overlap(e.at, o.probe.lastApart)))
		}
	}
	return longest
}

func (o *outage) whileTCPBacksOff() (longest time.Duration) {
	if !o.device.OnlyTCP {
		return 0
	}
	relay, device := &o.trial.Member(o.device.Relay).Machine, &o.device.Machine
	for _, e := range o.trial.events {
		if e.loss < heavyLoss || !e.isBetween(relay, device) {
			continue
		}
		until := e.ended
		if !until.IsZero() {
			until = until.Add(until.Sub(e.at))
		}
		longest = max(longest, o.overlap(e.at, until))
	}
	return longest
}

// overlap returns how much of the outage lies in a time. A zero until has not come yet.
func (o *outage) overlap(from, until time.Time) time.Duration {
	if until.IsZero() || until.After(o.Ended) {
		until = o.Ended
	}
	if from.Before(o.Began()) {
		from = o.Began()
	}
	return until.Sub(from)
}

// whileUnheard returns the time from an event until a packet of the device has arrived, if that is longer than usual.
func (o *outage) whileUnheard(since *event, arrived time.Time) time.Duration {
	if arrived.Before(since.at) {
		arrived = o.Ended
	}
	if unheard := arrived.Sub(since.at); unheard > usualSearch {
		return unheard
	}
	return 0
}

func (o *outage) whileUnseenAtNewAddress() time.Duration {
	renumbered := o.last(sameMoment, func(e *event) bool { return e.is("renumber") && o.device.sharesRouter(e.machines[0].device) })
	if renumbered == nil || o.last(Noticed, (*event).isFailure) == nil {
		return 0
	}
	return o.whileUnheard(renumbered, o.device.traces.arrivedAt)
}

// sharesRouter reports whether two devices have the same router. other may be nil.
func (d *Device) sharesRouter(other *Device) bool {
	return d == other || (other != nil && d.LAN != "" && d.LAN == other.LAN)
}

func (o *outage) whileSearchingMember() time.Duration {
	restarted, failure := o.ownFault(sameMoment, "restart"), o.last(Noticed, (*event).isFailure)
	if restarted == nil || failure == nil {
		return 0
	}
	return o.whileUnheard(restarted, o.device.traces.reachedAt(failure.member().Cluster))
}

func (o *outage) whileUnseenWithoutIPv6() time.Duration {
	const within = 5 * time.Second
	broken, renumbered := o.ownFault(sameMoment, "break-ipv6"), o.ownFault(within+sameMoment, "renumber")
	if broken == nil || renumbered == nil || broken.at.Sub(renumbered.at) > within {
		return 0
	}
	return o.whileUnheard(renumbered, o.device.traces.arrivedAt)
}

func (o *outage) hasWoken(within time.Duration) bool {
	return o.hasEnded(within, func(e *event) bool { return e.is("sleep") && e.hits(&o.device.Machine) })
}

func (o *outage) followsWake() bool {
	const natCloses = 30 * time.Second
	hasSleptLong := func(e *event) bool {
		return e.is("sleep") && e.hits(&o.device.Machine) && e.ended.Sub(e.at) >= natCloses
	}
	return o.failureOfOwnMember() != nil && o.hasEnded(10*time.Second, hasSleptLong)
}

func (o *outage) followsWakeOnOldLinux() bool {
	return o.device.OnlyTCP && o.trial.Member(o.device.Relay).HasOldLinux && o.hasWoken(sameMoment)
}

func (o *outage) followsTwoDeaths() bool {
	own := o.failureWithoutSecondCluster()
	return own != nil && o.last(sameMoment, func(e *event) bool { return e.isFailure() && e.member() != own.member() }) != nil
}

func (o *outage) followsArrival() bool { return o.hasNewStandby(standbyWithin) }

// followsLongPause allows for two keepalives, which show the mode of the client, and for one pause.
func (o *outage) followsLongPause() bool {
	const triedWithin = 2 * time.Minute
	return o.device.LowBandwidth && o.device.NAT == internet.Forgetful && o.hasNewStandby(triedWithin)
}

// hasNewStandby reports whether a device has got another standby within a time before its member has failed, without a second cluster.
func (o *outage) hasNewStandby(within time.Duration) bool {
	own := o.failureWithoutSecondCluster()
	if own == nil {
		return false
	}
	hasMovedIt := func(e *event) bool {
		return e != own && (slices.Contains(e.users, o.device) || (e.is("restart") && e.hits(&o.device.Machine)))
	}
	return o.last(within, hasMovedIt) != nil || o.hasEnded(within, func(e *event) bool { return e.is("kill", "stop") })
}

func (o *outage) followsLossOfStandby() bool {
	const regainedWithin = 5 * time.Second
	return o.device.Gateway && o.failureWithoutSecondCluster() != nil && o.ownFault(regainedWithin, "restart-router") != nil
}

func (o *outage) followsLoss() bool {
	failure := o.last(sameMoment, (*event).isFailure)
	return failure != nil && slices.ContainsFunc(o.trial.events, func(e *event) bool {
		m := failure.machines[0]
		isRecent := e.ended.IsZero() || failure.at.Sub(e.ended) < time.Minute
		return e.loss >= heavyLoss && isRecent && (e.hits(m) || slices.Contains(e.others, m))
	})
}

func (o *outage) followsRestartInLAN() bool {
	return o.probe.To != nil && o.probe.From.sharesRouter(o.probe.To) && o.ownFault(sameMoment, "restart") != nil
}

// followsChangeAtPeerOfPhone also covers a phone that turns to the dead path some seconds later, because it has measured a shorter latency.
func (o *outage) followsChangeAtPeerOfPhone() bool {
	isWithPhone := o.probe.To != nil && (o.probe.From.Phone || o.probe.To.Phone)
	return isWithPhone && !o.device.Phone && o.ownFault(deadPathLasts, "restart", "renumber") != nil
}

func (o *outage) followsRestartAtHello() bool {
	e := o.ownFault(sameMoment, "restart")
	if e == nil {
		return false
	}
	isDue, wasJustSent := e.sinceHello >= helloDueFrom && e.sinceHello <= helloDueUntil, e.sinceHello < sameMoment
	return isDue || wasJustSent
}

func (o *outage) followsRestartWithLostPartners() bool {
	const smallNetwork = 64
	d := o.device
	hasRestartedItsMember := func(e *event) bool { return e.is("kill", "stop") && slices.Contains(e.users, d) }
	return len(o.trial.Devices) > smallNetwork && !d.Gateway && o.ownFault(sameMoment, "restart") != nil &&
		slices.ContainsFunc(o.trial.events, hasRestartedItsMember)
}

// whileDirectPathsAreDead is for a restart that no reset follows. A peer leaves a dead path after 19 s, if it has another one.
func (o *outage) whileDirectPathsAreDead() time.Duration {
	if o.ownFault(sameMoment, "restart-router") != nil {
		return o.untilNextHello()
	}
	return deadPathLasts
}
