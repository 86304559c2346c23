package admin

import "github.com/rootd/rootd/transport/vl2"

// What a [RecordDiff] says about a record.
const (
	RecordAdded   = "added"
	RecordChanged = "changed"
	RecordRemoved = "removed"
	RecordStays   = "stays" // it differs in the archive, and the restore leaves it as it is
)

// RecordsDiff is what differs in the records of the log: invitations, sign-in, tokens, webhooks and the like.
type RecordsDiff struct {
	Added   int `json:"added"`
	Changed int `json:"changed"`
	Removed int `json:"removed"`
	Stay    int `json:"stay,omitzero"`
	// Listed may have only some of them. Those of the collections with the fewest differences come first.
	Listed []RecordDiff `json:"listed"`
	// Openings say who gets in after a restore and is out now, one sentence each.
	Openings []string `json:"openings,omitzero"`
}

// Len returns the number of differences. d may be nil.
func (d *RecordsDiff) Len() int {
	if d == nil {
		return 0
	}
	return d.Added + d.Changed + d.Removed + d.Stay
}

// RecordDiff is a record that differs. It has no secrets.
type RecordDiff struct {
	Collection string        `json:"collection"`
	Key        string        `json:"key,omitempty"`
	Network    vl2.NetworkID `json:"network,omitzero"`
	Name       string        `json:"name"` // for people
	What       string        `json:"what"`
	Old        string        `json:"old"` // "": there is none
	New        string        `json:"new"` // for [RecordStays], what the archive has
}
