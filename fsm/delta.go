package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/table"
)

// Delta is what one log entry has changed in the parts of the state that cannot come back by themselves: networks, access, settings,
// planet, records and the audit log. An archive and the deltas after it give the state of any later moment. Unlike a log entry, a delta
// does not depend on the peers.
//
// From [guardedLevel] on, only archives say when devices were last seen. In a large cluster, those changes would fill the history within
// hours.
type Delta struct {
	Index         uint64
	Time          int64 // ms since 1970
	Before, After Mark
	// Routine is true if no person has made the change: devices have begun or ceased to wait, have come or gone, or
	// revocations have expired.
	Routine bool

	version byte
	body    []byte
}

// Mark identifies the parts of a state that deltas change.
type Mark [8]byte

// ErrDeltaMissing is returned for a delta that was made from another state.
var ErrDeltaMissing = errors.New("an earlier change is missing")

// The versions of a delta.
const (
	deltaPlain       = 1
	deltaWithRecords = 2 // the body begins with changes of records
	deltaGuarded     = 3 // the same; see guardedLevel
)

// Mark returns the mark of the state.
func (s *State) Mark() Mark { return s.markWith(s.decisions()) }

func (s *State) markWith(decisions []byte) Mark {
	sum := sha256.Sum256(append(s.Networks.AppendVersion(make([]byte, 0, 1024)), decisions...))
	return Mark(sum[:])
}

// decisions returns what identifies all parts of a delta but the networks.
func (s *State) decisions() []byte {
	w := &wire{b: make([]byte, 0, 512), put: true}
	w.b = s.Audit.sum.append(s.Access.sum.append(append(w.b, byte(s.Access.Mode))))
	s.Settings.wire(w)
	s.planet(w)
	w.documents(&s.Documents, 0)
	s.Offsets.wire(w)
	if s.Feature() < guardedLevel {
		return s.appendRecordsVersion(w.b)
	}
	for _, word := range s.Records.VersionWithoutPresence() {
		w.b = binary.BigEndian.AppendUint64(w.b, word)
	}
	return w.b
}

// networkContents returns what identifies the networks, without the devices that wait.
func (s *State) networkContents() []byte {
	if n, _ := s.Networks.Len(); n == 0 {
		return nil
	}
	return s.Networks.AppendContents(nil)
}

// DeltaTo returns the delta to the next state of a [Feed].
func (s *State) DeltaTo(next *State) Delta { return NewDeltas(s).To(next) }

// Deltas makes the deltas of a row of states. It identifies each state once, where [State.DeltaTo] would do so for two deltas.
type Deltas struct {
	last      *State
	decisions []byte
	mark      Mark
}

// NewDeltas returns a row that begins with a state.
func NewDeltas(first *State) *Deltas {
	decisions := first.decisions()
	return &Deltas{first, decisions, first.markWith(decisions)}
}

// To returns the delta from the last state of the row to the next one, and adds that.
func (row *Deltas) To(next *State) Delta {
	s, before := row.last, row.mark
	*row = *NewDeltas(next)
	networks := s.Networks.DeltaTo(next.Networks)
	c := deltaBody{offsets: next.Offsets, mode: next.Access.Mode, networks: networks.Append(nil)}
	if !s.Access.Equal(&next.Access) {
		c.rules = changedRules(s.Access.Rules, next.Access.Rules)
	}
	if !slices.Equal(s.Settings.explicit, next.Settings.explicit) {
		c.settings, c.history = &next.Settings, next.History
	}
	if s.Planet != next.Planet {
		c.planet = &State{Planet: next.Planet}
	}
	if !slices.Equal(s.Documents, next.Documents) {
		c.documents = &next.Documents
	}
	c.records = s.storedRecords().ChangesTo(next.storedRecords())
	if next.Feature() >= guardedLevel {
		c.records = slices.DeleteFunc(c.records, func(r record.Record) bool { return r.IsPresence() })
	}
	c.auditFrom, c.auditTo = network.Overlap(s.Audit.Records, next.Audit.Records)
	c.audit = next.Audit.Records[c.auditTo-c.auditFrom:]
	for _, d := range networks.Devices {
		var r table.Record
		if d.Authorized && next.Peer(d.Address, &r) {
			c.peers = append(c.peers, r)
		}
	}
	version := byte(deltaPlain)
	switch {
	case next.Feature() >= guardedLevel:
		version = deltaGuarded
	case len(c.records) > 0:
		version = deltaWithRecords
	}
	w := wire{b: make([]byte, 0, len(c.networks)+c.sizeOfRecords()+384), put: true}
	c.wire(&w, version >= deltaWithRecords)
	return Delta{
		Index: next.Index, Time: next.Time, Before: before, After: row.mark,
		Routine: bytes.Equal(s.networkContents(), next.networkContents()) &&
			bytes.Equal(s.withRoutineRecords(next, c.records).decisions(), row.decisions),
		version: version, body: w.b,
	}
}

// withRoutineRecords returns the state with the records of the next one if their changes only say when devices were last seen. Otherwise it
// returns the state as it is.
func (s *State) withRoutineRecords(next *State, changes []record.Record) *State {
	if slices.ContainsFunc(changes, func(r record.Record) bool { return !r.IsPresence() }) {
		return s
	}
	same := *s
	same.Records = next.Records
	return &same
}

// changedRules returns the rules that turn one list into another. All lists are ascending by address.
func changedRules(old, next []AccessRule) (changed []AccessRule) {
	for len(old) > 0 || len(next) > 0 {
		switch {
		case len(next) == 0 || len(old) > 0 && old[0].Address < next[0].Address:
			changed, old = append(changed, AccessRule{Address: old[0].Address, Verdict: AccessForget}), old[1:]
		case len(old) == 0 || next[0].Address < old[0].Address:
			changed, next = append(changed, next[0]), next[1:]
		default:
			if old[0] != next[0] {
				changed = append(changed, next[0])
			}
			old, next = old[1:], next[1:]
		}
	}
	return changed
}

// deltaBody is the content of a delta. A nil pointer means that a part has not changed.
type deltaBody struct {
	offsets            Offsets
	mode               AccessMode
	rules              []AccessRule
	settings           *Settings
	history            []SettingChange // only with settings
	planet             *State          // nothing but its planet
	documents          *[]Document
	records            []record.Record // changes
	auditFrom, auditTo int             // the old records that stay
	audit              []AuditRecord
	// peers are where the authorized devices among the changed ones were. A restored cluster cannot call devices that it does not know.
	peers    []table.Record
	networks []byte
}

// sizeOfRecords returns about how many bytes the changes of records take.
func (c *deltaBody) sizeOfRecords() (size int) {
	for i := range c.records {
		size += len(c.records[i].Collection) + len(c.records[i].Key) + len(c.records[i].Value) + 16
	}
	return size
}

func (c *deltaBody) wire(w *wire, hasRecords bool) {
	if hasRecords {
		w.recordChanges(&c.records)
	}
	c.offsets.wire(w)
	c.mode.wire(w)
	list(w, 4, &c.rules, 0, 2*MaxAccessRules, func(r *AccessRule) { r.wire(w) })
	ascending(w, c.rules, func(r *AccessRule) uint64 { return uint64(r.Address) })
	optional(w, &c.settings, (*Settings).wire)
	list(w, 1, &c.history, 0, maxHistory, func(h *SettingChange) { h.wire(w) })
	optional(w, &c.planet, (*State).planet)
	optional(w, &c.documents, func(all *[]Document, w *wire) { w.documents(all, 0) })
	num(w, 2, &c.auditFrom)
	num(w, 2, &c.auditTo)
	list(w, 2, &c.audit, 0, MaxAudit, func(r *AuditRecord) { r.wire(w) })
	list(w, 4, &c.peers, 0, math.MaxInt32, w.record)
	w.rest(&c.networks)
}

// Size returns about how many bytes the delta takes.
func (d *Delta) Size() int { return len(d.body) + 80 }

// Append appends the encoding of the delta.
func (d *Delta) Append(b []byte) []byte {
	w := wire{b: b, put: true}
	d.wire(&w)
	return w.b
}

// ReadDeltas reads what several calls of [Delta.Append] have written. The error wraps [ErrMalformed] or [ErrTooNew].
func ReadDeltas(b []byte) (all []Delta, err error) {
	w := wire{b: b}
	for len(w.b) > 0 {
		var d Delta
		d.wire(&w)
		all = append(all, d)
	}
	return all, w.end()
}

func (d *Delta) wire(w *wire) {
	version, size := max(d.version, deltaPlain), len(d.body)
	num(w, 1, &version)
	if version > deltaGuarded {
		w.refuse(fmt.Errorf("change of version %d: %w", version, ErrTooNew))
	}
	w.need(version >= deltaPlain, "change without a version")
	if !w.put {
		d.version = version
	}
	num(w, 8, &d.Index)
	w.time(&d.Time)
	w.bytes(d.Before[:])
	w.bytes(d.After[:])
	w.flag(&d.Routine)
	if num(w, 4, &size); w.put {
		w.bytes(d.body)
	} else if w.need(size >= 0, "change too large"); w.err == nil { // negative if an int has 32 bits
		d.body = w.take(size)
	}
}

// Advance applies a delta to a state machine that has no log: one that was restored from an archive. After an error the state is as before.
func (f *FSM) Advance(d *Delta) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d.Before != f.st.Mark() {
		return ErrDeltaMissing
	}
	var c deltaBody
	w := wire{b: d.body}
	c.wire(&w, d.version >= deltaWithRecords)
	if err := w.end(); err != nil {
		return err
	}
	next := f.st
	next.Index, next.Time = d.Index, d.Time
	if err := c.applyTo(&next); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if next.Mark() != d.After {
		return fmt.Errorf("%w: the change does not lead to the state that it names", ErrMalformed)
	}
	if err := next.putPeers(c.peers); err != nil {
		return err
	}
	f.st, f.nets = next, network.NewWriter(next.Networks)
	f.publish()
	return nil
}

func (c *deltaBody) applyTo(s *State) (err error) {
	before := *s
	s.Offsets = c.offsets
	if c.mode != s.Access.Mode || len(c.rules) > 0 {
		if s.Access, err = s.Access.with(&SetAccess{SetMode: true, Mode: c.mode, Rules: c.rules}, maxTime); err != nil {
			return err
		}
	}
	if c.settings != nil {
		s.Settings, s.History = *c.settings, c.history
	}
	if c.planet != nil {
		s.Planet = c.planet.Planet
	}
	if c.documents != nil {
		s.Documents = *c.documents
	}
	if c.auditFrom > c.auditTo || c.auditTo > len(s.Audit.Records) {
		return errors.New("it keeps audit records that do not exist")
	}
	s.Audit.splice(c.auditFrom, c.auditTo, c.audit)
	nets := network.NewWriter(s.Networks)
	err = nets.LoadDelta(c.networks)
	s.Networks = nets.Set()
	switch {
	case s.Feature() >= RecordsLevel:
		s.Records = before.storedRecords().With(c.records...)
		for was, is := range s.Networks.ChangedNetworks(before.Networks) {
			if is == nil { // the delta may leave out when its devices were last seen
				s.Records = s.Records.WithoutNetwork(was.ID)
			}
		}
	case c.documents != nil || len(s.Documents) > 0 && !sameNetworks(before.Networks, s.Networks):
		s.splitDocuments(s.Networks)
	}
	return err
}

// splice keeps the records from one position up to another, and appends more.
func (a *AuditLog) splice(from, to int, more []AuditRecord) {
	for _, r := range slices.Concat(a.Records[:from], a.Records[to:]) {
		a.sum.minus(hashWire(r.wire))
	}
	for _, r := range more {
		a.sum.plus(hashWire(r.wire))
	}
	a.Records = append(a.Records[from:to:to], more...)
}

func (s *State) putPeers(all []table.Record) error {
	for i := range all {
		var old table.Record
		known := s.peers.Lookup(all[i].Address, &old)
		if err := s.peers.Put(&all[i]); err != nil {
			return fmt.Errorf("store peer %s: %w", all[i].Address, err)
		}
		if s.sum.add(&all[i]); known {
			s.sum.remove(&old)
		} else {
			s.Peers++
		}
	}
	return nil
}

// KeepFrom gives the state of a past moment what must not go back, from a later state of the same cluster: the planet, because clients
// refuse an older one; the time of certificates, for the same reason; the records, as far as their networks exist; the audit log; and
// the index. It is for a state machine without a log. [FSM.Amend] then takes back the records that should go back.
func (f *FSM) KeepFrom(later *State) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.st.Planet, f.st.Documents, f.st.Index = later.Planet, later.Documents, max(f.st.Index, later.Index)
	if later.Feature() > f.st.Feature() { // the records need it
		f.st.Settings, _ = f.st.Settings.With(levelKey, later.Settings.ExplicitValue(levelKey)) // the log has taken that value
	}
	f.st.Records, f.st.Audit = later.Records, later.Audit
	f.st.Audit.Records = slices.Clip(later.Audit.Records) // each state appends to a list of its own
	for n := range later.Networks.Networks() {
		if _, exists := f.st.Networks.Network(n.ID); !exists {
			f.st.Records = f.st.Records.WithoutNetwork(n.ID)
		}
	}
	f.st.splitDocuments(f.st.Networks)
	f.st.Offsets.Certificates = max(f.st.Offsets.Certificates, later.Offsets.Certificates)
	f.publish()
}
