package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
)

// MemberOptions configure [FromMember]. Dir and Now are required.
type MemberOptions struct {
	Dir   string // data directory of a stopped member
	Force bool   // even if the other members have a quorum
	Now   func() time.Time
	// Adjust returns commands with which the new epoch begins. It may be nil.
	Adjust func(*fsm.State) []fsm.Command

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
	Kept        string    `json:"old_log,omitempty"` // directory of the old log
}

// Plan returns what FromMember will do. It changes nothing.
func (o MemberOptions) Plan(ctx context.Context) (*Recovery, error) {
	d, err := datadir.Read(o.Dir)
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
	d, err := datadir.Open(o.Dir)
	if err != nil {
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
	before pki.Epoch
	damage *replica.Damage // nil: the log is intact
}

// examine reads the log, and refuses a recovery that cannot work or is not necessary.
func (o MemberOptions) examine(ctx context.Context, d *datadir.Dir) (*work, error) {
	refuse := func(why, hint string) (*work, error) {
		return nil, &datadir.Error{Path: d.Path, Err: fs.ErrInvalid, Why: why, Fix: hint}
	}
	if d.Authority == nil {
		return refuse("does not contain the key of the certificate authority ("+datadir.FileCAKey+")", "copy it there: without it, the new epoch cannot prove to old members that theirs is over")
	}
	w, err := o.readState(ctx, d)
	if err != nil {
		return nil, err
	}
	st, s := w.fsm.View().State(), w.survey
	m, ok := st.Member(table.MemberID(d.Meta.Member))
	switch {
	case st.Halted != "":
		return refuse("has a log that cannot be applied: "+st.Halted, "use the version of rootd that wrote it")
	case !st.Cluster.Bootstrapped():
		return refuse("has an empty log", "recover from another member, or from a backup: rootctl init --from; "+
			"without any, begin again in a new directory: rootctl init --identity identity.secret --planet planet --key planet.key")
	case !ok:
		return refuse("is not a member according to its log: it was removed, or has never caught up", "recover from another member, or from a backup: rootctl init --from")
	case w.damage == nil && len(st.Members) == 1 && len(st.Voters.Servers) <= 1:
		return nil, &datadir.Error{
			Path: d.Path, Err: ErrAlone, Why: "is already the only member of its cluster", Fix: "start rootd: there is nothing to recover",
		}
	}
	w.before = st.Cluster.Epoch
	if own := d.Keys.Credential.Self().Epoch; own.Compare(w.before) > 0 { // the archive is from before an earlier recovery
		w.before = own
	}
	w.self = member{id: uint16(m.ID), name: m.Name, address: cmp.Or(m.Address, loopbackAddress), endpoints: m.Endpoints}
	w.plan = &Recovery{
		DataDir: d.Path, Cluster: d.Meta.Cluster, ClusterName: st.Cluster.Name, Root: st.Cluster.Root.Address.String(), Name: m.Name, Member: uint16(m.ID),
		Epoch: w.before.String(), Committed: s.Committed, Last: s.Last, Time: time.UnixMilli(st.Time).UTC(), Peers: st.Peers, Contents: st.Contents().String(),
		Others: others(ctx, st, uint16(m.ID), d.Keys.Credential.Self().CA),
	}
	if w.damage != nil {
		w.plan.Damage, w.plan.Reached = w.damage.Error(), w.damage.Committed
	}
	_, next, err := w.self.planet(st, nil, o.Now())
	if err != nil {
		return nil, err
	}
	w.plan.Planet = planetOf(st, nil, next)
	w.plan.Planet.Signed = next != nil && next.Changed() && d.SigningKey != nil
	if i := slices.IndexFunc(w.plan.Others, func(m Other) bool { return m.Alive }); i >= 0 && w.damage != nil && !o.Force {
		return w, &datadir.Error{
			Path: w.plan.Others[i].Name, Err: ErrAlive, Why: "answers, and may have changes that this damaged member has lost",
			Fix: "start rootd here, which repairs itself; if the others cannot elect a leader, run rootctl recover on one of them",
		}
	}
	if err := refuseRunning(w.plan.Others, isVoter(st, m.ID), w.before); err != nil && !o.Force {
		return w, err
	}
	return w, ctx.Err()
}

func (o MemberOptions) recover(ctx context.Context, d *datadir.Dir) (*Recovery, error) {
	w, err := o.examine(ctx, d)
	if err != nil {
		return nil, err
	}
	now, st := o.Now(), w.fsm.View().State()
	next := w.before.Next(now)
	self := d.Keys.Credential.Self()
	_, chain, err := w.self.sign(d.Authority, next, d.Keys.Credential.Key(), now)
	if err != nil {
		return nil, err
	}
	commands := []fsm.Command{w.self.epoch(next, self.KeyHash)}
	if o.Adjust != nil {
		commands = append(commands, o.Adjust(st)...)
	}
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
	if p.Kept, err = d.Recover(datadir.Recovery{Chain: chain, Former: contacts(p.Others)}, w.before); err != nil {
		return nil, err
	}
	p.Next, p.Done = next.String(), true
	return p, nil
}
