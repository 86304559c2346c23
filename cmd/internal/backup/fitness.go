package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// makeup is what a restore takes from the archive alone, because changes do not carry it.
type makeup struct {
	members   string // a restore must stop them
	keys      string // that open the archive, and accept its root
	authority string // fingerprint of the CA whose key is in it; "": none
	planetKey string // the same for the key that signs the planet
	secrets   bool   // false: the operator has configured no recipients
	signed    bool
	sealed    bool // as a whole
}

func makeupOf(state *fsm.State, secrets snapshot.Sealed, signed, sealed bool) makeup {
	policy := PolicyOf(state)
	m := makeup{
		keys:      fmt.Sprint(secrets.Recipients, policy.Recipients, policy.Proofs),
		authority: secrets.Authority, planetKey: secrets.PlanetKey, secrets: secrets.Any(), signed: signed, sealed: sealed,
	}
	for i := range state.Members {
		m.members += fmt.Sprintln(state.Members[i].ID, state.Members[i].Address)
	}
	return m
}

// standard is what the newest archive of a copy is compared with. It is derived from the present, so a restart forgets nothing.
type standard struct {
	next       makeup    // of an archive that this member would write now
	authority  string    // fingerprint of the cluster's CA
	wrongUntil time.Time // an earlier archive may be of a member that had a wrong state
}

func (c *copier) standard() standard {
	state := c.state()
	signs := state.Feature() >= fsm.RecordsLevel
	return standard{makeupOf(state, c.archiver.Sealed(), signs, signs && c.sealsStore()), c.authority(), c.wrongStateUntil()}
}

// fitness is how an archive meets a standard.
type fitness struct {
	due    bool   // a new archive would be better
	defect string // why the present recovery key would not restore the present cluster from it; "": it would
}

// Defects of an archive.
const (
	defectKeys     = "its newest full backup is not sealed to the present keys; a new one follows"
	defectFormerCA = "its newest full backup lacks the key of the present CA; a new one follows"
	defectNoCA     = "it cannot be restored with the recovery key alone: its newest full backup lacks the key of the present CA, and so does " +
		"this server; copy " + datadir.FileCAKey + " from another server into this one's data directory, and restart rootd"
)

// judge compares an archive with the standard. A secret that this member lacks never makes a new archive due.
func (s *standard) judge(archive makeup, created time.Time) (f fitness) {
	next := s.next
	hasCA := !archive.secrets || archive.authority == s.authority
	gainsCA := !hasCA && next.authority == s.authority
	gainsPlanetKey := next.planetKey != "" && next.planetKey != archive.planetKey
	differs := next.members != archive.members || next.keys != archive.keys || next.signed != archive.signed || next.sealed != archive.sealed
	f.due = differs || gainsCA || gainsPlanetKey || created.Before(s.wrongUntil)
	switch {
	case next.keys != archive.keys:
		f.defect = defectKeys
	case gainsCA:
		f.defect = defectFormerCA
	case !hasCA:
		f.defect = defectNoCA
	}
	return f
}

// request is a checker's last request for an archive that meets a standard.
type request struct {
	standard
	index uint64 // of the log at that time
	at    time.Time
}

// judgeArchive compares the archive with which a restore would begin with the present, and asks for a new one if that is due.
func (c *checker) judgeArchive() {
	c.judged = c.standard()
	now := c.judged.judge(c.base.makeup, c.base.created)
	c.update(func(f *findings) {
		if f.fitness.defect == "" {
			f.unfit = time.Now()
		}
		f.fitness = now
	})
	c.requestArchive(now.due)
}

// requestArchive asks once for each standard. It asks again only after a while, in case the store has lost the new archive.
func (c *checker) requestArchive(due bool) {
	switch {
	case !due:
		c.request = request{}
		return
	case c.request.standard != c.judged:
		c.request = request{standard: c.judged, index: c.state().Index}
	case time.Since(c.request.at) < c.pace.idle/2 || c.archiver.Status().Problem != "": // after a failure, the agent retries by itself
		return
	}
	c.request.at = time.Now()
	c.archiver.Redo(c.request.index) // an archive that is being written meets a repeated request
}

// lastWithCA returns the newest archive with the key of the present CA, if the newest of all lacks it. A restore takes the key from there.
func (c *copier) lastWithCA(ctx context.Context, archives []agent.Backup) (string, error) {
	if c.findingsNow().fitness.defect == "" {
		return "", nil
	}
	return newestWithCA(ctx, c.Archives, archives, c.authority())
}

// newestWithCA returns the first of the archives that has the key of a CA, or "".
func newestWithCA(ctx context.Context, store agent.Store, archives []agent.Backup, authority string) (string, error) {
	for _, a := range archives {
		switch meta, err := agent.ReadMeta(ctx, store, a.Name); {
		case unusable(err):
		case err != nil:
			return "", fmt.Errorf("%s: %w", a.Name, err)
		case meta.Secrets.Authority == authority:
			return a.Name, nil
		}
	}
	return "", nil
}
