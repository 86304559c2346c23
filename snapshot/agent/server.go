package agent

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/rpc"
)

// Server sends a running cluster's state to operators and other members, and backs it up if its options name a store.
type Server struct {
	cluster *cluster.Cluster
	id      string // of the cluster
	secrets snapshot.Secrets
	o       ServerOptions
	agent   *Agent // nil: no backups are made, or see status
	status  func() Status
	started time.Time
	log     *slog.Logger
}

// ServerOptions are the settings about backups in a member's configuration.
type ServerOptions struct {
	Store  Store // nil: no backups are made
	Every  time.Duration
	MaxAge time.Duration // of the newest backup; 0: overdueBy intervals
	Keep   Keep
	Seal   snapshot.Seal
}

var _ admin.Snapshots = (*Server)(nil)

const (
	// callState is for the leader. It answers with a stream: the line of JSON and the state of [admin.Snapshots].
	callState = "state/1"

	overdueBy   = 3  // intervals
	storeLength = 64 // maximum length of a store's name in the log
)

// NewServer returns a server. Call it before [cluster.Cluster.Run].
func NewServer(c *cluster.Cluster, dir *datadir.Dir, o ServerOptions, log *slog.Logger) *Server {
	s := &Server{cluster: c, id: dir.Meta.Cluster, o: o, started: time.Now(), log: log}
	s.secrets = snapshot.Secrets{Identity: dir.Identity, Authority: dir.Authority, PlanetKey: dir.SigningKey}
	c.Calls.HandleStream(callState, func(ctx context.Context, w io.Writer) error {
		err := s.write(ctx, false, w)
		if e, ok := errors.AsType[*admin.Error](err); ok {
			return &rpc.Error{Code: rpc.CodeInternal, Text: e.Why, Hint: e.Hint}
		}
		return err
	})
	if o.Store != nil {
		s.agent = New(s.AgentOptions(o))
	}
	return s
}

// Delegate leaves the backups of the server's store to an agent that the caller runs. The server goes on reporting on them, with the
// status of that agent. Call it before Run.
func (s *Server) Delegate(status func() Status) { s.agent, s.status = nil, status }

// Agent returns the agent of the server's own store, or nil.
func (s *Server) Agent() *Agent { return s.agent }

// AgentOptions returns the options of an agent that makes backups while this member leads, and records them in the log.
func (s *Server) AgentOptions(o ServerOptions) Options {
	return Options{
		Store: o.Store, Cluster: s.id, Every: o.Every, Keep: o.Keep, Seal: o.Seal, Now: time.Now, Logger: s.log,
		Leads: s.cluster.IsLeader, State: s.state, Note: s.note(o.Store.String()), Secrets: s.secrets, Authority: s.cluster.Signer,
	}
}

// Run makes backups while this member leads, until ctx ends. While backups are late, it logs that once an hour.
func (s *Server) Run(ctx context.Context) error {
	if s.o.Store == nil {
		return nil
	}
	done := make(chan error, 1)
	if s.agent != nil {
		go func() { done <- s.agent.Run(ctx) }()
	} else {
		defer context.AfterFunc(ctx, func() { done <- nil })()
	}
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	var logged time.Time
	for {
		select {
		case err := <-done:
			return err
		case <-tick.C:
		}
		if why := s.Overdue(time.Now()); why == "" {
			logged = time.Time{}
		} else if time.Since(logged) > time.Hour {
			s.log.Error("backups are late", "reason", why, "store", s.o.Store.String())
			logged = time.Now()
		}
	}
}

// Status returns what the agent did; all is zero if no backups are made.
func (s *Server) Status() Status {
	if s.status != nil {
		return s.status()
	}
	if s.agent == nil {
		return Status{}
	}
	return s.agent.Status()
}

// Problem returns the result of Overdue, or else this member's last backup failure.
func (s *Server) Problem(now time.Time) string {
	why := s.Overdue(now)
	if problem := s.Status().Problem; why == "" && problem != "" {
		why = "the last backup failed: " + problem
	}
	return why
}

// Overdue returns a warning if the newest backup is too old. It returns "" otherwise, and if backups are off.
func (s *Server) Overdue(now time.Time) string {
	if s.o.Store == nil {
		return ""
	}
	limit := cmp.Or(s.o.MaxAge, overdueBy*s.o.Every)
	last, why := s.cluster.View().State().Backups.Last.Taken, ""
	if problem := s.Status().Problem; problem != "" {
		why = ": " + problem
	}
	switch age := now.Sub(time.UnixMilli(last)); {
	case last == 0 && now.Sub(s.started) > limit:
		return "no backup was ever made" + why
	case last != 0 && age > limit:
		return fmt.Sprintf("the newest backup is %v old, the limit is %v%s", age.Round(max(time.Second, limit/100)), limit, why)
	}
	return ""
}

// Snapshot implements [admin.Snapshots]. Like a change, it waits for the end of an election.
func (s *Server) Snapshot(ctx context.Context, stale bool, w io.Writer) error {
	_, err := cluster.DuringElection(ctx, 100*time.Millisecond, isNoLeader, func() (cluster.None, error) {
		return cluster.None{}, s.send(ctx, stale, w)
	})
	return err
}

// send writes the leader's state, or with stale that of this member.
func (s *Server) send(ctx context.Context, stale bool, w io.Writer) error {
	if stale || s.cluster.Calls == nil || s.cluster.IsLeader() {
		return s.write(ctx, stale, w)
	}
	state, err := s.cluster.Calls.StreamFromLeader(ctx, callState)
	if err != nil {
		return noLeader(err)
	}
	defer state.Close()
	_, err = io.Copy(w, state)
	return err
}

func noLeader(err error) error {
	return &admin.Error{
		Status: 503, What: "take snapshot", Why: fmt.Sprintf("no leader is available (%v)", err),
		Hint: "--stale takes the state of this server, which may lack the latest changes",
	}
}

// isNoLeader reports whether err is from [noLeader]. Nothing was written then, so another attempt is safe.
func isNoLeader(err error) bool {
	e, ok := errors.AsType[*admin.Error](err)
	return ok && e.Status == 503
}

// write writes this member's state. The leader first makes sure that it is the leader, and has everything that was acknowledged.
func (s *Server) write(ctx context.Context, stale bool, w io.Writer) error {
	if !stale {
		if err := s.cluster.Replica.Barrier(ctx); err != nil {
			return noLeader(err)
		}
	}
	frozen, err := s.cluster.FSM.Freeze()
	if err != nil {
		return err
	}
	defer frozen.Release()
	meta := s.describe(frozen)
	meta.Stale = stale && !s.cluster.IsLeader()
	text, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	line, err := json.Marshal(admin.SnapshotHead{Meta: text, Bytes: frozen.Size()})
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, 1<<17)
	if _, err := out.Write(append(line, '\n')); err != nil {
		return err
	}
	began := time.Now()
	if err := frozen.Write(out); err != nil {
		return err
	}
	if err := out.Flush(); err != nil {
		return err
	}
	s.log.Info("snapshot sent", "index", meta.Index, "peers", meta.Counts.Peers, "duration", time.Since(began))
	return nil
}

// describe returns what is in a state, and which member wrote it.
func (s *Server) describe(f *fsm.Frozen) snapshot.Meta {
	meta := snapshot.Describe(f)
	meta.Software, meta.Member, meta.Term = build.Current().Version, s.cluster.Name(), s.cluster.Replica.Stats().Term
	return meta
}

func (s *Server) state(ctx context.Context) (*State, error) {
	if err := s.cluster.Replica.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.OwnState(ctx)
}

// OwnState returns the state of this member, whether it leads or not.
func (s *Server) OwnState(context.Context) (*State, error) {
	frozen, err := s.cluster.FSM.Freeze()
	if err != nil {
		return nil, err
	}
	meta := s.describe(frozen)
	meta.Stale = !s.cluster.IsLeader()
	return &State{Meta: meta, Write: frozen.Write, Release: frozen.Release}, nil
}

// note puts the agent's backups into the log, with as much of the store's name as fits.
func (s *Server) note(store string) func(context.Context, *snapshot.Meta) error {
	where := strings.ToValidUTF8(store, "?")
	for len(where) > storeLength {
		_, where, _ = strings.Cut(where[1:], "/")
	}
	where = cmp.Or(where, "backup.store")
	return func(ctx context.Context, meta *snapshot.Meta) error {
		c, err := backupOf(admin.Backup{
			Taken: meta.Created, Index: meta.Index, Where: where,
			Identity: meta.Secrets.Identity != "", Authority: meta.Secrets.Authority != "", PlanetKey: meta.Secrets.PlanetKey,
		})
		if err == nil {
			_, err = s.cluster.Propose(ctx, c)
		}
		return err
	}
}

func (s *Server) NoteBackup(ctx context.Context, b admin.Backup) (*admin.Backups, error) {
	const what = "note backup"
	c, err := backupOf(b)
	if err == nil {
		_, err = fsm.Encode(c)
	}
	if err != nil {
		return nil, &admin.Error{Status: 400, What: what, Why: err.Error()}
	}
	if _, err := s.cluster.Change(ctx, what, c); err != nil {
		return nil, err
	}
	return s.Backups(ctx)
}

func backupOf(b admin.Backup) (*fsm.Backup, error) {
	c := &fsm.Backup{Index: b.Index, Taken: b.Taken.UnixMilli(), Where: b.Where}
	if b.Identity {
		c.Holds |= fsm.HoldsIdentity
	}
	if b.Authority {
		c.Holds |= fsm.HoldsAuthority
	}
	if b.PlanetKey != "" {
		key, err := hex.DecodeString(b.PlanetKey)
		if err != nil || len(key) != len(c.PlanetKey) {
			return nil, errors.New("planet_key is not a SHA-256")
		}
		c.Holds, c.PlanetKey = c.Holds|fsm.HoldsPlanetKey, [32]byte(key)
	}
	return c, nil
}

func (s *Server) Backups(context.Context) (*admin.Backups, error) {
	st := s.cluster.View().State()
	b := &admin.Backups{Last: describeBackup(&st.Backups.Last), Key: describeBackup(&st.Backups.Key), Time: time.UnixMilli(st.Time).UTC()}
	if st.Planet != nil {
		key := sha256.Sum256(st.Planet.World.UpdateKey[:])
		b.PlanetKey, b.KeySafe = hex.EncodeToString(key[:]), st.Backups.Key.PlanetKey == key
	}
	return b, nil
}

func describeBackup(b *fsm.Backup) *admin.Backup {
	if b.Taken == 0 {
		return nil
	}
	a := &admin.Backup{
		Taken: time.UnixMilli(b.Taken).UTC(), Index: b.Index, Where: b.Where,
		Identity: b.Holds&fsm.HoldsIdentity != 0, Authority: b.Holds&fsm.HoldsAuthority != 0,
	}
	if b.Holds&fsm.HoldsPlanetKey != 0 {
		a.PlanetKey = hex.EncodeToString(b.PlanetKey[:])
	}
	return a
}
