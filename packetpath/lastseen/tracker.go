package lastseen

import (
	"maps"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	// doubtFor limits how long trouble among the members delays an alert. A member that is cut off cannot be told from a dead one, and may
	// still serve its devices.
	doubtFor = hour
	// stalledAfter is a pause between two ticks that shows that the leader itself did not run.
	stalledAfter = minute
)

// Tracker is the memory of one leader. It has the time of the latest request of each device, also if the member that received it has
// since restarted. It also knows when the leader may have missed requests. It belongs to one goroutine.
type Tracker struct {
	latest map[vl2.NetworkID]map[vl1.Address]int64 // the details of these requests are in the log

	members        uint64 // identifies the states of the members
	ticked         int64
	disturbed      int64 // the last event after which devices may need time to find a member
	lastChange     int64 // of the members; later than disturbed while a member keeps crashing
	unsettledSince int64 // the first of the changes that have followed each other closely
	missingSince   int64 // since when a member does not answer; 0: all answer

	deafSince   int64   // since when the cluster's uplink seems to be down; 0: it does not
	hearing     Hearing // during that time
	lastOutage  Gap     // of the uplink, after its end
	holdsAlerts bool
}

// NewTracker returns the tracker of a member that has just become the leader.
func NewTracker(now int64) *Tracker {
	return &Tracker{latest: map[vl2.NetworkID]map[vl1.Address]int64{}, ticked: now, disturbed: now}
}

// Tick must be called every few seconds. members is a value that changes when a member starts, stops, joins or leaves.
func (t *Tracker) Tick(now int64, members uint64) {
	switch {
	case now < t.ticked-stalledAfter: // the date was set back
		*t = *NewTracker(now)
	case now > t.ticked+stalledAfter:
		t.disturbed = now
	}
	if members != t.members {
		t.noteChange(now)
	}
	t.ticked, t.members = now, members
}

func (t *Tracker) noteChange(now int64) {
	if now-t.lastChange > 2*OnlineFor {
		t.unsettledSince = now
	}
	t.lastChange = now
	if now-t.unsettledSince < doubtFor {
		t.disturbed = now
	}
}

// noteAnswers records whether all members have answered a poll.
func (t *Tracker) noteAnswers(now int64, complete bool) {
	switch {
	case complete && t.missingSince != 0:
		t.missingSince = 0
		t.noteChange(now)
	case !complete && t.missingSince == 0:
		t.missingSince = now
		t.noteChange(now)
	}
}

// noteSighting returns the latest request of a device. d has the one that the members have just reported.
func (t *Tracker) noteSighting(d *Device, now int64) Sighting {
	s, known := d.Last, t.latest[d.Network][d.Address]
	s.At = min(s.At, now) // the clocks of members differ a little
	switch {
	case s.At < known:
		return Sighting{known, d.Logged.Details}
	case s.At == 0:
		return Sighting{}
	case known != 0:
		s.Details = s.Or(d.Logged.Details)
	case t.latest[d.Network] == nil:
		t.latest[d.Network] = map[vl1.Address]int64{}
	}
	t.latest[d.Network][d.Address] = s.At
	return s
}

// forgetOld drops the requests that have long been written to the log.
func (t *Tracker) forgetOld(now int64) {
	for id, devices := range t.latest {
		maps.DeleteFunc(devices, func(_ vl1.Address, at int64) bool { return now-at > 2*doubtFor })
		if len(devices) == 0 {
			delete(t.latest, id)
		}
	}
}

// horizon is what the leader can know at one moment.
type horizon struct {
	now       int64
	disturbed int64 // see [Tracker]
	// blindUntil is the time up to which a device may have been online unnoticed, if it has not been seen since the disturbance.
	blindUntil int64

	isDeaf     bool // see [horizon.isDeafTo]
	hearing    Hearing
	lastOutage Gap
	lastHeard  lastHeard // set only for a decision
}

func (t *Tracker) horizon(now int64) horizon {
	h := horizon{now: now, disturbed: t.disturbed, blindUntil: t.disturbed}
	h.isDeaf, h.hearing, h.lastOutage = t.deafSince != 0, t.hearing, t.lastOutage
	if t.missingSince != 0 {
		h.blindUntil = max(t.disturbed, min(now, t.missingSince+doubtFor))
	}
	return h
}
