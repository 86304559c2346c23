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
)

// ServerStats is the progress of a server, as it reports it.
type ServerStats struct {
	LastContact time.Duration // since the last message of the leader; 0 at the leader; negative: Raft does not run, or cannot write the log
	LastTerm    uint64        // of the last entry of its log
	LastIndex   uint64        // of the last entry of its log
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
			demote:  func(id string) error { return p.membership.Demote(ctx, id) },
		}
		auto := autopilot.New(checked, p, autopilot.WithPromoter(p), autopilot.WithLogger(newHCLog(p.opts.Logger)),
			autopilot.WithUpdateInterval(checkInterval), autopilot.WithReconcileInterval(reconcileInterval))
		p.auto.Store(auto)
		auto.Start(ctx)
	}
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
			out[id] = (*autopilot.ServerStats)(&stats)
		})
	}
	wg.Wait()
	return out
}

// CalculatePromotionsAndDemotions implements [autopilot.Promoter]: a pure function of the settings and of autopilot's state.
func (p *pilot) CalculatePromotionsAndDemotions(_ *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	now := time.Now()
	limit := p.opts.View.State().Settings.Voters
	var voters, standbys []*autopilot.ServerState
	replaced := 0 // voters that another server may replace
	for _, x := range s.Servers {
		switch {
		case x.HasVotingRights():
			voters = append(voters, x)
			if p.lost(x, now) || p.unwanted(x) {
				replaced++
			}
		case x.Health.IsStable(now, stableAfter) && !p.unwanted(x):
			standbys = append(standbys, x)
		}
	}
	best := p.bestPlacement(slices.Concat(voters, standbys))
	p.sort(standbys, best)
	p.sort(voters, best)

	var c autopilot.RaftChanges
	room := max(0, limit-len(voters)+replaced)
	for i, x := range standbys {
		mustVote := p.desired(x).vote == fsm.VoteAlways && p.replaceable(voters, i-room, now)
		isBetterPlaced := p.placer.wants(string(x.Server.ID)) && len(voters)+len(c.Promotions) <= limit // one exchange at a time
		if i < room || mustVote || isBetterPlaced {
			c.Promotions = append(c.Promotions, x.Server.ID)
		}
	}
	// A lost server keeps its vote until another one replaces it: fewer voters would not be safer. A server that operators made a standby
	// loses its vote as soon as there is a healthy voter.
	excess := len(voters) + len(c.Promotions) - limit
	rank := func(x *autopilot.ServerState) int {
		switch {
		case p.unwanted(x):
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
	healthy := slices.ContainsFunc(voters, func(x *autopilot.ServerState) bool { return !p.unwanted(x) && x.Health.Healthy })
	for _, x := range voters {
		isSurplus := excess > 0 && !p.placer.wants(string(x.Server.ID)) // otherwise the leader is, and hands over
		if x.State != autopilot.RaftLeader && (isSurplus || p.unwanted(x) && healthy) {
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

// bestPlacement returns the goal of the placer, or else the best placement of the healthy servers. It is zero if that is not known.
func (p *pilot) bestPlacement(servers []*autopilot.ServerState) placement {
	if goal := p.placer.goal.Load(); goal != nil {
		return *goal
	}
	state := p.opts.View.State()
	t := topology{trips: roundTripsOf(state), maxVoters: state.Settings.Voters}
	for _, x := range servers {
		if x.Health.Healthy && !p.unwanted(x) {
			t.candidates = append(t.candidates, p.desired(x).candidate(string(x.Server.ID)))
		}
	}
	slices.SortFunc(t.candidates, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
	if len(t.candidates) <= t.maxVoters || !t.isMeasured() {
		return placement{}
	}
	return t.best()
}

// replaceable reports whether more than n voters can make room for servers that must vote.
func (p *pilot) replaceable(voters []*autopilot.ServerState, n int, now time.Time) bool {
	for _, x := range voters {
		if p.desired(x).vote == fsm.VoteAuto && !p.lost(x, now) && x.State != autopilot.RaftLeader {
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

func (p *pilot) unwanted(x *autopilot.ServerState) bool {
	return p.desired(x).vote == fsm.VoteStandby
}

func (p *pilot) desired(x *autopilot.ServerState) desired {
	return p.opts.desired(string(x.Server.ID))
}

// sort sorts by preference: servers that must vote, then by priority, then those of the best placement, then by ID.
func (p *pilot) sort(servers []*autopilot.ServerState, best placement) {
	isPlaced := func(x *autopilot.ServerState) int {
		return bit(slices.Contains(best.voters, fsm.ServerMember(string(x.Server.ID))))
	}
	slices.SortFunc(servers, func(a, b *autopilot.ServerState) int {
		v, w := p.desired(a), p.desired(b)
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
	s := ServerStats{LastIndex: node.LastIndex()}
	s.LastTerm, _ = strconv.ParseUint(node.Stats()["last_log_term"], 10, 64) // always a number
	if node.State() == raft.Leader {
		return s
	}
	if s.LastContact = -1; !node.LastContact().IsZero() {
		s.LastContact = time.Since(node.LastContact())
	}
	return s
}
