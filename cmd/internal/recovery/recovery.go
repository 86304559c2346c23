package recovery

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
)

// Restore implements [restore.Sources] for one restore that begins a new epoch. All fields but Dial are optional.
type Restore struct {
	Dial    partner.Dialer // reaches the second cluster
	Source  Source
	DataDir string        // of the member that is recovered, which has backups of its own
	Key     *snapshot.Key // opens the secrets of other copies
	// Settings identifies the settings of an unattended restore, and Name and Address its machine.
	Settings, Name, Address string

	// Records is set by Keep: what differs from the latest state in invitations, sign-in, webhooks and the like.
	Records *admin.RecordsDiff

	request backup.Request               // for any copy, without its place
	ends    map[string]records.Abandoned // of the histories that were read
	givenUp []records.Abandoned
	store   agent.Store // the changes in the first store that could be read
}

// Source is the backup that the operator has named.
type Source struct {
	Where string

	// The following are zero for a file.
	Place           backup.Place
	Archive         *snapshot.Meta // with which the moment begins
	HasOthers       bool           // the place has other histories, too
	IsSecondCluster bool
}

var _ restore.Sources = (*Restore)(nil)

// Gather implements [restore.Sources]. It reads the other moments of the source, the member's own backups, the second cluster, and each
// store that one of their states names.
func (r *Restore) Gather(ctx context.Context, e *restore.Evidence, secrets snapshot.Secrets) error {
	source := &e.Source
	source.Where = cmp.Or(r.Source.Where, source.Where)
	r.describe(source)
	r.request = backup.RequestAsRoot(secrets.Identity, hex.EncodeToString(source.State.Cluster.ID[:]))
	r.request.Secrets = func(a *snapshot.Archive) (snapshot.Secrets, error) { return r.secretsOf(a, secrets), nil }
	r.ends, r.givenUp, r.store, e.Copies = map[string]records.Abandoned{}, nil, nil, nil
	if r.Source.Archive != nil {
		if e.Way == restore.OnEmptyMachine {
			source.CAIndex = r.Source.Archive.Index
		}
		if !r.Source.IsSecondCluster {
			r.store = r.Source.Place.Changes
		}
		if e.Moment || r.Source.HasOthers { // otherwise the moment is all that the place has
			r.read(ctx, e, r.Source.Place, r.Source.Where, r.Source.Where)
		}
	}
	if own := filepath.Join(r.DataDir, datadir.DirBackups); r.DataDir != "" && own != r.Source.Where && datadir.HasBackups(r.DataDir) {
		r.read(ctx, e, backup.InStore(agent.NewDir(own)), own, own)
	}
	r.readSecondCluster(ctx, e, secrets)
	r.readStores(ctx, e, secrets)
	if e.Unattended && r.store == nil {
		r.awaitTurn(ctx, source.State)
	}
	return ctx.Err()
}

// secretsOf returns as many secrets of an archive as can be opened. Comparing a copy needs only the root's identity.
func (r *Restore) secretsOf(a *snapshot.Archive, own snapshot.Secrets) snapshot.Secrets {
	secrets := snapshot.Secrets{Identity: own.Identity}
	if r.Key == nil || a.Meta().Secrets.Seal != snapshot.SealRecipients {
		return secrets
	}
	if opened, err := a.OpenSecrets(*r.Key); err == nil {
		secrets.Authority, secrets.PlanetKey = opened.Authority, opened.PlanetKey
	}
	return secrets
}

// readStores reads the stores that the source and the copies name.
func (r *Restore) readStores(ctx context.Context, e *restore.Evidence, secrets snapshot.Secrets) {
	states := []*fsm.State{e.Source.State}
	for i := range e.Copies {
		if s := e.Copies[i].State; s != nil {
			states = append(states, s)
		}
	}
	q := r.request
	q.Place = r.Source.Place
	for _, c := range backup.Follow(ctx, q, secrets.Identity, states...) {
		r.add(e, &c, c.Store.Where, c.Arguments())
		if r.store == nil && c.Moment != nil {
			r.store = c.Place.Changes
		}
	}
}

// partnerWithin is how long a member of the second cluster may take to list its copy.
const partnerWithin = 3 * time.Second

// readSecondCluster reads the copy at the second cluster that the source names.
func (r *Restore) readSecondCluster(ctx context.Context, e *restore.Evidence, secrets snapshot.Secrets) {
	state := e.Source.State
	second := records.SecondCluster.Read(records.In(state)).Partner
	if second == nil || r.Source.IsSecondCluster || !backup.PolicyOf(state).On {
		return
	}
	open := func(address string) (backup.Place, error) {
		ctx, cancel := context.WithTimeout(ctx, partnerWithin)
		defer cancel()
		if r.Key != nil {
			there, err := partner.OpenBackups(ctx, r.Dial, address, r.Key.Identities())
			if err != nil {
				return backup.Place{}, err
			}
			return there.Place, nil
		}
		place := partner.OpenBackupsAsRoot(r.Dial, address, secrets.Identity, state.Cluster.Epoch.String())
		_, err := place.Archives.List(ctx)
		return place, err
	}
	unread := restore.Copy{Where: "the second cluster " + second.Name, Problem: "no server of it is known"}
	for _, address := range slices.Sorted(maps.Values(second.Members)) {
		place, err := open(address)
		if err == nil {
			r.read(ctx, e, place, unread.Where, address)
			return
		}
		unread.Problem = err.Error()
	}
	e.Copies = append(e.Copies, unread)
}

// read adds the latest state of each history in a place to the evidence. arguments name the place to rootctl restore.
func (r *Restore) read(ctx context.Context, e *restore.Evidence, place backup.Place, where, arguments string) {
	q := r.request
	q.Place = place
	for _, c := range backup.Latest(ctx, q) {
		r.add(e, &c, where, arguments)
	}
}

// add adds one history of a place, or why that place cannot be read.
func (r *Restore) add(e *restore.Evidence, latest *backup.Copy, where, arguments string) {
	c := restore.Copy{Where: where, Arguments: arguments + " --history " + latest.History}
	c.Ended = latest.Ended && latest.History != e.Source.History
	if latest.Err != nil && !c.Ended {
		c.Problem = latest.Err.Error()
		c.TooNew = errors.Is(latest.Err, snapshot.ErrTooNew) || errors.Is(latest.Err, fsm.ErrTooNew)
	}
	if m := latest.Moment; m != nil {
		// Anybody who can write to a store can add a backup without a signature.
		if backup.IsTrial(m.State()) || m.Origin == backup.Unsigned && e.Source.State.Feature() >= fsm.RecordsLevel {
			return
		}
		c.State, c.Index, c.CA, c.CAIndex = m.State(), m.State().Index, m.Meta.Secrets.Authority, m.Meta.Index
		c.Content = &restore.Content{FSM: m.FSM, Meta: m.Meta, Secrets: m.Secrets}
		r.compare(&c, e.Source.State, m.End().Index)
	}
	e.Copies = append(e.Copies, c)
}

// AddState implements [restore.Sources].
func (r *Restore) AddState(e *restore.Evidence, where string, state *fsm.State) {
	if backup.IsTrial(state) {
		return
	}
	c := restore.Copy{Where: where, State: state, Index: state.Index}
	r.compare(&c, e.Source.State, state.Index)
	e.States = append(e.States, c)
}

// compare describes a copy other than the source, and notes that its history reaches at least to an index.
func (r *Restore) compare(c *restore.Copy, source *fsm.State, end uint64) {
	r.describe(c)
	_, differences := records.PlanRestore(c.State, source, restore.Scope{Networks: source.Networks, Cluster: true, Replaces: true})
	c.Openings = differences.Openings
	if end > r.ends[c.History].Index {
		r.ends[c.History] = records.Abandoned{History: c.History, Index: end}
	}
}

// describe fills in what the records of a copy show.
func (r *Restore) describe(c *restore.Copy) {
	c.History, c.Credentials = backup.HistoryOf(c.State), records.Credentials(c.State)
	left := records.BackupHistory.Read(records.In(c.State))
	c.Parent, c.LeftAt = left.Parent, left.LeftAt
	c.Undone = records.UndoneChanges.Read(records.In(c.State)).Periods
	for used := range records.RestoreSettings.All(records.In(c.State)) {
		c.Spent = c.Spent || used.Digest == r.Settings
	}
}

// Keep implements [restore.Sources].
func (r *Restore) Keep(state *fsm.FSM, p *restore.Plan) (err error) {
	continued := slices.IndexFunc(p.Later, func(later restore.Later) bool { return later.Continues })
	if continued >= 0 {
		r.Records, err = records.RestoreInto(state, p.Later[continued].State)
		if err != nil {
			return err
		}
	}
	for i, later := range p.Later {
		r.givenUp = append(r.givenUp, r.ends[later.History])
		if i == continued {
			continue
		}
		if err := records.KeepEnded(state, later.State); err != nil {
			return fmt.Errorf("keep what was ended in %s: %w", later.Where, err)
		}
	}
	return nil
}

// FirstCommands returns the commands with which the new epoch records where it comes from. See [backup.NoteParent] for assumesLoss.
func (r *Restore) FirstCommands(s *fsm.State, assumesLoss bool) []fsm.Command {
	commands := backup.NoteParent(s, assumesLoss, r.givenUp...)
	if r.Settings == "" {
		return commands
	}
	tx := records.Begin(s)
	records.RestoreSettings.Put(tx, &records.UsedSettings{Key: r.Name, Digest: r.Settings})
	used, _ := tx.Commands() // an earlier feature level has no such record
	return append(commands, used...)
}
