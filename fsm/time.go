package fsm

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// The log has three times, all in ms. They run at the same rate, and are equal until a clock is corrected.
//
//   - Leaders stamp entries with the steady time, which never goes back. It measures how long something is remembered.
//   - [State.Time] is the date that people see. [SetClock] corrects it in both directions.
//   - Devices refuse a certificate that is older than the one before. So certificates have their own time, which [RaiseCertificateTime]
//     moves only forward.

// ClockLevel is the first feature level at which the three times can differ.
const ClockLevel = 4

// ErrTime is wrapped when an entry would move a time out of the range of the log.
var ErrTime = errors.New("time out of range")

// Offsets are the differences from the steady time, in ms.
type Offsets struct {
	Date         int64
	Certificates int64 // never decreases

	// Advanced is how far the last [SetClock] moved the date forward, or 0 if it moved it back. AdvancedAt is the steady time of that entry.
	Advanced, AdvancedAt int64
}

const offsetsSize = 32

func (o *Offsets) wire(w *wire) {
	num(w, 8, &o.Date)
	w.time(&o.Certificates)
	w.time(&o.Advanced)
	w.time(&o.AdvancedAt)
}

func (o *Offsets) write(w *wire) {
	if *o != (Offsets{}) {
		o.wire(w)
	}
}

func (o *Offsets) read(b []byte) error {
	w := wire{b: b}
	o.wire(&w)
	return w.end()
}

// Steady returns the latest time that a leader has stamped on an entry.
func (s *State) Steady() int64 { return s.SteadyAt(s.Time) }

// SteadyAt converts a date to steady time.
func (s *State) SteadyAt(date int64) int64 { return date - s.Offsets.Date }

// CertificateTime returns the time of the last entry, as certificates and revocations count it.
func (s *State) CertificateTime() int64 { return s.CertificateTimeAt(s.Time) }

// CertificateTimeAt converts a date to the time of certificates.
func (s *State) CertificateTimeAt(date int64) int64 { return s.SteadyAt(date) + s.Offsets.Certificates }

// AgesInflated reports whether a correction of the date makes things look much older than they are, measured against their lifetime.
func (s *State) AgesInflated(life time.Duration) bool {
	return s.Offsets.Advanced > life.Milliseconds()/10 && s.Steady()-s.Offsets.AdvancedAt < life.Milliseconds()
}

// RaiseCertificateTime moves the time of certificates forward to To, unless it is there already. A member proposes it when a device has a
// later certificate than the cluster would sign.
type RaiseCertificateTime struct{ To int64 }

func (*RaiseCertificateTime) Kind() Kind { return KindRaiseCertificateTime }

func (c *RaiseCertificateTime) payload(w *wire) { w.time(&c.To) }

func (c *RaiseCertificateTime) apply(f *FSM) error {
	f.st.Offsets.Certificates += max(0, c.To-f.st.CertificateTime())
	return nil
}

// SetClock corrects the date, so that it is Offset ms after the steady time. No time passes by this: members are not silent for longer,
// and requests and revocations are remembered as long as before. If the date goes back, no stored date stays in the future.
type SetClock struct{ Offset int64 }

func (*SetClock) Kind() Kind { return KindSetClock }

func (c *SetClock) payload(w *wire) {
	num(w, 8, &c.Offset)
	w.need(-maxTime <= c.Offset && c.Offset <= maxTime, "offset out of range")
}

func (c *SetClock) apply(f *FSM) error {
	st := &f.st
	by := c.Offset - st.Offsets.Date
	switch now := st.Time + by; {
	case now <= 0 || now > maxTime:
		return fmt.Errorf("%w: %s", ErrTime, time.UnixMilli(now).UTC().Format(time.DateTime+"Z"))
	case by == 0:
		return nil
	case by < 0:
		st.Tokens = st.tokensAfterSetBack(-by)
	}
	st.Offsets.Advanced, st.Offsets.AdvancedAt = max(0, by), st.Steady()
	st.Time, st.Offsets.Date = st.Time+by, c.Offset
	f.keepAges(by)
	if by < 0 {
		st.limitDates()
		f.nets.LimitDates(f.at, st.Time)
		f.limitPeerDates()
	}
	return nil
}

// tokensAfterSetBack returns the tokens with the time that they have left, so that setting the date back revives none. The exception is a
// token from before the date was advanced: it gets back what that error took from it.
func (s *State) tokensAfterSetBack(ms int64) []Token {
	tokens := slices.Clone(s.Tokens)
	advancedFrom := s.Offsets.AdvancedAt + s.Offsets.Date - s.Offsets.Advanced
	for i := range tokens {
		t, back := &tokens[i], ms
		if t.Created <= advancedFrom {
			back = max(0, ms-s.Offsets.Advanced)
		}
		moveDate(&t.Expires, -back)
	}
	return tokens
}

// keepAges moves the dates whose age decides something, together with the clock.
func (f *FSM) keepAges(by int64) {
	st := &f.st
	moveDate(&st.HealthTime, by)
	st.Members = slices.Clone(st.Members)
	for i := range st.Members {
		moveDate(&st.Members[i].Up, by)
		moveDate(&st.Members[i].LastReport, by)
	}
	if f.staged != nil {
		moveDate(&f.staged.at, by)
	}
	f.nets.MoveRevocations(f.at, st.Time, by)
}

// moveDate leaves 0 as it is, because that means "never".
func moveDate(date *int64, by int64) {
	if *date != 0 {
		*date = min(max(1, *date+by), maxTime)
	}
}

// limitDates sets the dates of past events to the present, if they are later.
func (s *State) limitDates() {
	limit := func(dates ...*int64) {
		for _, date := range dates {
			*date = min(*date, s.Time)
		}
	}
	limit(&s.Cluster.Created, &s.Cluster.Restored, &s.Backups.Last.Taken, &s.Backups.Key.Taken, &s.Operation.Began, &s.Operation.Last)
	s.Members = edited(s.Members, func(m *Member) { limit(&m.Joined, &m.DrainSince) })
	s.Removed = edited(s.Removed, func(r *Removed) { limit(&r.At) })
	s.Tokens = edited(s.Tokens, func(t *Token) { limit(&t.Created, &t.Used) })
	s.History = edited(s.History, func(c *SettingChange) { limit(&c.Time) })
	s.OperationSteps = edited(s.OperationSteps, func(o *OperationStep) { limit(&o.At) })
	s.Audit.Records = edited(s.Audit.Records, func(r *AuditRecord) {
		s.Audit.sum.minus(hashWire(r.wire))
		limit(&r.Time)
		s.Audit.sum.plus(hashWire(r.wire))
	})
	s.Access.Rules = edited(s.Access.Rules, func(r *AccessRule) {
		s.Access.sum.minus(hashWire(r.wire))
		limit(&r.Since)
		s.Access.sum.plus(hashWire(r.wire))
	})
	before, edit := s.RTTs, rttEdit{RTTs: &s.RTTs}
	for area, rows := range before.All() {
		for _, r := range rows {
			if r.At > s.Seconds() {
				r.At = s.Seconds()
				edit.set(area, r)
			}
		}
	}
}

// edited returns a copy in which edit has changed each element. Published states share the original.
func edited[T any](list []T, edit func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		edit(&list[i])
	}
	return list
}

// limitPeerDates is [State.limitDates] for the peer table. It reads all peers.
func (f *FSM) limitPeerDates() {
	now := f.st.Seconds()
	var late []vl1.Address
	for cursor, done := uint64(0), false; !done; {
		cursor, done = f.st.peers.Scan(cursor, MaxAddresses, func(r *table.Record) {
			if max(r.LastSeen, r.Handoff.At, r.Handoff.Since4, r.Handoff.Since6) > now {
				late = append(late, r.Address)
			}
		})
	}
	for part := range slices.Chunk(late, MaxAddresses) {
		var at table.Cursor
		f.st.peers.Visit(&at, part, true)
		for range part {
			if !at.Next() {
				continue
			}
			at.Record(&f.rec)
			h := &f.rec.Handoff
			h.At, h.Since4, h.Since6 = min(h.At, now), min(h.Since4, now), min(h.Since6, now)
			at.Words().SetHandoff(h)
			at.Words().SetLastSeen(min(f.rec.LastSeen, now))
			f.update(&at)
		}
	}
}
