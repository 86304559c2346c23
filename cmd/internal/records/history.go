package records

import (
	"time"

	"github.com/rootd/rootd/fsm"
)

// BackupHistory says where the history of this cluster began, and which other histories its operator has abandoned.
var BackupHistory = declareSingle(Bookkeeping, Collection[History]{
	Name: "backup.history", Noun: "history of backups", Level: fsm.RecordsLevel,
})

// History is the last point at which the cluster left a history of its backups.
type History struct {
	// Branch names the history, if the cluster is still in Epoch. Otherwise the epoch gives the name.
	Branch string `json:"branch,omitempty"`
	Epoch  string `json:"epoch,omitempty"` // in which this record was written

	Parent    string    `json:"parent,omitempty"`
	LeftIndex uint64    `json:"left_index,omitempty"`
	LeftAt    time.Time `json:"left_at,omitzero"`

	// AssumesLoss is set by a restore that did not find its cluster running. TrialOf names the history that was running nevertheless.
	AssumesLoss bool   `json:"assumes_loss,omitempty"`
	TrialOf     string `json:"trial_of,omitempty"`

	Abandoned []Abandoned `json:"abandoned,omitempty"` // the latest last
}

// Abandoned is the operator's decision that another history has ended.
type Abandoned struct {
	History string `json:"history"`
	Index   uint64 `json:"index"` // of its last file at that time; a later one shows that it goes on
	Delete  bool   `json:"delete,omitempty"`
}

// Of returns the decision about a history, or nil.
func (h *History) Of(history string) *Abandoned {
	for i := range h.Abandoned {
		if h.Abandoned[i].History == history {
			return &h.Abandoned[i]
		}
	}
	return nil
}

// KeyProof shows that the holder of a recovery key has chosen it for a root.
type KeyProof struct {
	MAC []byte `json:"mac"` // of the root's public identity, with the secret key
	// Via is the root that MAC is for, if that is the first cluster. It has signed the identity of the second one.
	Via       string `json:"via,omitempty"`
	Signature []byte `json:"signature,omitempty"`
}
