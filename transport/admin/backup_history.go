package admin

import (
	"fmt"
	"time"
)

// BackupHistory is one line of states of a cluster in its backups. A restore, a rollback and a clone each begin a new one.
type BackupHistory struct {
	Name       string    `json:"name"`
	Machine    string    `json:"machine,omitempty"` // that wrote it last
	Index      uint64    `json:"index"`             // of the log, at its end
	LastChange time.Time `json:"last_change,omitzero"`
	Bytes      int64     `json:"bytes,omitzero"`

	Parent    string    `json:"parent,omitempty"`
	LeftAt    time.Time `json:"left_at,omitzero"` // the last moment that it shares with its parent
	LeftIndex uint64    `json:"left_index,omitzero"`

	// Ended is true if another history has replaced this one, and it has not been written since.
	Ended bool `json:"ended"`
	// Contained is true if the running cluster has every change of this history. Only the status of the backups fills it in.
	Contained bool `json:"contained,omitzero"`
	// Differs lists what only this history has. Problem says why it cannot be restored to its end. Only a restore fills them in.
	Differs []string `json:"differs,omitzero"`
	Problem string   `json:"problem,omitempty"`
}

// BackupRestorable is what the last check of a copy has shown.
type BackupRestorable struct {
	Where   string    `json:"where"`
	To      time.Time `json:"to"`
	Checked time.Time `json:"checked"`
}

// String returns the evidence as words. Its times are values for --at.
func (r *BackupRestorable) String() string {
	return fmt.Sprintf("restorable up to %s from %s, checked at %s",
		r.To.UTC().Format("2006-01-02 15:04:05.000Z"), r.Where, r.Checked.UTC().Format("2006-01-02 15:04:05Z"))
}
