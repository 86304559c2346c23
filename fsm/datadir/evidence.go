package datadir

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/safefs"
)

// fileHasLog exists once the member has had a log. It holds the index that the member's own backups had reached when it was made.
const fileHasLog = "has-log"

// HasBackups reports whether a data directory holds an archive of its own cluster.
func HasBackups(path string) bool {
	archives, _ := safefs.Matches(filepath.Join(path, DirBackups), "*.rootd")
	return len(archives) > 0
}

// NoteLog records that this member has a log, unless that is known. backedUp is as in [Dir.LogEvidence].
func (d *Dir) NoteLog(backedUp uint64) error {
	if exists(filepath.Join(d.Path, fileHasLog)) {
		return nil
	}
	if err := SyncDir(d.RaftDir()); err != nil {
		return err
	}
	return put(d.Path, fileHasLog, []byte(strconv.FormatUint(backedUp, 10)+"\n"), 0o644)
}

// LogEvidence returns what the files beside the log show of it: that there was one, and an index that it has reached. backedUp is the index
// of the last change in the member's own backups, or 0.
func (d *Dir) LogEvidence(backedUp uint64) (existed bool, reached uint64) {
	text, err := safefs.ReadFile(filepath.Join(d.Path, fileHasLog))
	noted := err == nil
	existed = noted || d.Meta.Grown || backedUp > 0
	// Versions of feature level 4 begin a new log when the old one is gone. Backups from before the note may be of that old one.
	before, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	isBeingCopied := d.LastRepair().Unfinished()
	if noted && backedUp > before && !isBeingCopied {
		reached = backedUp
	}
	return existed, reached
}
