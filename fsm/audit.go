package fsm

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Audit adds at most [MaxAuditEntry] records to the audit log. A record is proposed after the change that it describes,
// unless the change has carried it in its [Proposal]. A record with the ID of an earlier one corrects it.
type Audit struct{ Records []AuditRecord }

// AuditRecord is a change that a person or a tool made.
type AuditRecord struct {
	Time   int64  // ms since 1970; 0 in an entry: the time of the entry
	By     string // at most 64 bytes
	Member string // the member that made the change; at most 64 bytes
	What   string // at most 255 bytes

	// The following need [AuditDetailsLevel].

	ID string // from [NewAuditID]; "": the record has none
	// Details has at most [MaxAuditDetails] bytes, and needs an ID. The state machine does not read it. It is set only in entries: the
	// state keeps it apart, in [AuditDetailsCollection].
	Details string
}

// AuditLog has the last records, the oldest first. From [RecordsLevel] on, earlier ones move to [AuditCollection].
type AuditLog struct {
	Records []AuditRecord
	sum     sum // over the records
}

const (
	MaxAudit      = 1000 // the number of records in an [AuditLog]
	MaxAuditEntry = 100  // the largest number of records in one entry

	// auditRepeat is how long, in ms, the same record by the same author counts as a repetition. A tool can make one change in many steps.
	auditRepeat = 60_000

	maxAuditBlock = 1 << 20
)

func (*Audit) Kind() Kind { return KindAudit }

func (c *Audit) payload(w *wire) {
	list(w, 1, &c.Records, 1, MaxAuditEntry, func(r *AuditRecord) { r.wire(w) })
}

func (r *AuditRecord) wire(w *wire) {
	w.time(&r.Time)
	r.wireDetails(w)
	text := func(p *string, most int) {
		w.string(1, p)
		w.need(len(*p) <= most && !strings.ContainsFunc(*p, unicode.IsControl) && utf8.ValidString(*p), "invalid text")
	}
	text(&r.By, maxText)
	text(&r.Member, maxText)
	text(&r.What, 255)
}

// NewAuditRecord returns a record whose texts fit into the log: they are shortened, and control characters become spaces.
func NewAuditRecord(ms int64, by, member, what string) AuditRecord {
	fit := func(s string, most int) string {
		s = strings.Map(func(c rune) rune {
			if unicode.IsControl(c) {
				return ' '
			}
			return c
		}, strings.ToValidUTF8(s, "\ufffd"))
		if len(s) <= most {
			return s
		}
		const more = "…"
		end := most - len(more)
		for !utf8.RuneStart(s[end]) {
			end--
		}
		return s[:end] + more
	}
	return AuditRecord{Time: ms, By: fit(by, maxText), Member: fit(member, maxText), What: fit(what, 255)}
}

// apply adds records in the order of their times. Repetitions are left out, so an entry may be proposed twice.
func (c *Audit) apply(f *FSM) error {
	for _, r := range c.Records {
		if !f.correctRecord(r) {
			f.record(r)
		}
	}
	return nil
}

func (f *FSM) record(r AuditRecord) {
	if r.Time == 0 || r.Time > f.st.Time {
		r.Time = f.st.Time
	}
	if r.Details == "" && f.st.Audit.repeats(r) {
		return
	}
	f.storeDetails(r)
	r.Details = ""
	if oldest := f.st.Audit.add(r); oldest != nil && f.st.Feature() >= RecordsLevel {
		f.st.Records = f.st.Records.With(oldest.archived())
	}
}

// positionAfter returns the index behind the records up to a time.
func (a *AuditLog) positionAfter(ms int64) int {
	at, _ := slices.BinarySearchFunc(a.Records, ms+1, func(r AuditRecord, t int64) int { return cmp.Compare(r.Time, t) })
	return at
}

// repeats reports whether the previous record of the same author has the same text, and is less than [auditRepeat] older.
func (a *AuditLog) repeats(r AuditRecord) bool {
	for i := a.positionAfter(r.Time) - 1; i >= 0 && r.Time-a.Records[i].Time < auditRepeat; i-- {
		if was := &a.Records[i]; was.By == r.By && was.Member == r.Member {
			if was.What == r.What {
				return true
			}
			if was.Time != r.Time {
				break
			}
		}
	}
	return false
}

// add leaves the records that earlier states show as they are. It copies them only to insert a record that arrives late. It returns
// the record for which there is no room any more, or nil.
func (a *AuditLog) add(r AuditRecord) (oldest *AuditRecord) {
	at := a.positionAfter(r.Time)
	if len(a.Records) == MaxAudit {
		if at == 0 {
			return &r // older than all stored records
		}
		oldest = &a.Records[0]
		a.sum.minus(hashWire(a.Records[0].wire))
		a.Records = a.Records[1:]
		at--
	}
	a.sum.plus(hashWire(r.wire))
	if at < len(a.Records) {
		a.Records = slices.Clip(a.Records)
	}
	a.Records = slices.Insert(a.Records, at, r)
	return oldest
}

func (a *AuditLog) write(w *wire) {
	for i := range a.Records {
		a.Records[i].wire(w)
	}
}

func (a *AuditLog) read(b []byte) error {
	w := wire{b: b}
	w.need(len(a.Records) == 0, "second block of audit records")
	for len(w.b) > 0 {
		var r AuditRecord
		r.wire(&w)
		a.Records = append(a.Records, r)
		a.sum.plus(hashWire(r.wire))
	}
	w.need(len(a.Records) <= MaxAudit && slices.IsSortedFunc(a.Records, func(a, b AuditRecord) int { return cmp.Compare(a.Time, b.Time) }), "audit records: too many, or out of order")
	return w.end()
}
