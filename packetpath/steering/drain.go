package steering

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// A draining member hands off all its peers and takes no new ones. An operator starts a drain, or the member drains before it stops.

// staying is the number of peers that a member still has to hand off.
type staying struct {
	Active int `json:"active"`
}

const (
	lookEvery    = 250 * time.Millisecond // between two counts of the remaining peers
	drainTimeout = 2 * time.Second
)

func (s *Steering) Drain(ctx context.Context, name string, plan bool) (*admin.Drain, error) {
	state, o, err := s.cluster.Find("drain of a server", name)
	if err != nil {
		return nil, err
	}
	d := &admin.Drain{Member: o.Name, ID: uint16(o.ID), State: cluster.DrainName(o.Drain), Active: s.active(ctx, o), Open: openTo(state, o.ID)}
	if plan || d.Active == 0 {
		d.Attached = cluster.Attached(ctx, state, o.ID)
		d.Stranded = cluster.FindStranded(ctx, state, cluster.WorkingEndpoints(state, o.ID))
	} else { // commands ask all the time
		d.Attached = cluster.EstimateAttached(state, o.ID)
	}
	if o.DrainSince != 0 {
		d.Since = time.UnixMilli(o.DrainSince).UTC()
	}
	if !plan {
		return d, nil
	}
	for _, p := range packetpath.PlanDrain(state, o.ID) {
		d.Plan = append(d.Plan, admin.DrainShare{
			Target: state.MemberName(p.Target), Peers: p.Peers, Known: p.Known,
			BeforeMS: inMillis(p.Before), AfterMS: inMillis(p.After), LongestMS: inMillis(p.Longest),
		})
	}
	return d, nil
}

// active returns how many peers a member still has to hand off, or -1 if it does not answer.
func (s *Steering) active(ctx context.Context, o *fsm.Member) int {
	if o.ID == s.cluster.ID() {
		return s.root.Staying()
	}
	if o.Status != fsm.StatusUp {
		return -1
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	a, err := callStaying.Ask(ctx, s.cluster.Calls, o.ID, cluster.None{})
	if err != nil {
		return -1
	}
	return a.Active
}

// Active implements a part of [admin.Operations].
func (s *Steering) Active(ctx context.Context) (map[string]int, error) {
	const what = "count active devices"
	if err := s.cluster.CaughtUp(what); err != nil {
		return nil, err
	}
	state := s.cluster.View().State()
	all := map[string]int{}
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		n := s.active(ctx, m)
		if n < 0 {
			return nil, fmt.Errorf("%s: %w: server %s does not answer", what, admin.ErrUnavailable, m.Name)
		}
		all[m.Name] = n
	}
	return all, nil
}

// openTo returns the members that could take peers of another one.
func openTo(state *fsm.State, from table.MemberID) (names []string) {
	for i := range state.Members {
		m := &state.Members[i]
		reached := m.Planet4 != 0 && !state.ClosedIn(m, false) || m.Planet6 != 0 && !state.ClosedIn(m, true)
		if m.ID != from && isInService(state, m) && reached {
			names = append(names, m.Name)
		}
	}
	return names
}

// hasSuccessor reports whether another member could take the peers of one that leaves in any case. Unlike openTo, it also counts members
// with closed endpoints: they take peers once the last open member drains, and their endpoints may work again.
func hasSuccessor(state *fsm.State, leaving table.MemberID) bool {
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != leaving && isInService(state, m) {
			return true
		}
	}
	return false
}

// isInService reports whether a member is up, published in the planet and not draining.
func isInService(state *fsm.State, m *fsm.Member) bool {
	isPublished := m.Planet4 != 0 || m.Planet6 != 0
	return isPublished && state.StatusOf(m.ID) == fsm.StatusUp && !m.Draining()
}

func (s *Steering) SetDrain(ctx context.Context, name string, on bool, opts admin.DrainOptions) (*admin.Drain, error) {
	what, want := "undrain server", fsm.DrainNone
	if on {
		what, want = "drain server", fsm.DrainOperator
	}
	state, o, err := s.cluster.Find(what, name)
	if err != nil {
		return nil, err
	}
	if on {
		if len(openTo(state, o.ID)) == 0 {
			return nil, admin.Refuse(what, "no other server that is up, published in the planet, reachable and not draining could take its devices",
				"see rootctl server list and rootctl planet status")
		}
		if err := s.mayDrain(ctx, what, o, opts); err != nil {
			return nil, err
		}
	}
	if o.Drain != want {
		switch outdated, err := s.cluster.ChangeMember(ctx, what, state, &fsm.MemberSet{ID: o.ID, SetDrain: true, Drain: want}); {
		case outdated:
			return s.SetDrain(ctx, name, on, opts)
		case err != nil:
			return nil, err
		}
	}
	return s.Drain(ctx, strconv.Itoa(int(o.ID)), false)
}

// mayDrain refuses a drain while an unrelated operation runs, or while no other root of the planet could serve the clients.
func (s *Steering) mayDrain(ctx context.Context, what string, o *fsm.Member, opts admin.DrainOptions) error {
	if o.Drain == fsm.DrainOperator {
		return nil // already draining
	}
	if err := s.cluster.Undisturbed(what, opts.Operation, opts.Alone); err != nil {
		return err
	}
	return s.cluster.Roots.Serve(ctx, what, opts.Alone)
}

// removalPatience is how long the removal of a member waits for a drain that makes no progress. The remaining peers fail over.
const removalPatience = 15 * time.Second

// drainBeforeRemoval hands off the peers of a running member. undo lets it serve again, if the removal fails.
func (s *Steering) drainBeforeRemoval(ctx context.Context, m *fsm.Member) (undo func()) {
	undo = func() {}
	if s.active(ctx, m) <= 0 || !hasSuccessor(s.cluster.View().State(), m.ID) {
		return undo
	}
	if !m.Draining() {
		undo = func() { s.undrain(context.WithoutCancel(ctx), m.ID) }
		if s.beginLastDrain(ctx, m.ID, removalPatience) != nil {
			return undo // the removal reports what is wrong with the log
		}
	}
	progress := wait.Progress{Patience: removalPatience}
	progress.Await(ctx, lookEvery, func() (int, bool) {
		state := s.cluster.View().State()
		return s.active(ctx, m), state.StatusOf(m.ID) == fsm.StatusUp && hasSuccessor(state, m.ID)
	})
	return undo
}

// beginLastDrain starts the drain of a member that is about to stop.
func (s *Steering) beginLastDrain(ctx context.Context, id table.MemberID, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	_, err := s.cluster.Propose(ctx, &fsm.MemberSet{ID: id, SetDrain: true, Drain: fsm.DrainStopping})
	return err
}

func (s *Steering) undrain(ctx context.Context, id table.MemberID) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if _, err := s.cluster.Propose(ctx, &fsm.MemberSet{ID: id, SetDrain: true, Drain: fsm.DrainNone}); err != nil {
		s.log.Warn("member may still be drained: run rootctl member undrain", "member", s.cluster.View().State().MemberName(id), "error", err)
	}
}

// DrainBeforeStop hands off this member's peers, until that has made no progress for a limit. A limit of 0 hands off none.
func (s *Steering) DrainBeforeStop(ctx context.Context, limit time.Duration) {
	s.DrainAndReport(ctx, limit, func(int, int) {})
}

// DrainAndReport is [Steering.DrainBeforeStop] with a function that learns, about once a second, how many peers are left.
func (s *Steering) DrainAndReport(ctx context.Context, limit time.Duration, report func(left, total int)) {
	const reportEvery, logEvery = time.Second, 5 * time.Second
	id, state := s.cluster.ID(), s.cluster.View().State()
	self, ok := state.Member(id)
	before := s.root.Staying()
	if limit == 0 || !ok || before == 0 || !hasSuccessor(state, id) {
		return
	}
	began := time.Now()
	if !self.Draining() {
		if err := s.beginLastDrain(ctx, id, limit); err != nil {
			s.log.Warn("not drained before the stop", "peers", before, "error", err)
			return
		}
	}
	progress, reported, logged := wait.Progress{Patience: limit}, time.Time{}, began
	left := progress.Await(ctx, lookEvery, func() (int, bool) {
		left := s.root.Staying()
		if time.Since(reported) >= reportEvery {
			reported = time.Now()
			report(left, before)
		}
		if time.Since(logged) >= logEvery {
			logged = time.Now()
			s.log.Info("handing off devices before the stop", "peers", left, "duration", time.Since(began))
		}
		// All members may stop at the same time. The sooner they do, the sooner they are back.
		return left, hasSuccessor(s.cluster.View().State(), id)
	})
	if left > 0 {
		s.log.Warn("stopping before all devices were handed off", "peers", left, "duration", time.Since(began))
		return
	}
	s.log.Info("drained", "peers", before, "duration", time.Since(began))
}
