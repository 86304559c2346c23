// Package lastseen remembers when the devices of networks were last seen, and decides when a watched device is reported as offline.
//
// Members keep the requests of devices in memory. The leader collects them, and writes only transitions to the log: a device has come
// online, or has gone. One further record, the [Ledger], says until when the devices that are online have stayed so. A device that stays
// online therefore costs nothing.
//
//	record.go   what the log has, and what follows from it
//	tracker.go  what the leader knows about its own blind spots
//	hearing.go  whether the cluster can hear devices at all
//	decide.go   the next record of a device
//	alerts.go   which alerts begin and end together
//
// The package does no I/O and reads no clock. Package netadmin polls the members and proposes the changes. All times are in ms, and
// dates count from 1970.
package lastseen

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
)

// OnlineFor is how long a device counts as online after a request. Devices ask once a minute.
const OnlineFor = 2 * (timing.ConfigEvery + timing.Tick)

// Key identifies a device in a network.
type Key struct {
	Network vl2.NetworkID `json:"network"`
	Address vl1.Address   `json:"address"`
}

// String returns the key of the device's record.
func (k Key) String() string { return k.Network.String() + k.Address.String() }

// Details are what a request shows about a device. A zero field is unknown.
type Details struct {
	From    netip.Addr `json:"from,omitzero"`     // its public address
	Version uint64     `json:"version,omitempty"` // of the client: major<<32 | minor<<16 | patch
	System  string     `json:"system,omitempty"`  // such as linux/x86_64
}

// Or fills the unknown fields from older details.
func (d Details) Or(older Details) Details {
	return Details{From: cmp.Or(d.From, older.From), Version: cmp.Or(d.Version, older.Version), System: cmp.Or(d.System, older.System)}
}

// Sighting is a request of a device. The zero value means that none is known.
type Sighting struct {
	At int64
	Details
}

// Record is what the log has about the presence of one device.
//
// A crash can lose the last requests, so the record has two times. The device was certainly seen at At, which lists show. It has
// certainly not been seen after SilentSince, on which alerts and the removal of devices depend.
type Record struct {
	At          int64 `json:"at,omitempty"`
	Online      bool  `json:"online,omitempty"`       // it may have been seen after At
	SilentSince int64 `json:"silent_since,omitempty"` // 0: it is online, or the time is unknown
	Details
	Alert bool `json:"alert,omitempty"` // a notice has announced that it is offline, and none that it is back
}

// HasActiveAlert reports whether the device was reported as offline, and has not come back. The alert ends with the device's return,
// although the notice about that may still wait for other devices.
func (r Record) HasActiveAlert() bool { return r.Alert && !r.Online }

// Ledger is the record about all devices. Each write of the leader replaces it, so a former leader cannot overwrite newer records.
type Ledger struct {
	Began     int64    `json:"began"`               // the first write
	Until     int64    `json:"until"`               // the last write
	Confirmed int64    `json:"confirmed,omitempty"` // all devices whose records say so were online at this time
	Gaps      []Gap    `json:"gaps,omitempty"`      // the oldest first
	Notices   []Notice `json:"notices,omitempty"`   // the latest ones, the oldest first
}

// Gap is a time in which the cluster recorded nothing: it was off, had no quorum, heard no device, or has since been restored from an
// older backup.
type Gap struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

const (
	checkpointEvery = hour                // the ledger is written at least so often
	shortestGap     = 2 * checkpointEvery // a shorter pause between two writes is normal
	maxGaps         = 16
)

// Read returns the record of a device. One that is missing or unreadable is the zero value.
func Read(records *record.Set, k Key) Record {
	return decode[Record](records.Get(record.LastSeen, k.String()))
}

// ReadLedger returns the ledger, or the zero value.
func ReadLedger(records *record.Set) Ledger {
	return decode[Ledger](records.Get(record.LastSeenLedger, ""))
}

func decode[T any](r *record.Record) (value T) {
	if r == nil || json.Unmarshal([]byte(r.Value), &value) != nil {
		return *new(T)
	}
	return value
}

func encode(value any) string {
	b, _ := json.Marshal(value) // plain data
	return string(b)
}

// LastSeen returns the latest time at which a device is known to have been online, or 0.
func (l *Ledger) LastSeen(r Record) int64 {
	if r.Online {
		return max(r.At, l.Confirmed-OnlineFor)
	}
	return r.At
}

// Silence returns for how long a device is known to have been offline, or 0. Gaps do not count.
func (l *Ledger) Silence(d *Device, now int64) int64 {
	if d.Logged.Online || d.isOnline(now) || l.Began == 0 {
		return 0
	}
	since := max(d.silentSince(d.Logged, l.Began), d.Last.At)
	silence := now - since
	for _, gap := range l.gapsAt(now) {
		silence -= max(0, min(gap.To, now)-max(gap.From, since))
	}
	return max(0, silence)
}

// gapsAt returns the gaps, including one that lasts until now.
func (l *Ledger) gapsAt(now int64) []Gap {
	if l.Began == 0 || now-l.Until < shortestGap {
		return l.Gaps
	}
	return withGap(l.Gaps, Gap{l.Until, now})
}

// withGap returns a copy of a list with a gap that ends after all others. The gap absorbs those that it overlaps.
func withGap(gaps []Gap, gap Gap) []Gap {
	for len(gaps) > 0 && gaps[len(gaps)-1].To >= gap.From {
		gap.From, gaps = min(gap.From, gaps[len(gaps)-1].From), gaps[:len(gaps)-1]
	}
	gaps = append(slices.Clone(gaps), gap)
	if len(gaps) > maxGaps { // joining two gaps only makes silences shorter
		gaps[1].From = gaps[0].From
		return gaps[1:]
	}
	return gaps
}
