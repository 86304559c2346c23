package restore

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// ArchiveOptions configure [FromArchive]. Progress, the secrets and all fields from Adjust on are optional.
type ArchiveOptions struct {
	Path string // of the archive
	// Key returns the key that opens the secrets of the archive. It is called only if there are any.
	Key func(*snapshot.Meta) (snapshot.Key, error)
	// Secrets from files. They take precedence over those in the archive.
	Secrets snapshot.Secrets

	Dir       string // data directory: missing or empty
	Name      string // of the member
	Address   string // host:port at which other members will dial it
	Endpoints []netip.AddrPort
	Force     bool // even if the cluster has a quorum
	Now       func() time.Time
	Progress  func(read, total int64)
	// Adjust returns commands with which the new epoch begins.
	Adjust func(*fsm.State) []fsm.Command
	// Check may refuse an archive that is whole, because of its origin.
	Check func(*snapshot.Archive, *fsm.State) error
	// Serves reports whether a root answers clients at an endpoint. It finds members whose cluster port is closed to this machine.
	Serves func(context.Context, vl1.Identity, netip.AddrPort) bool
	Search Search
	// Complete adds files to the data directory just before it becomes that of a member, which has only its path and its identity yet.
	Complete func(*datadir.Dir) error
	// Request, if not empty, is for [datadir.Joining.KeepOpen].
	Request string
}

// Founding describes the first member of a restored cluster: planned by [FromArchive], or written by [Archive.Found].
type Founding struct {
	DataDir     string         `json:"data_dir"`
	Archive     *snapshot.Meta `json:"archive"`
	Cluster     string         `json:"cluster"`
	ClusterName string         `json:"cluster_name"`
	Root        string         `json:"address"`
	Name        string         `json:"name"`
	Member      uint16         `json:"member_id"`
	Address     string         `json:"cluster_address"`
	Epoch       string         `json:"epoch"` // of the archive
	Next        string         `json:"next_epoch"`
	Peers       int            `json:"peers"`
	PlanetKey   bool           `json:"has_signing_key"`
	Others      []Other        `json:"others"`
	Planet      Planet         `json:"planet"`
	Contents    string         `json:"contents_hash"`
	Duration    float64        `json:"read_seconds"` // to read and check the archive
	Done        bool           `json:"done"`
	Plan        *Plan          `json:"plan"`
}

// Archive is a verified archive from which a cluster can be restored.
type Archive struct {
	o       ArchiveOptions
	fsm     *fsm.FSM
	secrets snapshot.Secrets
	self    member
	before  pki.Epoch
	plan    *Founding
	first   []fsm.Command // from Adjust
}

func (a *Archive) Plan() *Founding { return a.plan }

// FromArchive reads and verifies an archive, and refuses a restore that cannot work or would replace a running cluster. It writes nothing.
func FromArchive(ctx context.Context, o ArchiveOptions) (*Archive, error) {
	if err := datadir.CheckRestore(o.Dir); err != nil {
		return nil, err
	}
	a := &Archive{o: o}
	meta, took, err := a.read(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.checkSecrets(a.fsm.View().State()); err != nil {
		return nil, err
	}
	g := a.gathering(meta)
	plan, err := g.plan(ctx)
	if err != nil {
		return nil, err
	}
	if plan.Refusal != nil {
		return nil, plan.Refusal
	}
	if err := a.take(plan); err != nil {
		return nil, err
	}
	a.first, err = g.prepare(plan, o.Now(), o.Adjust)
	if err != nil {
		return nil, err
	}
	st := a.fsm.View().State()
	a.before = g.latestEpoch()
	a.self = member{id: uint16(st.NextMemberID()), name: o.Name, address: o.Address, endpoints: o.Endpoints}
	if a.self.id == 0 {
		return nil, errors.New("all 65,535 server IDs have been used")
	}
	raw, next, err := a.self.planet(st, a.secrets.PlanetKey, o.Now())
	if err != nil {
		return nil, err
	}
	a.plan = &Founding{
		DataDir: o.Dir, Archive: plan.Taken.Content.Meta, Cluster: hex.EncodeToString(st.Cluster.ID[:]), ClusterName: st.Cluster.Name, Root: st.Cluster.Root.Address.String(),
		Name: o.Name, Member: a.self.id, Address: o.Address, Epoch: plan.Takes.Epoch, Peers: st.Peers, PlanetKey: a.secrets.PlanetKey != nil,
		Planet: a.self.describePlanet(ctx, st, raw, next), Contents: st.Contents().String(), Duration: took.Seconds(),
		Others: g.evidence.Members, Plan: plan,
	}
	return a, ctx.Err()
}

// gathering begins the evidence with the archive that was read.
func (a *Archive) gathering(meta *snapshot.Meta) *gathering {
	g := &gathering{Search: a.o.Search, secrets: a.secrets, serves: a.o.Serves}
	g.Force, g.OwnCA = g.Force || a.o.Force, g.OwnCA || a.o.Secrets.Authority != nil
	g.evidence.Way = OnEmptyMachine
	g.evidence.Source = Copy{
		Where: a.o.Path, State: a.fsm.View().State(), Index: meta.Index, CA: a.secrets.Authority.Fingerprint().String(), CAIndex: meta.Index,
		Content: &Content{FSM: a.fsm, Meta: meta, Secrets: a.secrets},
	}
	return g
}

// take continues with the state and the secrets that a plan has chosen.
func (a *Archive) take(p *Plan) (err error) {
	taken, s := p.Taken.Content, &a.secrets
	a.fsm = taken.FSM
	s.PlanetKey = cmp.Or(s.PlanetKey, taken.Secrets.PlanetKey)
	s.Authority, err = p.authority(s.Authority, a.o.Now())
	return err
}

// read reads the whole archive into a state machine. Without [ArchiveOptions.Key], it leaves the secrets sealed.
func (a *Archive) read(ctx context.Context) (*snapshot.Meta, time.Duration, error) {
	began := time.Now()
	file, err := safefs.Open(a.o.Path)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, &datadir.Error{Path: a.o.Path, Err: fs.ErrInvalid, Why: "is not a regular file", Fix: "name a file made by rootctl backup save"}
	}
	in, err := snapshot.Open(&progressReader{ctx: ctx, r: file, total: info.Size(), note: a.o.Progress})
	if err != nil {
		return nil, 0, withPath(a.o.Path, err)
	}
	if a.fsm, err = fsm.New(fsm.Options{}); err != nil {
		return nil, 0, err
	}
	state := in.State()
	if err := a.fsm.Restore(io.NopCloser(state)); err != nil {
		if _, rerr := state.Read(make([]byte, 1)); rerr != nil && !errors.Is(rerr, io.EOF) {
			err = rerr // the archive has the more precise error
		}
		return nil, 0, withPath(a.o.Path, in.StateError(err))
	}
	took := time.Since(began)
	meta := in.Meta()
	if got := a.fsm.Hash().String(); got != meta.StateHash {
		return nil, 0, withPath(a.o.Path, fmt.Errorf("%w: its state has the hash %.12s, but its metadata has %.12s", snapshot.ErrDamaged, got, meta.StateHash))
	}
	if !a.fsm.View().State().Cluster.Bootstrapped() {
		return nil, 0, withPath(a.o.Path, fmt.Errorf("%w: its state names no cluster", snapshot.ErrDamaged))
	}
	if err := a.openSecrets(in); err != nil {
		return nil, 0, err
	}
	if a.o.Check != nil {
		err = a.o.Check(in, a.fsm.View().State())
	}
	return meta, took, err
}

func (a *Archive) openSecrets(in *snapshot.Archive) error {
	if !in.Meta().Secrets.Any() || a.o.Key == nil {
		return nil
	}
	key, err := a.o.Key(in.Meta())
	if err != nil {
		return err
	}
	s, err := in.OpenSecrets(key)
	if err != nil {
		return withPath(a.o.Path, err)
	}
	a.secrets = *s
	return nil
}

// checkSecrets replaces secrets in the archive with those given in files, and refuses missing ones and those of another root.
func (a *Archive) checkSecrets(st *fsm.State) error {
	s, given := &a.secrets, &a.o.Secrets
	s.Identity = cmp.Or(given.Identity, s.Identity)
	s.Authority = cmp.Or(given.Authority, s.Authority)
	s.PlanetKey = cmp.Or(given.PlanetKey, s.PlanetKey)
	missing := func(what, flag string) error {
		return &datadir.Error{Path: a.o.Path, Err: snapshot.ErrNoSecret, Why: "does not contain " + what, Fix: "name the file that contains it: " + flag}
	}
	foreign := func(what string) error {
		return &datadir.Error{Path: what, Err: datadir.ErrForeign, Why: "does not belong to the cluster in " + a.o.Path, Fix: "name the right file, or leave out the flag"}
	}
	switch {
	case s.Identity == nil:
		return missing("the root's identity", "--identity identity.secret")
	case s.Authority == nil:
		return missing("the key of the certificate authority", "--ca ca.key")
	case s.Identity.Identity != st.Cluster.Root:
		return foreign("the identity")
	case s.Authority.Cluster() != pki.ClusterID(st.Cluster.ID):
		return foreign("the authority")
	case s.PlanetKey != nil && st.Planet != nil && s.PlanetKey.Public() != st.Planet.World.UpdateKey:
		return foreign("the planet key")
	}
	return nil
}

// Found writes the data directory of the first member of the next epoch. After an error the directory is empty. After a crash it holds an
// unfinished restore, which can be run again.
func (a *Archive) Found() (_ *Founding, err error) {
	now, st, s := a.o.Now(), a.fsm.View().State(), &a.secrets
	j, err := datadir.BeginRestore(a.o.Dir, s.Authority.Cluster(), now)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, j.Undo())
		}
		err = errors.Join(err, j.Close())
	}()
	next := a.before.Next(now)
	c, _, err := a.self.sign(s.Authority, next, j.Key, now)
	if err != nil {
		return nil, err
	}
	bundle, err := pki.NewBundle(s.Authority.Certificate())
	if err != nil {
		return nil, err
	}
	commands := append([]fsm.Command{a.self.epoch(next, c.Self().KeyHash)}, a.first...)
	planet, _, err := a.self.planet(st, s.PlanetKey, now)
	switch {
	case err != nil:
		return nil, err
	case planet != nil:
		commands = append(commands, &fsm.PublishPlanet{World: planet})
	case st.Planet != nil:
		planet = st.Planet.Raw
	default:
		return nil, &datadir.Error{Path: a.o.Path, Err: datadir.ErrBroken, Why: "does not contain a planet", Fix: "it was made before the cluster published one: use a later backup"}
	}
	if err := replica.Seed(replica.SeedOptions{
		Dir: j.RaftDir(), ID: fmt.Sprint(a.self.id), Address: a.self.address, FSM: a.fsm, Term: a.plan.Archive.Term + 1, Last: a.plan.Archive.Index,
		Now: now.UnixMilli(), Commands: commands,
	}); err != nil {
		return nil, err
	}
	if err := a.complete(j, now); err != nil {
		return nil, err
	}
	d, err := j.Finish(datadir.Joined{
		Name: a.self.name, Address: a.self.address, Endpoints: slices.Clone(a.self.endpoints), ClusterName: st.Cluster.Name,
		Keys: pki.Keys{Credential: c, Bundle: bundle}, Authority: s.Authority, Identity: s.Identity, Planet: planet, PlanetKey: s.PlanetKey,
		Former: contacts(a.plan.Others), Now: now,
	})
	if err != nil {
		return nil, err
	}
	a.plan.Next, a.plan.Done = next.String(), true
	return a.plan, d.Close()
}

func (a *Archive) complete(j *datadir.Joining, now time.Time) error {
	if a.o.Request != "" {
		if err := j.KeepOpen(a.secrets.Authority.Cluster(), a.o.Request, now); err != nil {
			return err
		}
	}
	if a.o.Complete == nil {
		return nil
	}
	return a.o.Complete(&datadir.Dir{Path: j.Path, Identity: a.secrets.Identity})
}

// withPath adds the file name to an error, and keeps its hint.
func withPath(path string, err error) error {
	e := &datadir.Error{Path: path, Err: err, Why: err.Error()}
	if h, ok := errors.AsType[interface {
		error
		Hint() string
	}](err); ok {
		e.Fix = h.Hint()
	}
	return e
}

// progressReader reads until ctx ends, and reports the progress.
type progressReader struct {
	ctx         context.Context
	r           io.Reader
	read, total int64
	note        func(read, total int64)
}

func (c *progressReader) Read(b []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := c.r.Read(b)
	c.read += int64(n)
	if c.note != nil {
		c.note(c.read, c.total)
	}
	return n, err
}

// readAuthority reads a ca.key file.
func readAuthority(path string) (*pki.Authority, error) {
	b, err := datadir.ReadSecret(path)
	if err != nil {
		return nil, err
	}
	a, err := pki.ParseAuthority(b)
	if err != nil {
		return nil, withPath(path, err)
	}
	return a, nil
}

// ReadSecrets reads secrets from files. A file without a name is skipped.
func ReadSecrets(identity, authority, planetKey string) (s snapshot.Secrets, err error) {
	if identity != "" {
		if s.Identity, err = datadir.ReadIdentity(identity); err != nil {
			return s, err
		}
	}
	if authority != "" {
		if s.Authority, err = readAuthority(authority); err != nil {
			return s, err
		}
	}
	if planetKey != "" {
		s.PlanetKey, err = datadir.ReadKey(planetKey)
	}
	return s, err
}
