package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/wait"
)

// ErrQuorum is returned for a change of the voters after which the cluster would have no quorum.
var ErrQuorum = errors.New("the cluster would lose its quorum")

const (
	checkInterval     = 2 * time.Second  // between checks of the servers
	reconcileInterval = 5 * time.Second  // between decisions about votes
	stableAfter       = 10 * time.Second // how long a server must have been healthy before it votes
	lostAfter         = 2 * time.Minute  // how long a voter must have been unhealthy before a standby takes over
	retryHandOver     = 10 * time.Second // between the attempts to hand over
)

// MembershipOptions are what a Membership needs.
type MembershipOptions struct {
	Replica *Replica
	View    *fsm.View
	Logger  *slog.Logger
	// Stats gets the [Replica.ServerStats] of another member.
	Stats func(ctx context.Context, id, addr string) (ServerStats, error)
	// Record puts a change of the voters that the cluster has made by itself into the audit log. It may be nil.
	Record func(ctx context.Context, what string)
}

// Membership makes Raft's configuration follow the members in the log, at the leader: it adds servers, updates their addresses and removes
// them. So a crash between an entry and the configuration change does no harm. Autopilot decides which servers vote (autopilot.go),
// by the round trips between them (placer.go), and each change of a vote is checked (voters.go).
//
// Run belongs to one goroutine. Any goroutine may call the other methods.
type Membership struct {
	opts     MembershipOptions
	log      *slog.Logger
	pilot    *pilot
	changing chan struct{} // a lock: see [Membership.changeVote]

	// The following belong to the goroutine of Run.
	asked   time.Time // when it last tried to hand over to a better member
	started int       // the number of members that have ever run; 0: this member does not lead
	grown   time.Time // when that number last grew
}

// NewMembership returns a Membership.
func NewMembership(o MembershipOptions) *Membership {
	m := &Membership{opts: o, log: o.Logger, changing: make(chan struct{}, 1)}
	m.pilot = &pilot{opts: o, membership: m}
	return m
}

// Run works whenever this member leads, until ctx ends. It returns nil.
func (m *Membership) Run(ctx context.Context) error {
	defer m.pilot.stop()
	for wait.Tick(ctx, checkInterval) {
		if !m.opts.Replica.IsLeader() {
			m.asked, m.started, m.grown = time.Time{}, 0, time.Time{}
			m.pilot.stop()
			continue
		}
		m.noteMembers(m.opts.View.State())
		if err := m.follow(ctx); err != nil && ctx.Err() == nil {
			m.log.Warn("Raft configuration out of sync; retrying", "error", err)
		}
		m.pilot.start(ctx)
		m.prefer(ctx)
	}
	return nil
}

func (m *Membership) follow(ctx context.Context) error {
	r, st := m.opts.Replica, m.opts.View.State()
	servers, err := r.Servers()
	if err != nil {
		return err
	}
	var errs []error
	for _, x := range st.Members {
		id := serverID(x.ID)
		at := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
		if x.Address == "" || at >= 0 && servers[at].Address == raft.ServerAddress(x.Address) {
			continue
		}
		if at < 0 && r.HoldsRestore() {
			errs = append(errs, fmt.Errorf("%s is not added yet: the log must be compacted first, so that it begins with the restored state", x.Name))
			continue
		}
		err := r.AddNonvoter(ctx, id, x.Address)
		if err == nil {
			m.log.Info("Raft server address updated", "member", x.Name, "address", x.Address)
		}
		errs = append(errs, err)
	}
	for _, s := range servers {
		if st.IsRemoved(fsm.ServerMember(string(s.ID))) {
			errs = append(errs, m.remove(ctx, string(s.ID)))
		}
	}
	return errors.Join(errs...)
}

// remove removes a member from Raft's configuration. A leader does not remove itself: it hands over, and its successor removes it.
func (m *Membership) remove(ctx context.Context, id string) error {
	r := m.opts.Replica
	if id == r.opts.ID {
		_, err := r.TransferLeadership(ctx, "")
		return err
	}
	if err := m.removeServer(ctx, id); err != nil {
		return err
	}
	m.log.Info("Raft server removed", "member_id", id)
	return nil
}

// prefer hands the leadership to a better member: when the placement says so, or at once if this member should not lead at all.
func (m *Membership) prefer(ctx context.Context) {
	better := m.place()
	if self := m.opts.Replica.opts.ID; !m.opts.desired(self).leads() {
		better = m.pilot.successor(self)
	}
	if better == "" || time.Since(m.asked) < retryHandOver {
		return
	}
	m.asked = time.Now()
	self, goal := m.opts.Replica.opts.ID, m.pilot.placer.goal.Load()
	losesVote := goal != nil && !m.pilot.placer.wants(self)
	to, err := m.opts.Replica.TransferLeadership(ctx, better)
	if err != nil {
		m.log.Warn("leadership not handed to the preferred member", "error", err)
		m.pilot.placer.forget() // Raft refuses entries during each attempt, so the next one waits as long as the first
		return
	}
	m.log.Info("leadership handed to a preferred member", "member_id", to)
	if losesVote {
		m.record(ctx, "hand over the leadership and the vote of member", self, goal.voters, goal.reason)
	}
}

// record notes in the audit log why a member has lost its vote, and who votes now.
func (m *Membership) record(ctx context.Context, action, server string, voters []table.MemberID, reason string) {
	if m.opts.Record == nil {
		return
	}
	state := m.opts.View.State()
	names := make([]string, len(voters))
	for i, id := range voters {
		names[i] = state.MemberName(id)
	}
	m.opts.Record(ctx, fmt.Sprintf("%s %s: %s; voters: %s", action, state.ServerName(server), reason, strings.Join(names, ", ")))
}

// CheckRemove returns [ErrQuorum] if the cluster would have no quorum without a member. It works at the leader only.
func (m *Membership) CheckRemove(id string) error {
	status := m.pilot.status()
	if status == nil {
		return fmt.Errorf("%w: %w", ErrQuorum, ErrNotLeader)
	}
	voters, healthy := 0, 0
	for _, s := range status {
		if s.voter && s.id != id {
			voters++
			if s.healthy {
				healthy++
			}
		}
	}
	if healthy < voters/2+1 {
		return fmt.Errorf("%w: %d of the other %d voters are healthy, %d must be", ErrQuorum, healthy, voters, voters/2+1)
	}
	return nil
}

func serverID(id table.MemberID) string { return strconv.Itoa(int(id)) }

// desired is what operators set for a server.
type desired struct {
	vote     fsm.Vote
	priority uint8
	drains   bool
	site     string
}

func (d desired) leads() bool { return d.vote != fsm.VoteStandby && !d.drains }

func (o *MembershipOptions) desired(server string) desired { return desiredIn(o.View.State(), server) }

func desiredIn(state *fsm.State, server string) desired {
	id := fsm.ServerMember(server)
	if state.IsRemoved(id) { // autopilot may still see it as a healthy server
		return desired{vote: fsm.VoteStandby}
	}
	m, ok := state.Member(id)
	if !ok {
		return desired{}
	}
	return desired{m.Vote, m.Priority, m.Draining(), m.Site}
}

var (
	// ErrNoServer is returned for a server that is not in Raft's configuration.
	ErrNoServer = errors.New("no such server in the raft configuration")
	// ErrLastVoter is returned when the only voter would lose its vote.
	ErrLastVoter = errors.New("it is the only voter")
)

// Servers returns Raft's latest configuration, which may not be committed yet. It works at any member.
func (r *Replica) Servers() ([]raft.Server, error) {
	node := r.node()
	if node == nil {
		return nil, ErrNotRunning
	}
	f := node.GetConfiguration() // this does not wait
	return f.Configuration().Servers, f.Error()
}

// The following four methods change Raft's configuration at the leader, and return when a quorum has it. A change that is not necessary
// is not an error. Errors: [ErrNotLeader], [ErrNotRunning], [ErrDisk], ctx's, and those named.

// AddNonvoter adds a server that receives the log without a vote. A server that exists keeps its vote, and gets the new address.
func (r *Replica) AddNonvoter(ctx context.Context, id, addr string) error {
	at := raft.ServerAddress(addr)
	return r.reconfigure(ctx, "add", id, func(s *raft.Server, _ int) (bool, error) {
		return s != nil && s.Address == at, nil
	}, func(node *raft.Raft, s *raft.Server) raft.IndexFuture {
		if s != nil && s.Suffrage == raft.Voter {
			return node.AddVoter(s.ID, at, 0, enqueueTimeout)
		}
		return node.AddNonvoter(raft.ServerID(id), at, 0, enqueueTimeout)
	})
}

// Promote gives a server a vote. Errors: [ErrNoServer].
func (r *Replica) Promote(ctx context.Context, id string) error {
	return r.reconfigure(ctx, "promote", id, func(s *raft.Server, _ int) (bool, error) {
		if s == nil {
			return false, ErrNoServer
		}
		return s.Suffrage == raft.Voter, nil
	}, func(node *raft.Raft, s *raft.Server) raft.IndexFuture {
		return node.AddVoter(s.ID, s.Address, 0, enqueueTimeout)
	})
}

// Demote takes away a server's vote. Raft shuts down at a leader that demotes itself. Errors: [ErrNoServer], [ErrLastVoter].
func (r *Replica) Demote(ctx context.Context, id string) error {
	return r.reconfigure(ctx, "demote", id, func(s *raft.Server, voters int) (bool, error) {
		switch {
		case s == nil:
			return false, ErrNoServer
		case s.Suffrage == raft.Voter && voters == 1:
			return false, ErrLastVoter
		}
		return s.Suffrage != raft.Voter, nil
	}, func(node *raft.Raft, s *raft.Server) raft.IndexFuture {
		return node.DemoteVoter(s.ID, 0, enqueueTimeout)
	})
}

// Remove removes a server. Errors: [ErrLastVoter].
func (r *Replica) Remove(ctx context.Context, id string) error {
	return r.reconfigure(ctx, "remove", id, func(s *raft.Server, voters int) (bool, error) {
		if s != nil && s.Suffrage == raft.Voter && voters == 1 {
			return false, ErrLastVoter
		}
		return s == nil, nil
	}, func(node *raft.Raft, s *raft.Server) raft.IndexFuture {
		return node.RemoveServer(s.ID, 0, enqueueTimeout)
	})
}

// reconfigure applies a change to a server, which is nil if it does not exist. done reports whether the server is in the wanted state
// already, or why it cannot be changed. done runs again afterwards, because a concurrent change may have undone this one.
func (r *Replica) reconfigure(ctx context.Context, what, id string, done func(s *raft.Server, voters int) (bool, error),
	change func(*raft.Raft, *raft.Server) raft.IndexFuture,
) error {
	look := func() (s *raft.Server, is bool, err error) {
		servers, err := r.Servers()
		if err != nil {
			return nil, false, err
		}
		voters := 0
		for i := range servers {
			if servers[i].ID == raft.ServerID(id) {
				s = &servers[i]
			}
			if servers[i].Suffrage == raft.Voter {
				voters++
			}
		}
		is, err = done(s, voters)
		return s, is, err
	}
	s, is, err := look()
	if err == nil && !is {
		if _, err = ask(ctx, r, needsDisk, func(node *raft.Raft) raft.IndexFuture { return change(node, s) }); err == nil {
			if _, is, err = look(); err == nil && !is {
				err = errors.New("a concurrent change has undone it; retry")
			}
		}
	}
	if err != nil {
		return fmt.Errorf("%s server %s: %w", what, id, err)
	}
	return nil
}
