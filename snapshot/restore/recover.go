package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/pki"
)

// MemberOptions configure [FromMember]. Dir and Now are required.
type MemberOptions struct {
	Dir   string // data directory of a stopped member
	Force bool   // even if the other members have a quorum
	Now   func() time.Time
	// Adjust returns commands with which the new epoch begins. It may be nil.
	Adjust func(*fsm.State) []fsm.Command
	Search Search
	// Confirm gets the plan before [FromMember] writes anything, and may refuse it. The plan is then made again, and if it
	// is not the same, Confirm gets the new one. It may be nil.
	Confirm func(*Recovery) error

	// The following are for a member whose log is damaged.

	// BackedUp is the index of the last change in the member's own backups. A log that ends before it is damaged.
	BackedUp uint64
	// Archive is the path of an archive of this cluster, whose state takes the place of the log.
	Archive string
	// Salvage continues with the intact part of the log.
	Salvage bool
}

// Recovery describes a cluster that continues from one member: planned by [MemberOptions.Plan], or done by [FromMember].
type Recovery struct {
	DataDir     string    `json:"data_dir"`
	Cluster     string    `json:"cluster"`
	ClusterName string    `json:"cluster_name"`
	Root        string    `json:"address"`
	Name        string    `json:"name"`
	Member      uint16    `json:"member_id"`
	Epoch       string    `json:"epoch"` // the old one
	Next        string    `json:"next_epoch"`
	Committed   uint64    `json:"committed_index"` // entries up to here are known to be committed
	Last        uint64    `json:"last_index"`      // entries up to here are kept, even if they were never committed
	Time        time.Time `json:"time"`            // of the last entry: later changes of the other members are lost
	Peers       int       `json:"peers"`
	Others      []Other   `json:"others"`
	Planet      Planet    `json:"planet"`
	Contents    string    `json:"contents_hash"`           // of peers and settings
	Damage      string    `json:"damage,omitempty"`        // of the old log
	Reached     uint64    `json:"reached_index,omitempty"` // the damaged log was committed at least up to here
	Done        bool      `json:"done"`
	Kept        string    `json:"old_log,omitempty"`    // directory of the old log
	Superseded  bool      `json:"superseded,omitempty"` // the cluster was restored without this member
	Plan        *Plan     `json:"plan"`
}

// Plan returns what FromMember will do. It changes nothing.
func (o MemberOptions) Plan(ctx context.Context) (*Recovery, error) {
	d, err := datadir.Inspect(o.Dir)
	if err != nil {
		return nil, err
	}
	w, err := o.examine(ctx, d)
	if err != nil {
		return nil, err
	}
	return w.plan, nil
}

// FromMember makes a stopped member the only member of the cluster, in its next epoch.
func FromMember(ctx context.Context, o MemberOptions) (*Recovery, error) {
	d, err := datadir.OpenToRecover(o.Dir)
	if errors.Is(err, datadir.ErrInUse) {
		return nil, errRunning(o.Dir, err)
	} else if err != nil {
		return nil, err
	}
	r, err := o.recover(ctx, d)
	return r, errors.Join(err, d.Close())
}

// ErrAlone is wrapped by the refusal to recover a member that is the whole cluster, and has an intact log.
var ErrAlone = fmt.Errorf("there is nothing to recover: %w", fs.ErrInvalid)

// loopbackAddress stands in for the address of a root without a cluster port.
const loopbackAddress = "127.0.0.1:9995"

// work is a planned recovery.
type work struct {
	plan   *Recovery
	fsm    *fsm.FSM
	self   member
	survey *replica.Survey
	before pki.Epoch       // the latest epoch of which there is evidence
	first  []fsm.Command   // from Adjust
	damage *replica.Damage // nil: the log is intact
}

// examine reads the log, and refuses a recovery that cannot work or is not necessary.
func (o MemberOptions) examine(ctx context.Context, d *datadir.Dir) (*work, error) {
	refuse := func(why, hint string) (*work, error) {
		return nil, &datadir.Error{Path: d.Path, Err: fs.ErrInvalid, Why: why, Fix: hint}
	}
	if d.Authority == nil {
		return refuse("does not contain the key of the certificate authority ("+datadir.FileCAKey+")", "copy it there: without it, the new epoch cannot prove to old servers that theirs is over")
	}
	w, err := o.readState(ctx, d)
	if err != nil {
		return nil, err
	}
	if err := w.checkState(d); err != nil {
		return nil, err
	}
	g := o.gathering(d, w)
	plan, err := g.plan(ctx)
	if err != nil {
		return nil, err
	}
	if plan.Refusal != nil {
		return nil, plan.Refusal
	}
	if taken := plan.Taken.Content; taken.FSM != w.fsm {
		w.takeBackup(taken.FSM, taken.Meta.Term)
	}
	w.self, err = memberOf(d, &g.evidence, plan.Taken.State)
	if err != nil {
		return nil, err
	}
	w.first, err = g.prepare(plan, o.Now(), o.Adjust)
	if err != nil {
		return nil, err
	}
	st, s := w.fsm.View().State(), w.survey
	w.before = g.latestEpoch()
	w.plan = &Recovery{
		DataDir: d.Path, Cluster: d.Meta.Cluster, ClusterName: st.Cluster.Name, Root: st.Cluster.Root.Address.String(),
		Name: w.self.name, Member: w.self.id, Epoch: g.evidence.Self.Epoch.String(), Committed: s.Committed, Last: s.Last, Time: plan.Takes.Time,
		Peers: st.Peers, Contents: st.Contents().String(), Others: g.evidence.Members, Superseded: d.Superseded, Plan: plan,
	}
	if w.damage != nil {
		w.plan.Damage, w.plan.Reached = w.damage.Error(), w.damage.Committed
	}
	_, next, err := w.self.planet(st, nil, o.Now())
	if err != nil {
		return nil, err
	}
	w.plan.Planet = w.self.describePlanet(ctx, st, nil, next)
	w.plan.Planet.Signed = next != nil && next.Changed() && d.SigningKey != nil
	return w, ctx.Err()
}

// checkState refuses a state that cannot be recovered, or need not be.
func (w *work) checkState(d *datadir.Dir) error {
	refuse := func(kind error, why, hint string) error {
		return &datadir.Error{Path: d.Path, Err: kind, Why: why, Fix: hint}
	}
	st := w.fsm.View().State()
	_, isMember := st.Member(table.MemberID(d.Meta.Member))
	switch {
	case !st.Cluster.Bootstrapped():
		return refuse(fs.ErrInvalid, "has an empty log", "recover from another server, or from a backup: rootctl init --from; "+
			"without any, begin again in a new directory: rootctl init --identity identity.secret --planet planet --key planet.key")
	case isMember && w.damage == nil && !d.Superseded && len(st.Members) == 1 && len(st.Voters.Servers) <= 1:
		return refuse(ErrAlone, "is already the only server of its cluster", "start rootd: there is nothing to recover")
	}
	return nil
}

// memberOf returns the member of a directory as it begins the new epoch. A backup may be from before it has joined.
func memberOf(d *datadir.Dir, e *Evidence, taken *fsm.State) (member, error) {
	id := table.MemberID(d.Meta.Member)
	self := member{id: uint16(id), name: d.Meta.Name, address: cmp.Or(d.Meta.Address, loopbackAddress), endpoints: d.Meta.Endpoints}
	m, isMember := taken.Member(id)
	isAnother := isMember && m.KeyHash != fsm.KeyHash{} && m.KeyHash != d.Keys.Credential.Self().KeyHash
	switch {
	case taken.IsRemoved(id), isAnother, !isMember && len(self.endpoints) == 0:
		return self, &datadir.Error{
			Path: d.Path, Err: fs.ErrInvalid, Why: "is not a server according to " + e.Source.Where + " or a later copy: it was removed, or joined later",
			Fix: "recover another server, or run on an empty machine: rootctl restore BACKUP --recovery-key FILE",
		}
	case isMember:
		self.name, self.address, self.endpoints = m.Name, cmp.Or(m.Address, loopbackAddress), m.Endpoints
	}
	return self, nil
}

// gathering begins the evidence with the state that was read, and the members that the directory remembers.
func (o MemberOptions) gathering(d *datadir.Dir, w *work) *gathering {
	st, self := w.fsm.View().State(), d.Keys.Credential.Self()
	g := &gathering{Search: o.Search, self: d, address: d.Meta.Address}
	g.secrets = snapshot.Secrets{Identity: d.Identity, Authority: d.Authority, PlanetKey: d.SigningKey}
	g.Force, g.File = g.Force || o.Force, g.File || o.Salvage
	g.evidence.Way = OnStoppedMember
	g.evidence.Self = Self{Epoch: self.Epoch, Damaged: w.damage != nil, Superseded: d.Superseded}
	g.evidence.Source = Copy{
		Where: cmp.Or(o.Archive, "the log of "+d.Meta.Name), State: st, Index: w.survey.Last, Term: w.survey.LastTerm,
		Content: &Content{FSM: w.fsm, Secrets: g.secrets},
		CA:      d.Authority.Fingerprint().String(), CAIndex: math.MaxUint64, // a rotation needs all members, so no copy has a later CA
	}
	g.rosters = []roster{{self.Epoch, cluster.RosterOfContacts(d.Meta.Contacts)}, {Roster: cluster.RosterOfContacts(d.Meta.Former)}}
	if len(d.Meta.Contacts) == 0 {
		g.rosters = g.rosters[1:]
	}
	return g
}

// confirmed returns a recovery that was planned after the operator has agreed to it.
func (o MemberOptions) confirmed(ctx context.Context, d *datadir.Dir) (*work, error) {
	var agreed *Recovery
	for {
		w, err := o.examine(ctx, d)
		if err != nil || o.Confirm == nil {
			return w, err
		}
		if agreed != nil && SamePlan(agreed.Plan, w.plan.Plan, agreed.Others, w.plan.Others) {
			return w, nil
		}
		if err := o.Confirm(w.plan); err != nil {
			return nil, err
		}
		agreed = w.plan
	}
}

func (o MemberOptions) recover(ctx context.Context, d *datadir.Dir) (*Recovery, error) {
	w, err := o.confirmed(ctx, d)
	if err != nil {
		return nil, err
	}
	now, st := o.Now(), w.fsm.View().State()
	next := w.before.Next(now)
	self := d.Keys.Credential.Self()
	files, err := w.certificates(d, next, now)
	if err != nil {
		return nil, err
	}
	commands := append([]fsm.Command{w.self.epoch(next, self.KeyHash)}, w.first...)
	raw, _, err := w.self.planet(st, d.SigningKey, now)
	if err != nil {
		return nil, err
	}
	if raw != nil {
		commands = append(commands, &fsm.PublishPlanet{World: raw})
	}
	dir, err := d.NewRaftDir()
	if err != nil {
		return nil, err
	}
	if err := replica.Seed(replica.SeedOptions{
		Dir: dir, ID: fmt.Sprint(w.self.id), Address: w.self.address, FSM: w.fsm, Term: w.survey.Term + 1,
		Last: max(w.survey.Last, w.plan.Reached), Now: now.UnixMilli(), Commands: commands,
	}); err != nil {
		d.DropRaftDir()
		return nil, err
	}
	p := w.plan
	p.Kept, err = d.Recover(files, self.Epoch)
	if err != nil {
		return nil, err
	}
	p.Next, p.Done = next.String(), true
	return p, nil
}

// certificates returns the certificate of the new epoch, the CA if it changes, and the members to notify.
func (w *work) certificates(d *datadir.Dir, next pki.Epoch, now time.Time) (r datadir.Recovery, err error) {
	ca, err := w.plan.Plan.authority(d.Authority, now)
	if err != nil {
		return r, err
	}
	if ca != d.Authority {
		text, err := ca.PEM()
		if err != nil {
			return r, err
		}
		r.Authority = string(text)
	}
	r.Former = contacts(w.plan.Others)
	_, r.Chain, err = w.self.sign(ca, next, d.Keys.Credential.Key(), now)
	return r, err
}
