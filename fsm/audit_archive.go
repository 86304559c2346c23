package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/record"
)

// AuditCollection holds the audit records that are older than those in the [AuditLog]. The state machine only adds to it, and the leader
// removes from it: see [State.ExpiredAudit].
//
// A key is the time in 15 decimal digits, a hyphen, and the ID of the record or else a hash of the value. A value is a JSON object with
// by, member and what.
const AuditCollection = "changes"

// MaxArchivedAudit is the number of records to which the leader reduces [AuditCollection].
const MaxArchivedAudit = 100_000

// jsonEscaper is enough for texts without control characters. A library could change its output, on which all members must agree.
var jsonEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func (r *AuditRecord) archived() record.Record {
	quote := func(text string) string { return `"` + jsonEscaper.Replace(text) + `"` }
	value := `{"by":` + quote(r.By) + `,"member":` + quote(r.Member) + `,"what":` + quote(r.What) + `}`
	hash := sha256.Sum256([]byte(value))
	key := fmt.Sprintf("%015d-%s", r.Time, cmp.Or(r.ID, hex.EncodeToString(hash[:4])))
	return record.Record{Collection: AuditCollection, Key: key, Value: value}
}

// auditIDIn returns the ID in the key of an archived record, or "".
func auditIDIn(key string) string {
	if _, id, _ := strings.Cut(key, "-"); isAuditID(id) {
		return id
	}
	return ""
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
	return AuditRecord{Time: ms, By: texts.By, Member: texts.Member, What: texts.What, ID: auditIDIn(stored.Key)}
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
		holder := shareHolder(r.By)
		keys[holder] = append(keys[holder], stored.Key)
	}
	for _, key := range beyondFairShare(keys, limit, func(string) int { return 1 }) {
		deletions = append(deletions, record.Record{Collection: AuditCollection, Key: key})
	}
	return deletions
}

// InvitationAuthor, followed by the ID of an invitation, is the author of the records of its uses.
const InvitationAuthor = "invitation "

// shareHolder returns whose share of the audit log an author uses. All invitations have one share: a script can make any number of them,
// and each would otherwise get as much room as an operator.
func shareHolder(author string) string {
	if strings.HasPrefix(author, InvitationAuthor) {
		return InvitationAuthor
	}
	return author
}

// beyondFairShare divides room among authors, and returns the keys that do not fit. Each author gets an equal share for its latest keys,
// and what one does not need goes to the others. keys are by author, the oldest first.
func beyondFairShare(keys map[string][]string, room int, sizeOf func(key string) int) (beyond []string) {
	type claim struct {
		keys []string
		size int
	}
	claims := make([]claim, 0, len(keys))
	for _, list := range keys {
		c := claim{keys: list}
		for _, key := range list {
			c.size += sizeOf(key)
		}
		claims = append(claims, c)
	}
	slices.SortFunc(claims, func(a, b claim) int {
		return cmp.Or(a.size-b.size, strings.Compare(a.keys[0], b.keys[0])) // a share is rounded down, so the first loses more
	})
	for i, c := range claims {
		share := room / (len(claims) - i)
		for c.size > share {
			beyond = append(beyond, c.keys[0])
			c.size -= sizeOf(c.keys[0])
			c.keys = c.keys[1:]
		}
		room -= c.size
	}
	return beyond
}
