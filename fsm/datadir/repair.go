package datadir

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rootd/rootd/transport/safefs"
)

const (
	fileRepair = "repair.json"

	keptPrefix = "before-repair-"
	keptAtMost = 3 // a member with a failing disk must not fill it
)

// RepairCause is why a member has given up files of its own.
type RepairCause string

// The causes of a repair.
const (
	LogDamaged   RepairCause = "log_damaged"
	StateDiffers RepairCause = "state_differs"
	FileDamaged  RepairCause = "file_damaged" // a key, a certificate, the planet or rootd.json
)

// RepairStep is how far a repair has come.
type RepairStep string

// The steps of a repair.
const (
	RepairWaiting RepairStep = "waiting" // the log must not be used, and the others have not allowed an empty one yet
	RepairCopying RepairStep = "copying" // the new log has not caught up yet
	RepairDone    RepairStep = "done"
)

// Repair is the content of repair.json: the last time that this member replaced files of its own. Members also send it to each other.
type Repair struct {
	Cause     RepairCause `json:"cause"`
	Why       string      `json:"why"`
	Began     time.Time   `json:"began"`
	Step      RepairStep  `json:"step"`
	Kept      string      `json:"kept"`                // the folder in the data directory that has the old files
	Committed uint64      `json:"committed,omitempty"` // the old log was committed at least up to here; 0: unknown
}

// NewRepair returns a repair that has not begun.
func NewRepair(cause RepairCause, why string, now time.Time) *Repair {
	why = strings.Map(printable, why) // it may quote a damaged file
	now = now.UTC().Truncate(time.Millisecond)
	return &Repair{Cause: cause, Why: why, Began: now, Step: RepairWaiting, Kept: keptPrefix + now.Format("20060102T150405.000Z")}
}

func printable(r rune) rune {
	if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
		return '?'
	}
	return r
}

// Unfinished reports whether the member still lacks a complete log. It is false for nil.
func (r *Repair) Unfinished() bool { return r != nil && r.Step != RepairDone }

// LastRepair returns the last repair, or nil. A finished one is forgotten when the operator has removed its folder. A damaged record
// counts as none: the cause of an unfinished repair is then found again.
func (d *Dir) LastRepair() *Repair {
	r := new(Repair)
	text, err := safefs.ReadFile(filepath.Join(d.Path, fileRepair))
	if err != nil || UnmarshalChecked(text, r) != nil {
		return nil
	}
	if isKept, _ := filepath.Match(keptPrefix+"*", r.Kept); !isKept {
		return nil
	}
	if !r.Unfinished() && !exists(filepath.Join(d.Path, r.Kept)) {
		return nil
	}
	return r
}

// SaveRepair records a repair, and makes its folder unless it is finished.
func (d *Dir) SaveRepair(r *Repair) error {
	if r.Unfinished() {
		if err := makeKept(d.Path, r); err != nil {
			return err
		}
	}
	return writeChecked(put, d.Path, fileRepair, r)
}

// makeKept makes the folder of a repair, and removes the oldest ones.
func makeKept(dir string, r *Repair) error {
	kept := filepath.Join(dir, r.Kept)
	if err := safefs.MkdirAll(kept, 0o700); err != nil {
		return fmt.Errorf("create folder for the old files: %w", Explain(kept, err))
	}
	all, _ := safefs.Matches(dir, keptPrefix+"*")
	others := slices.DeleteFunc(all, func(name string) bool { return name == r.Kept })
	for _, name := range others[:max(0, len(others)+1-keptAtMost)] {
		_ = safefs.RemoveAll(filepath.Join(dir, name)) // the next repair tries again
	}
	return nil
}

// SetLogAside moves the log into the folder of a repair, and records that the member copies the state of the others. After an interruption
// it can be called again.
func (d *Dir) SetLogAside(r *Repair) error {
	r.Step = RepairWaiting
	if err := d.SaveRepair(r); err != nil {
		return err
	}
	names := []string{DirRaft}
	if r.Cause == StateDiffers {
		names = append(names, DirBackups) // they were made from that state
	}
	for _, name := range names {
		if err := keep(d.Path, r, name); err != nil {
			return err
		}
	}
	r.Step = RepairCopying
	return d.SaveRepair(r)
}

// keep moves a file or a folder, if it exists, into the folder of a repair.
func keep(dir string, r *Repair, name string) error {
	if !exists(filepath.Join(dir, name)) {
		return nil
	}
	to := filepath.Join(dir, r.Kept, name)
	for n := 2; exists(to); n++ {
		to = filepath.Join(dir, r.Kept, fmt.Sprintf("%s.%d", name, n))
	}
	if err := safefs.Rename(filepath.Join(dir, name), to); err != nil {
		return fmt.Errorf("keep the old %s: %w", name, err)
	}
	return SyncDir(dir)
}
