package replica

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// ServerStats is the progress of a server, as it reports it.
type ServerStats struct {
	LastContact time.Duration // since the last message of the leader; 0 at the leader; negative: Raft does not run, or cannot write the log
	LastTerm    uint64        // of the last entry of its log
	LastIndex   uint64        // of the last entry of its log
	IsCandidate bool          // its own heartbeat timeout has passed; members of feature level 7 do not report it
}

// serverStatus is the state of a server, as the leader sees it.
type serverStatus struct {
	id      string
	voter   bool
	healthy bool
}

const (
	maxTrailing = 4096             // how many entries a healthy server may lag behind
	lostContact = 10 * time.Second // the minimum time without a message of the leader after which a server is unhealthy
)

// pilot runs raft-autopilot while this member leads. It promotes servers that have been healthy for a while, until there are as many
// voters as the setting allows. It replaces voters that have been lost for long with standbys. It never removes servers.
type pilot struct {
	opts       MembershipOptions
	membership *Membership
	placer     placer

	unhealthySince atomic.Pointer[map[raft.ServerID]time.Time] // immutable; nil before autopilot's first look
	auto           atomic.Pointer[autopilot.Autopilot]         // nil: this member does not lead
	node           *raft.Raft                                  // the node that autopilot controls; belongs to the goroutine of Membership.Run
}

var (
	_ autopilot.ApplicationIntegration = (*pilot)(nil)
	_ autopilot.Promoter               = (*pilot)(nil)
)

// start starts autopilot, also again after a restart of Raft.
func (p *pilot) start(ctx context.Context) {
	node := p.opts.Replica.node()
	if node == p.node {
		return
	}
	p.stop()
	if p.node = node; node != nil {
		checked := checkedRaft{
			Raft:    node,
			promote: func(id string) error { return p.membership.Promote(ctx, id) },
			demote:  func(id string) error { return p.demote(ctx, id) },
		}
		auto := autopilot.New(checked, p, autopilot.WithPromoter(p), autopilot.WithLogger(newHCLog(p.opts.Logger)),
			autopilot.WithUpdateInterval(checkInterval), autopilot.WithReconcileInterval(reconcileInterval))
		p.auto.Store(auto)
		auto.Start(ctx)
	}
}

// demote takes a vote for autopilot, and records why. An operator's own demotion has its record already.
func (p *pilot) demote(ctx context.Context, id string) error {
	reason := "more members voted than the setting voters allows"
	if goal := p.placer.goal.Load(); goal != nil {
		reason = goal.reason
	}
	if slices.Contains(p.status(), serverStatus{id: id, voter: true}) {
		reason = "it does not follow the leader"
	}
	voted := slices.Contains(membersOf(p.opts.Replica.voters()), fsm.ServerMember(id))
	if err := p.membership.Demote(ctx, id); err != nil {
		return err
	}
	if voted && p.opts.desired(id).vote != fsm.VoteStandby {
		p.membership.record(ctx, "take the vote of member", id, membersOf(p.opts.Replica.voters()), reason)
	}
	return nil
}

func (p *pilot) stop() {
	if auto := p.auto.Swap(nil); auto != nil {
		<-auto.Stop()
	}
	p.node = nil
	p.placer.forget()
}

// status returns the state of all servers, ascending by ID; nil at a member that does not lead.
func (p *pilot) status() (out []serverStatus) {
	auto := p.auto.Load()
	if auto == nil {
		return nil
	}
	for id, s := range auto.GetState().Servers {
		out = append(out, serverStatus{string(id), s.HasVotingRights(), s.Health.Healthy})
	}
	slices.SortFunc(out, func(a, b serverStatus) int { return compareIDs(a.id, b.id) })
	return out
}

// successor returns the best healthy voter that may lead instead of self, or "".
func (p *pilot) successor(self string) string {
	var fit []string
	for _, s := range p.status() {
		if s.id != self && s.voter && s.healthy && p.opts.desired(s.id).leads() {
			fit = append(fit, s.id)
		}
	}
	if len(fit) == 0 {
		return ""
	}
	return slices.MinFunc(fit, p.opts.Replica.compareAsLeaders())
}

func (p *pilot) AutopilotConfig() *autopilot.Config {
	contact := lostContact
	if t := p.opts.Replica.now.Load(); t != nil {
		contact = max(contact, 2*t.Heartbeat)
	}
	return &autopilot.Config{LastContactThreshold: contact, MaxTrailingLogs: maxTrailing, ServerStabilizationTime: stableAfter}
}

// NotifyState notes since when each server is unhealthy. Autopilot's own StableSince stays at the time when it first saw the server, so
// one late answer would cost a voter its vote.
func (p *pilot) NotifyState(s *autopilot.State) {
	before, since := p.unhealthySince.Load(), map[raft.ServerID]time.Time{}
	for id, server := range s.Servers {
		if server.Health.Healthy {
			continue
		}
		since[id] = time.Now()
		if before != nil {
			since[id] = cmp.Or((*before)[id], since[id])
		}
	}
	p.unhealthySince.Store(&since)
}

// RemoveFailedServer implements [autopilot.ApplicationIntegration]: only the log removes members.
func (*pilot) RemoveFailedServer(*autopilot.Server) {}

func (p *pilot) KnownServers() map[raft.ServerID]*autopilot.Server {
	st := p.opts.View.State()
	out := make(map[raft.ServerID]*autopilot.Server, len(st.Members))
	for _, m := range st.Members {
		id := raft.ServerID(serverID(m.ID))
		s := &autopilot.Server{ID: id, Name: m.Name, Address: raft.ServerAddress(m.Address), Version: m.Version, RaftVersion: 3, NodeStatus: autopilot.NodeFailed}
		if st.StatusOf(m.ID) == fsm.StatusUp {
			s.NodeStatus = autopilot.NodeAlive
		}
		s.IsLeader = string(id) == p.opts.Replica.opts.ID && p.opts.Replica.IsLeader()
		out[id] = s
	}
	return out
}

func (p *pilot) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	var mu sync.Mutex
	out := make(map[raft.ServerID]*autopilot.ServerStats, len(servers))
	var wg sync.WaitGroup
	for id, s := range servers {
		wg.Go(func() {
			stats := ServerStats{LastContact: -1} // without an answer it is unhealthy
			if string(id) == p.opts.Replica.opts.ID {
				stats = p.opts.Replica.ServerStats()
			} else if known, ok := p.opts.Replica.knownStats(id); ok {
				stats = known
			} else if got, err := p.opts.Stats(ctx, string(id), string(s.Address)); err == nil {
				stats = got
			}
			mu.Lock()
			defer mu.Unlock()
			out[id] = &autopilot.ServerStats{LastContact: stats.LastContact, LastTerm: stats.LastTerm, LastIndex: stats.LastIndex}
		})
	}
	wg.Wait()
	return out
}

// CalculatePromotionsAndDemotions implements [autopilot.Promoter].
func (p *pilot) CalculatePromotionsAndDemotions(_ *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	return p.decide(p.opts.View.State(), s, time.Now())
}

// decide returns the votes to change. It changes nothing.
func (p *pilot) decide(state *fsm.State, s *autopilot.State, now time.Time) autopilot.RaftChanges {
	limit := state.Settings.Voters
	goal := p.placer.goal.Load()
	if goal != nil {
		limit = min(limit, len(goal.voters))
	}
	var voters, standbys []*autopilot.ServerState
	replaced := 0 // voters that another server may replace
	for _, x := range s.Servers {
		switch {
		case x.HasVotingRights():
			voters = append(voters, x)
			if p.lost(x, now) || isUnwanted(state, x) {
				replaced++
			}
		case x.Health.IsStable(now, stableAfter) && !isUnwanted(state, x):
			standbys = append(standbys, x)
		}
	}
	best := p.bestVoters(state, goal, voters, standbys, now)
	sortServers(state, standbys, best)
	sortServers(state, voters, best)

	var c autopilot.RaftChanges
	room := max(0, limit-len(voters)+replaced)
	for i, x := range standbys {
		wish, isPlaced := wishFor(state, x), slices.Contains(best, fsm.ServerMember(string(x.Server.ID)))
		fits := i < room && (best == nil || isPlaced || wish.vote == fsm.VoteAlways || wish.priority > 0)
		mustVote := wish.vote == fsm.VoteAlways && p.replaceable(state, voters, i-room, now)
		if fits || mustVote || (goal != nil && isPlaced) {
			c.Promotions = append(c.Promotions, x.Server.ID)
		}
	}
	// A lost server keeps its vote until another one replaces it, unless the quorum is smaller without it. A server that operators made a
	// standby loses its vote as soon as there is a healthy voter.
	total := len(voters) + len(c.Promotions)
	excess := total - limit
	anyIsLost := slices.ContainsFunc(voters, func(x *autopilot.ServerState) bool { return p.lost(x, now) })
	if anyIsLost && total > fewestVoters && total%2 == 0 {
		excess = max(excess, 1)
	}
	rank := func(x *autopilot.ServerState) int {
		switch {
		case isUnwanted(state, x):
			return 0
		case p.lost(x, now):
			return 1
		case !x.Health.Healthy:
			return 2
		}
		return 3
	}
	slices.Reverse(voters) // the least preferred first
	slices.SortStableFunc(voters, func(a, b *autopilot.ServerState) int { return cmp.Compare(rank(a), rank(b)) })
	healthy := slices.ContainsFunc(voters, func(x *autopilot.ServerState) bool { return !isUnwanted(state, x) && x.Health.Healthy })
	for _, x := range voters {
		isSurplus := excess > 0 && (goal == nil || !slices.Contains(best, fsm.ServerMember(string(x.Server.ID)))) // else the leader is
		if x.State != autopilot.RaftLeader && (isSurplus || (isUnwanted(state, x) && healthy)) {
			c.Demotions = append(c.Demotions, x.Server.ID)
			excess--
		}
	}
	// Unhealthy voters go first: the quorum may need a healthy one until they are gone.
	slices.SortStableFunc(c.Demotions, func(a, b raft.ServerID) int {
		return cmp.Compare(bit(s.Servers[a].Health.Healthy), bit(s.Servers[b].Health.Healthy))
	})
	return c
}

// bestVoters returns the voters of the placer's goal, or else those that the cluster should have now: see [topology.fill]. A drained
// member counts only if there is no other standby.
func (p *pilot) bestVoters(state *fsm.State, goal *step, voters, standbys []*autopilot.ServerState, now time.Time) []table.MemberID {
	if goal != nil {
		return goal.voters
	}
	var candidates []candidate
	var staying []table.MemberID
	for _, x := range voters {
		if !p.lost(x, now) && !isUnwanted(state, x) {
			c := wishFor(state, x).candidate(string(x.Server.ID))
			c.mustVote = c.mustVote || x.State == autopilot.RaftLeader // it cannot take its own vote, so another one would go in its place
			candidates, staying = append(candidates, c), append(staying, c.id)
		}
	}
	allDrain := !slices.ContainsFunc(standbys, func(x *autopilot.ServerState) bool { return !wishFor(state, x).drains })
	for _, x := range standbys {
		if wish := wishFor(state, x); allDrain || !wish.drains {
			candidates = append(candidates, wish.candidate(string(x.Server.ID)))
		}
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
	return newTopology(candidates, p.placer.steadyTrips(state), state.Settings.Voters).fill(staying)
}

// replaceable reports whether more than n voters can make room for servers that must vote.
func (p *pilot) replaceable(state *fsm.State, voters []*autopilot.ServerState, n int, now time.Time) bool {
	for _, x := range voters {
		if wishFor(state, x).vote == fsm.VoteAuto && !p.lost(x, now) && x.State != autopilot.RaftLeader {
			n--
		}
	}
	return n < 0
}

func (p *pilot) lost(x *autopilot.ServerState, now time.Time) bool {
	since := x.Health.StableSince
	if noted := p.unhealthySince.Load(); noted != nil && (*noted)[x.Server.ID].After(since) {
		since = (*noted)[x.Server.ID]
	}
	return !x.Health.Healthy && now.Sub(since) >= lostAfter
}

func isUnwanted(state *fsm.State, x *autopilot.ServerState) bool {
	return wishFor(state, x).vote == fsm.VoteStandby
}

func wishFor(state *fsm.State, x *autopilot.ServerState) desired {
	return desiredIn(state, string(x.Server.ID))
}

// sortServers sorts by preference: servers that must vote, then by priority, then those of the best placement, then by ID.
func sortServers(state *fsm.State, servers []*autopilot.ServerState, best []table.MemberID) {
	isPlaced := func(x *autopilot.ServerState) int {
		return bit(slices.Contains(best, fsm.ServerMember(string(x.Server.ID))))
	}
	slices.SortFunc(servers, func(a, b *autopilot.ServerState) int {
		v, w := wishFor(state, a), wishFor(state, b)
		return cmp.Or(cmp.Compare(bit(w.vote == fsm.VoteAlways), bit(v.vote == fsm.VoteAlways)), cmp.Compare(w.priority, v.priority),
			cmp.Compare(isPlaced(b), isPlaced(a)), compareIDs(string(a.Server.ID), string(b.Server.ID)))
	})
}

func (*pilot) GetServerExt(*autopilot.Config, *autopilot.ServerState) any { return nil }
func (*pilot) GetStateExt(*autopilot.Config, *autopilot.State) any        { return nil }

func (*pilot) GetNodeTypes(*autopilot.Config, *autopilot.State) map[raft.ServerID]autopilot.NodeType {
	return nil
}

func (*pilot) FilterFailedServerRemovals(*autopilot.Config, *autopilot.State, *autopilot.FailedServers) *autopilot.FailedServers {
	return &autopilot.FailedServers{}
}

func (*pilot) IsPotentialVoter(autopilot.NodeType) bool { return true }

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// compareIDs orders servers by the numbers of their members.
func compareIDs(a, b string) int {
	return cmp.Or(cmp.Compare(fsm.ServerMember(a), fsm.ServerMember(b)), cmp.Compare(a, b))
}

// ServerStats returns the progress of this server, for the leader.
func (r *Replica) ServerStats() ServerStats {
	node := r.node()
	if node == nil || r.Trouble() != nil && !r.onlyVoter() {
		return ServerStats{LastContact: -1}
	}
	s := ServerStats{LastIndex: node.LastIndex(), IsCandidate: node.State() == raft.Candidate}
	s.LastTerm, _ = strconv.ParseUint(node.Stats()["last_log_term"], 10, 64) // always a number
	if node.State() == raft.Leader {
		return s
	}
	if s.LastContact = -1; !node.LastContact().IsZero() {
		s.LastContact = time.Since(node.LastContact())
	}
	return s
}
