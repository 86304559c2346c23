package fsm

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/record"
)

// The details of an audit record are the values before and after its change. They can be a thousand times as large as the record, so they
// are stored apart from it, and may be removed earlier.

const (
	// AuditDetailsLevel is the feature level from which audit records have IDs and details.
	AuditDetailsLevel = 6
	// AuditDetailsCollection holds the details of audit records. A key is the ID of a record.
	AuditDetailsCollection = "changes.details"

	MaxAuditDetails    = record.MaxValue // bytes of the details of one record
	MaxAllAuditDetails = 32 << 20        // bytes to which members reduce all details

	auditIDLen = 12 // hexadecimal digits
	// auditIDMark precedes the ID of a record. It stands where a record without an ID has the length of its author, which is never as large.
	auditIDMark = 0xff
)

// NewAuditID returns a random ID for an [AuditRecord].
func NewAuditID() string {
	var id [auditIDLen / 2]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

func isAuditID(text string) bool {
	return len(text) == auditIDLen && strings.Trim(text, "0123456789abcdef") == ""
}

// Level returns the feature level that the records need.
func (c *Audit) Level() (level uint16) {
	for i := range c.Records {
		level = max(level, c.Records[i].level())
	}
	return level
}

func (r *AuditRecord) level() uint16 {
	if r.ID != "" {
		return AuditDetailsLevel
	}
	return KindAudit.Level()
}

// wireDetails is nothing for a record without an ID, which so keeps the encoding of earlier feature levels.
func (r *AuditRecord) wireDetails(w *wire) {
	hasID := r.ID != ""
	if !w.put {
		hasID = len(w.b) > 0 && w.b[0] == auditIDMark
	}
	if !hasID {
		w.need(r.Details == "", "details of an audit record without an ID")
		return
	}
	num(w, 1, new(byte(auditIDMark)))
	w.string(1, &r.ID)
	w.need(isAuditID(r.ID), "invalid ID of an audit record")
	size := uint32(len(r.Details))
	num(w, 4, &size)
	w.need(size <= MaxAuditDetails, "details of an audit record too long")
	if w.put {
		w.b = append(w.b, r.Details...)
	} else if w.err == nil {
		r.Details = string(w.take(int(size)))
	}
}

// storeDetails stores the details of a record. Empty ones remove what its ID has.
func (f *FSM) storeDetails(r AuditRecord) {
	if r.ID != "" && f.st.Feature() >= AuditDetailsLevel {
		f.st.Records = f.st.Records.With(record.Record{Collection: AuditDetailsCollection, Key: r.ID, Value: r.Details})
	}
}

// correctRecord replaces the text and the details of the record with the same ID. It reports whether the [AuditLog] has such a record.
func (f *FSM) correctRecord(r AuditRecord) bool {
	log := &f.st.Audit
	at := slices.IndexFunc(log.Records, func(stored AuditRecord) bool { return stored.ID == r.ID })
	if r.ID == "" || at < 0 {
		return false
	}
	log.Records = slices.Clone(log.Records) // published states share the original
	stored := &log.Records[at]
	log.sum.minus(hashWire(stored.wire))
	stored.What = r.What
	log.sum.plus(hashWire(stored.wire))
	f.storeDetails(r)
	return true
}

// AuditDetails returns the details of the audit record with an ID, or "" if it has none.
func (s *State) AuditDetails(id string) string {
	if stored := s.Records.Get(AuditDetailsCollection, id); stored != nil {
		return stored.Value
	}
	return ""
}

// ExpiredAuditDetails returns the deletions of the details whose audit records are gone. If more than limit bytes remain, the authors with
// the most bytes lose their oldest details. The records themselves stay.
func (s *State) ExpiredAuditDetails(limit int) (deletions []record.Record) {
	recorded := map[string]bool{}
	for i := range s.Audit.Records {
		recorded[s.Audit.Records[i].ID] = true
	}
	for stored := range s.Records.In(AuditCollection) {
		recorded[auditIDIn(stored.Key)] = true
	}
	var expired []string
	remaining := 0
	for stored := range s.Records.In(AuditDetailsCollection) {
		if recorded[stored.Key] {
			remaining += len(stored.Value)
		} else {
			expired = append(expired, stored.Key)
		}
	}
	if remaining > limit {
		sizeOf := func(id string) int { return len(s.AuditDetails(id)) }
		expired = append(expired, beyondFairShare(s.detailsByAuthor(), limit, sizeOf)...)
	}
	for _, id := range expired {
		deletions = append(deletions, record.Record{Collection: AuditDetailsCollection, Key: id})
	}
	return deletions
}

// detailsByAuthor returns the IDs of the records that have details, the oldest first.
func (s *State) detailsByAuthor() map[string][]string {
	ids := map[string][]string{}
	for r := range s.AuditRecords() {
		if s.AuditDetails(r.ID) != "" {
			holder := shareHolder(r.By)
			ids[holder] = append(ids[holder], r.ID)
		}
	}
	for _, list := range ids {
		slices.Reverse(list)
	}
	return ids
}
