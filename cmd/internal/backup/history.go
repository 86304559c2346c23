package backup

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
)

// line is the history that a cluster writes.
type line struct {
	cluster string // the first 8 digits of its ID
	epoch   string
	branch  string // "": the first history of the epoch

	parent    string
	leftIndex uint64
	leftAt    time.Time
}

// lineOf returns the history of a state.
func lineOf(s *fsm.State) line {
	l := line{cluster: hex.EncodeToString(s.Cluster.ID[:4]), epoch: s.Cluster.Epoch.String()}
	r := records.BackupHistory.Read(records.In(s))
	branched := r.Branch != "" && r.Epoch == l.epoch
	restored := r.Branch == "" && r.Epoch != l.epoch
	if branched {
		l.branch = r.Branch
	}
	if branched || restored {
		l.parent, l.leftIndex, l.leftAt = r.Parent, r.LeftIndex, r.LeftAt
	}
	return l
}

// name returns 8 hexadecimal digits. The first history of an epoch has its name from the epoch, so that a restore needs no agreement, and
// the files of versions without histories have one, too.
func (l line) name() string {
	if l.branch != "" {
		return l.branch
	}
	sum := sha256.Sum256([]byte(l.cluster + " " + l.epoch))
	return hex.EncodeToString(sum[:4])
}

func (l line) describe() *admin.BackupHistory {
	return &admin.BackupHistory{Name: l.name(), Parent: l.parent, LeftAt: l.leftAt, LeftIndex: l.leftIndex}
}

// HistoryOf returns the name of the history that a state belongs to.
func HistoryOf(s *fsm.State) string { return lineOf(s).name() }

// leaving returns the record of a cluster that leaves its history. Without a branch, a new epoch follows.
func leaving(tx *records.Tx, branch string, index uint64, at time.Time) *records.History {
	r := records.BackupHistory.Read(tx)
	r.Branch, r.Epoch = branch, tx.State.Cluster.Epoch.String()
	r.Parent, r.LeftIndex, r.LeftAt = HistoryOf(tx.State), index, at.UTC()
	return r
}

// branchOff begins a new history, unless the cluster has left the history from already.
func branchOff(tx *records.Tx, from string, index uint64, at time.Time) {
	if HistoryOf(tx.State) != from {
		return
	}
	var name [4]byte
	_, _ = rand.Read(name[:]) // never fails
	records.BackupHistory.Put(tx, leaving(tx, hex.EncodeToString(name[:]), index, at))
}

// NoteParent returns the commands with which a new epoch records the state that it continues. assumesLoss is false if the epoch shall
// replace the cluster even if that runs. givenUp are the histories whose later changes the plan of the restore has named as lost: any
// other history with changes that the state lacks causes a warning.
func NoteParent(s *fsm.State, assumesLoss bool, givenUp ...records.Abandoned) []fsm.Command {
	if s.Feature() < fsm.RecordsLevel || !records.Backups.Any(s) && !records.BackupsInFile.Any(s) {
		return nil
	}
	tx := records.Begin(s)
	r := leaving(tx, "", s.Index, time.UnixMilli(s.Time))
	r.AssumesLoss, r.TrialOf = assumesLoss, ""
	for _, decision := range givenUp {
		noteAbandoned(r, decision)
	}
	records.BackupHistory.Put(tx, r)
	commands, _ := tx.Commands() // without them, only the parent is unknown
	return commands
}

// sealedLabel takes the place of the cluster's name in the name of a sealed archive.
const sealedLabel = "sealed"

// archiveName returns the name of an archive of the history. Earlier versions take the history for a part of the cluster's name.
func (l line) archiveName(m *snapshot.Meta, sealed bool) string {
	if !m.Signable() {
		return agent.Name(m) // members of feature level 4 may write here, too
	}
	named := *m
	if sealed {
		named.Cluster.Name = sealedLabel
	} else if isSealedName(agent.Name(m)) {
		named.Cluster.Name = "cluster-" + m.Cluster.Name
	}
	named.Cluster.Name += "-h" + l.name()
	return agent.Name(&named)
}

func isSealedName(archive string) bool { return strings.HasPrefix(archive, sealedLabel+"-") }

var historyInName = regexp.MustCompile(`(?:^|-)h([0-9a-f]{8})-[0-9a-f]{8}-\d{8}T\d{6}Z-i\d+\.rootd$`)

// HistoryInName returns the history in the name of an archive, or "".
func HistoryInName(archive string) string {
	if m := historyInName.FindStringSubmatch(archive); m != nil {
		return m[1]
	}
	return ""
}

// checkName refuses an archive in a store if its name says something else than its metadata.
func checkName(name string, m *snapshot.Meta) error {
	b, ok := agent.ParseName(name)
	switch {
	case !ok:
		return nil
	case !strings.HasPrefix(m.Cluster.ID, b.Cluster):
		return notGenuine("its name says cluster %s, but it belongs to %.8s", b.Cluster, m.Cluster.ID)
	case b.Index != m.Index || !b.Taken.Equal(m.Created):
		return notGenuine("it was renamed: it has index %d, and was made at %s", m.Index, m.Created.UTC().Format(time.RFC3339))
	}
	return nil
}

// checkSignedName refuses an archive that has another name of a store than the one that it was signed with. An operator may give it a
// name of any other form.
func checkSignedName(name string, a *snapshot.Archive) error {
	_, storeName := agent.ParseName(name)
	switch written, signed := a.Signature(); {
	case signed && storeName && written != name:
		return notGenuine("it was renamed: it was written as %q", written)
	case !signed && HistoryInName(name) != "":
		return notGenuine("its name is that of a signed backup, but it has no signature")
	case HistoryInName(name) != "":
		return checkName(name, a.Meta())
	}
	return nil
}

func notGenuine(format string, a ...any) error {
	return &snapshot.Error{
		Err: errNotGenuine, Why: fmt.Sprintf(format, a...),
		Fix: "use another backup or another copy, and find out who can write to this one",
	}
}
