package lastseen

import "github.com/rootd/rootd/fsm/record"

// Device is what a decision needs to know about a device.
type Device struct {
	Key
	Name   string
	Logged Record
	Last   Sighting // its latest request that a member remembers

	Admitted int64 // when it was added or last authorized
	Blocked  int64 // when it last lost its access; 0: never
	Watch    int64 // the silence after which it is reported; 0: it is not watched
}

func (d *Device) isOnline(now int64) bool { return d.Last.At != 0 && now-d.Last.At < OnlineFor }

// silentSince returns the time from which the silence of a device counts, given a record that is not online. began is that of the ledger.
func (d *Device) silentSince(r Record, began int64) int64 {
	if r.SilentSince == 0 { // it was not seen since the ledger began, or a restore has brought it back
		return max(began, d.Admitted, d.Blocked)
	}
	return max(r.SilentSince, d.Admitted)
}

// mayHaveAskedUntil returns the latest time at which a device that was online may have sent a request.
func (h horizon) mayHaveAskedUntil(d *Device) int64 {
	if h.isDeafTo(d) {
		return h.now
	}
	if d.Last.At > h.disturbed { // it has shown since then that it uses a member which answers
		return d.Last.At
	}
	return h.blindUntil
}

// nextRecord returns the record that a device should have. It leaves the alert as it is.
func nextRecord(d *Device, ledger *Ledger, h horizon) Record {
	old := d.Logged
	if max(old.At, old.SilentSince) > h.now+minute { // the date was set back
		old.At, old.SilentSince = min(old.At, h.now), min(old.SilentSince, h.now)
	}
	if !old.Online && d.Last.At <= old.At {
		return old
	}
	next := Record{At: max(d.Last.At, min(ledger.LastSeen(old), h.now)), Details: d.Last.Or(old.Details), Alert: old.Alert}
	if until := h.mayHaveAskedUntil(d); h.now-until >= OnlineFor {
		next.SilentSince = max(until, next.At)
		return next
	}
	next.Online = true
	if old.Online && !hasNewDetails(old, next) {
		return old
	}
	return next
}

// hasNewDetails reports whether a device that stays online needs another record. One with several uplinks, or with IPv4 and IPv6, changes
// its address all the time. So a new address counts only within its family, and at most once an hour.
func hasNewDetails(old, next Record) bool {
	hasMoved := next.From != old.From && next.From.Is4() == old.From.Is4() && next.At-old.At >= checkpointEvery
	return hasMoved || next.From.IsValid() != old.From.IsValid() || next.Version != old.Version || next.System != old.System
}

// Poll is what the members have answered about some devices.
type Poll struct {
	Now      int64
	Devices  []Device // at least all that are watched
	IsFull   bool     // Devices are all devices, except those that [Tracker.Add] has left out
	Complete bool     // all members have answered

	heard lastHeard // of the devices that [Tracker.Add] has appended
}

// Add appends a device to a poll, unless no decision can depend on it. Most devices are as online or offline as the log says, so a poll of
// millions keeps few.
func (t *Tracker) Add(p *Poll, d *Device, ledger *Ledger) {
	d.Last = t.noteSighting(d, p.Now)
	level := HearsNobody.With(d.Last, p.Now)
	isUnchanged := d.Watch == 0 && !d.Logged.Alert && nextRecord(d, ledger, t.horizon(p.Now)) == d.Logged
	// Of the devices that are online, only the latest request counts. Those that have gone count only in an outage of the uplink.
	staysOnline := d.Logged.Online && d.isOnline(p.Now) && d.Last.At <= p.heard[level]
	staysOffline := !d.mayBeOnline() && !d.isOnline(p.Now) && p.heard[HearsAll] != 0
	if isUnchanged && (staysOnline || staysOffline) {
		return
	}
	p.heard[level] = max(p.heard[level], d.Last.At)
	p.Devices = append(p.Devices, *d)
}

// Decide returns the changes of records that follow from a poll, or none. Those of urgent must be applied together. They are the ledger,
// and the devices whose alerts begin or end. Decide may be called again if the changes were not applied.
func (t *Tracker) Decide(p *Poll, ledger Ledger) (routine, urgent []record.Record) {
	t.noteAnswers(p.Now, p.Complete)
	for i := range p.Devices {
		d := &p.Devices[i]
		d.Last = t.noteSighting(d, p.Now)
	}
	deafSince := t.deafSince
	t.noteHearing(p)
	h, next := t.horizon(p.Now), ledger
	h.lastHeard = lastHeardIn(p)
	t.noteHeldAlerts(p, h)
	next.Until, next.Gaps = p.Now, ledger.gapsAt(p.Now)
	if deafSince != 0 && p.Now-deafSince >= shortestGap {
		next.Gaps = withGap(next.Gaps, Gap{deafSince, p.Now})
	}
	if next.Began == 0 || next.Began > p.Now {
		next.Began = p.Now
	}
	decisions, allConfirmed := make([]decision, len(p.Devices)), p.IsFull
	for i := range p.Devices {
		d := &p.Devices[i]
		decisions[i] = decision{d, nextRecord(d, &ledger, h)}
		if decisions[i].next.Online && !d.isOnline(p.Now) {
			allConfirmed = false
		}
	}
	if allConfirmed {
		next.Confirmed = p.Now
	}
	next.addNotices(decideAlerts(decisions, next.Began, h))
	for _, c := range decisions {
		if c.next == c.Logged {
			continue
		}
		change := record.Record{Collection: record.LastSeen, Key: c.Key.String(), Network: c.Network, Value: encode(c.next)}
		if c.next.Alert != c.Logged.Alert {
			urgent = append(urgent, change)
		} else {
			routine = append(routine, change)
		}
	}
	if p.IsFull {
		t.forgetOld(p.Now)
	}
	if len(routine)+len(urgent) == 0 && !needsCheckpoint(&ledger, &next, p) {
		return nil, nil
	}
	return routine, append(urgent, record.Record{Collection: record.LastSeenLedger, Value: encode(next)})
}

// needsCheckpoint reports whether the ledger is written although no device has changed.
func needsCheckpoint(old, next *Ledger, p *Poll) bool {
	if !p.IsFull || len(p.Devices) == 0 {
		return false
	}
	return p.Now-old.Until >= checkpointEvery || old.Until > p.Now+minute || next.Confirmed-old.Confirmed >= checkpointEvery
}

// decision is a device with its next record.
type decision struct {
	*Device
	next Record
}
