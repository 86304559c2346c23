package records

import "github.com/rootd/rootd/fsm"

// The state machine writes the older lines of rootctl changes. They stay, so that a restore does not erase who did what.
var _ = declare(Bookkeeping, Collection[archivedChange]{
	Name: fsm.AuditCollection, Noun: "record of a change", Level: fsm.RecordsLevel, Limit: fsm.MaxArchivedAudit,
})

// archivedChange is read by [fsm.State.AuditRecords].
type archivedChange struct {
	Row
	What string `json:"what"`
}

// The values before and after a change stay with its line. Their size is limited in bytes: see [fsm.State.ExpiredAuditDetails].
var _ = declare(Bookkeeping, Collection[changeDetails]{
	Name: fsm.AuditDetailsCollection, Noun: "details of a change", Level: fsm.AuditDetailsLevel, Limit: fsm.MaxArchivedAudit + fsm.MaxAudit,
})

// changeDetails is read by package cluster. Its key is the ID of the change.
type changeDetails struct{ Row }
