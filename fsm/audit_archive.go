package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/record"
)

// AuditCollection holds the audit records that are older than those in the [AuditLog]. The state machine only adds to it, and the leader
// removes from it: see [State.ExpiredAudit].
//
// A key is the time in 15 decimal digits, a hyphen and a hash of the value. A value is a JSON object with by, member and what.
const AuditCollection = "changes"

// MaxArchivedAudit is the number of records to which the leader reduces [AuditCollection].
const MaxArchivedAudit = 100_000

// jsonEscaper is enough for texts without control characters. A library could change its output, on which all members must agree.
var jsonEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func (r *AuditRecord) archived() record.Record {
	quote := func(text string) string { return `"` + jsonEscaper.Replace(text) + `"` }
	value := `{"by":` + quote(r.By) + `,"member":` + quote(r.Member) + `,"what":` + quote(r.What) + `}`
	hash := sha256.Sum256([]byte(value))
	return record.Record{Collection: AuditCollection, Key: fmt.Sprintf("%015d-%x", r.Time, hash[:4]), Value: value}
}

// auditRecordOf returns as much of a record as can be read. Without its time, it expires.
func auditRecordOf(stored *record.Record) AuditRecord {
	var texts struct {
		By     string `json:"by"`
		Member string `json:"member"`
		What   string `json:"what"`
	}
	_ = json.Unmarshal([]byte(stored.Value), &texts)
	digits, _, _ := strings.Cut(stored.Key, "-")
	ms, _ := strconv.ParseInt(digits, 10, 64)
	return AuditRecord{Time: ms, By: texts.By, Member: texts.Member, What: texts.What}
}

// AuditRecords yields all audit records, the latest first.
func (s *State) AuditRecords() iter.Seq[AuditRecord] {
	return func(yield func(AuditRecord) bool) {
		for _, r := range slices.Backward(s.Audit.Records) {
			if !yield(r) {
				return
			}
		}
		for stored := range s.Records.Backward(AuditCollection) {
			if !yield(auditRecordOf(stored)) {
				return
			}
		}
	}
}

// ExpiredAudit returns the deletions of the archived audit records that are older than the setting keep_changes at a time, in ms. If more
// than limit remain, the authors with the most records lose their oldest. So nobody can erase the traces of others by making many changes.
func (s *State) ExpiredAudit(now int64, limit int) (deletions []record.Record) {
	remaining := s.Records.Count(AuditCollection, 0)
	keys := map[string][]string{} // by author, the oldest first
	for stored := range s.Records.In(AuditCollection) {
		r := auditRecordOf(stored)
		if now-r.Time > s.Settings.KeepChanges.Milliseconds() {
			deletions = append(deletions, record.Record{Collection: AuditCollection, Key: stored.Key})
			remaining--
			continue
		}
		if remaining <= limit {
			return deletions
		}
		keys[r.By] = append(keys[r.By], stored.Key)
	}
	for _, key := range beyondFairShare(keys, limit) {
		deletions = append(deletions, record.Record{Collection: AuditCollection, Key: key})
	}
	return deletions
}

// beyondFairShare divides room among authors. Each gets an equal share, and what one does not need goes to the others.
func beyondFairShare(keys map[string][]string, room int) (beyond []string) {
	lists := slices.SortedFunc(maps.Values(keys), func(a, b []string) int {
		return cmp.Or(len(a)-len(b), strings.Compare(a[0], b[0])) // a share is rounded down, so the first loses more
	})
	for i, list := range lists {
		kept := min(len(list), room/(len(lists)-i))
		beyond = append(beyond, list[:len(list)-kept]...)
		room -= kept
	}
	return beyond
}
