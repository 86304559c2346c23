package rollout_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/transport/admin"
)

// site is Alice and Bob with three members each, in memory. Its installer changes the version at once.
type site struct {
	*testing.T
	mu         sync.Mutex // guards operations: the lease is renewed beside the turns
	operations map[string]*admin.Operation
	versions   map[string]string
	turns      []string                // "KIND MEMBER"
	during     func(turn string) error // runs in each turn, and may fail it
}

func inSite(t *testing.T, f func(*site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(&site{T: t, operations: map[string]*admin.Operation{"alice": {}, "bob": {}}, versions: map[string]string{}})
	})
}

func (s *site) Observe(_ context.Context, cluster string) (*rollout.Observation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &rollout.Observation{Cluster: cluster, Leader: cluster[:1] + "1", Operation: new(*s.operations[cluster])}
	for i, role := range []string{admin.RoleLeader, admin.RoleVoter, admin.RoleVoter} {
		name := cluster[:1] + "123"[i:i+1]
		o.Members = append(o.Members, rollout.Member{Name: name, Role: role, Status: admin.StatusUp, Version: s.versions[name]})
	}
	return o, nil
}

func (*site) Active(context.Context, string) (map[string]int, error) { return map[string]int{}, nil }

func (s *site) Operate(_ context.Context, cluster string, step admin.OperationStep) (*admin.Operation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.operations[cluster]
	switch {
	case o.Running && o.ID != step.ID, !o.Running && step.Phase != admin.PhaseBegin:
		return nil, admin.ErrRefused
	case o.Running && step.Phase == admin.PhaseBegin:
		return new(*o), nil
	case step.Phase == admin.PhaseBegin:
		o.ID, o.Kind, o.By = step.ID, step.Kind, step.By
	}
	o.Running = step.Phase != admin.PhaseEnd
	o.History = append(o.History, admin.OperationLine{ID: step.ID, At: time.Now(), Text: step.Text})
	return new(*o), nil
}

func (s *site) Replace(_ context.Context, d *rollout.Driver, t rollout.Turn, _ *rollout.Observation) (string, error) {
	turn := d.Kind + " " + t.Member
	s.turns = append(s.turns, turn)
	s.versions[t.Member] = map[string]string{rollout.Upgrade: "new"}[d.Kind]
	if s.during != nil {
		return s.versions[t.Member], s.during(turn)
	}
	return s.versions[t.Member], nil
}

func (*site) Activity(string) {}
func (*site) Result(string)   {}

// drive does what rootctl does with a request.
func (s *site) drive(ctx context.Context, r rollout.Request) error {
	text := ""
	for _, name := range []string{"alice", "bob"} {
		text += "[[cluster]]\nname = '" + name + "'\nadmin = ['x']\nupgrade = ['x']\nrollback = ['x']\n"
	}
	fleet, err := rollout.Parse(text)
	if err != nil {
		s.Fatal(err)
	}
	d := &rollout.Driver{Request: r, Fleet: fleet, Site: s, Installer: s, Out: s}
	seen, err := d.ObserveAll(ctx)
	if err := errors.Join(err, d.Find(seen)); err != nil {
		return err
	}
	plan, end, err := d.Begin(ctx, seen)
	defer end()
	if err == nil {
		err = d.Run(ctx, ctx, plan)
	}
	if err != nil {
		return err
	}
	return d.Finish(ctx)
}

// expect drives a request, and checks its turns and a part of its error.
func (s *site) expect(r rollout.Request, failure string, turns ...string) {
	s.Helper()
	s.turns = nil
	err := s.drive(s.Context(), r)
	if (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) || !slices.Equal(s.turns, turns) {
		s.Fatalf("%+v: %v with turns %q, want %q with %q", r, err, s.turns, failure, turns)
	}
}

func (s *site) failAt(turn string) {
	s.during = func(now string) error {
		if now == turn {
			return errors.New("a fault")
		}
		return nil
	}
}

var (
	begin    = rollout.Request{Kind: rollout.Upgrade}
	resume   = rollout.Request{Kind: rollout.Upgrade, Resume: true}
	rollback = rollout.Request{Kind: rollout.Rollback}
)

func TestResumedRollbackStaysARollback(t *testing.T) {
	inSite(t, func(s *site) {
		s.failAt("upgrade a1")
		s.expect(begin, "a fault", "upgrade a2", "upgrade a3", "upgrade a1")
		s.expect(begin, "under way")
		s.failAt("rollback a3")
		s.expect(rollback, "a fault", "rollback a1", "rollback a3")
		s.during = nil
		s.expect(resume, "", "rollback a3", "rollback a2")
		s.expect(resume, "no operation to resume")
	})
}

func TestResumeKeepsTheOptions(t *testing.T) {
	inSite(t, func(s *site) {
		s.failAt("upgrade b3")
		s.expect(rollout.Request{Kind: rollout.Upgrade, Only: "bob"}, "a fault", "upgrade b2", "upgrade b3")
		s.during = nil
		s.expect(resume, "", "upgrade b3", "upgrade b1")
	})
}

func TestOneDriverAtATime(t *testing.T) {
	inSite(t, func(s *site) {
		s.during = func(string) error {
			time.Sleep(time.Hour) // the lease is renewed meanwhile
			for _, second := range []rollout.Request{resume, rollback} {
				if err := s.drive(s.Context(), second); err == nil || !strings.Contains(err.Error(), "drives this operation") {
					s.Errorf("a second driver: %v", err)
				}
			}
			return nil
		}
		s.expect(rollout.Request{Kind: rollout.Upgrade, Only: "alice"}, "", "upgrade a2", "upgrade a3", "upgrade a1")
	})
}

func TestInterruptDoesNotShortenThePause(t *testing.T) {
	inSite(t, func(s *site) {
		at := map[string]time.Time{}
		s.during = func(turn string) error { at[turn] = time.Now(); return nil }
		ctx, cancel := context.WithTimeout(s.Context(), 5*time.Minute)
		defer cancel()
		if err := s.drive(ctx, begin); err == nil || !strings.Contains(err.Error(), "paused before server b2") {
			s.Fatal(err)
		}
		s.expect(resume, "", "upgrade b2", "upgrade b3", "upgrade b1")
		if pause := at["upgrade b2"].Sub(at["upgrade a1"]); pause < 10*time.Minute || pause > 11*time.Minute {
			s.Errorf("Bob followed after %v, want 10 minutes", pause)
		}
	})
}

func TestNothingInstalledIsNoSuccess(t *testing.T) {
	inSite(t, func(s *site) {
		s.versions = map[string]string{"a1": "new", "a2": "new", "a3": "new"}
		s.expect(rollout.Request{Kind: rollout.Upgrade, Only: "alice"}, "nothing was installed", "upgrade a2", "upgrade a3", "upgrade a1")
	})
}
