package records

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

const credentialsLabel = "credentials"

// Backups says whether, when and where the cluster makes backups. It stays: an earlier key may have leaked, and an earlier store be gone.
var Backups = declareSingle(Stays, Collection[BackupPolicy]{
	Name: "backup", Noun: "schedule of backups", Level: asDocuments, SealedAs: sealedAs(credentialsLabel),
	Describe: func(p *BackupPolicy) string {
		if !p.On {
			return "off"
		}
		text := fmt.Sprintf("every %v, for %d keys", p.Every, len(p.Recipients))
		if p.Store != nil {
			text += ", to " + p.Store.Where
		}
		return text
	},
})

// BackupsInFile is the section of the leader's rootd.toml, for a restored cluster.
var BackupsInFile = declareSingle(Bookkeeping, Collection[BackupPolicy]{
	Name: "backup.file", Noun: "section [backup] of the leader", Level: asDocuments, SealedAs: sealedAs(credentialsLabel),
})

// LastDrill is the result of the last drill.
var LastDrill = declareSingle(Bookkeeping, Collection[admin.Drill]{Name: "backup.drill", Noun: "last drill", Level: asDocuments})

// ConfirmedKeys are the recovery keys that an operator has shown from outside the cluster.
var ConfirmedKeys = declareSingle(Bookkeeping, Collection[RecoveryKeys]{Name: "backup.keys", Noun: "list of confirmed recovery keys", Level: 6})

// RecoveryKeys is a list of recovery keys.
type RecoveryKeys struct {
	Keys []admin.RecoveryKey `json:"keys"`
}

// BackupPolicy says whether, when and where a cluster makes backups.
type BackupPolicy struct {
	On         bool             `json:"on"`
	Recipients []string         `json:"recipients"`
	Every      time.Duration    `json:"every"`
	History    time.Duration    `json:"history"`
	Keep       admin.BackupKeep `json:"keep"` // in the store
	Store      *BackupStore     `json:"store,omitempty"`

	HistoryBytes int64      `json:"history_bytes,omitempty"` // of the changes in each copy; 0: the default
	Seal         *bool      `json:"seal,omitempty"`          // whole archives in the store; nil: unless it has readable ones
	Proofs       []KeyProof `json:"proofs,omitempty"`        // the latest last
}

// BackupStore is the store of a [BackupPolicy].
type BackupStore struct {
	Where       string `json:"where"`
	Endpoint    string `json:"endpoint,omitempty"`
	Region      string `json:"region,omitempty"`
	Credentials Sealed `json:"credentials,omitempty"` // none: those of the machine
}
