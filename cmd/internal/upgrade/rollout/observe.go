package rollout

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// Observation is the state of a cluster at one moment, for the status, for plans and for the comparison after a turn.
type Observation struct {
	View
	Metrics   Metrics
	Operation *admin.Operation
	Failovers []admin.Rescue
	Root      vl1.Identity
	Peers     int
	Planet    string       // fingerprint
	Stale     *admin.Stale // nil: the state is current
	// Failure is why a member that has had its turn no longer runs the new program. It stops the operation at once.
	Failure string
}

// Source is the part of the admin API that an observation needs.
type Source interface {
	Members(ctx context.Context) (*admin.Members, error)
	Status(ctx context.Context) (*admin.Status, error)
	Operation(ctx context.Context) (*admin.Operation, error)
	Settings(ctx context.Context) ([]admin.Setting, error)
}

// FeatureKey is the setting with the feature level in use.
const FeatureKey = "feature_level"

// FeatureLevel returns the feature level in the settings of a cluster.
func FeatureLevel(settings []admin.Setting) (int, error) {
	i := slices.IndexFunc(settings, func(s admin.Setting) bool { return s.Key == FeatureKey })
	if i < 0 {
		return 1, nil
	}
	level, err := strconv.Atoi(settings[i].Value)
	if err != nil {
		return 0, fmt.Errorf("setting %s: %w", FeatureKey, err)
	}
	return level, nil
}

// StateFrom returns the state of a cluster as one member reports it, and whether that member has a leader and a current state.
func StateFrom(ctx context.Context, from Source, cluster string) (*Observation, bool, error) {
	var reads admin.Reads // the caller may prefer the state of another member
	ctx = admin.WithReads(ctx, &reads)
	members, err := from.Members(ctx)
	if err != nil {
		return nil, false, err
	}
	status, err := from.Status(ctx)
	if err != nil {
		return nil, false, err
	}
	operation, err := from.Operation(ctx)
	if err != nil {
		return nil, false, err
	}
	settings, err := from.Settings(ctx)
	if err != nil {
		return nil, false, err
	}
	s := &Observation{
		Cluster: cluster, Leader: members.Leader, Failovers: members.Rescues, Operation: operation, Peers: status.Peers.Known,
	}
	if s.Root, err = vl1.ParseIdentity(status.Identity); err != nil {
		return nil, false, fmt.Errorf("cluster %s: root identity: %w", cluster, err)
	}
	if s.Level, err = FeatureLevel(settings); err != nil {
		return nil, false, fmt.Errorf("cluster %s: %w", cluster, err)
	}
	if status.Planet != nil {
		s.Planet = status.Planet.Fingerprint
	}
	if operation.Running {
		s.Busy = fmt.Sprintf("%s by %s is under way", operation.Kind, operation.By)
	}
	for _, m := range members.Members {
		s.Members = append(s.Members, Member{Member: m})
		if m.Status == admin.StatusUp && votes(m.Role) {
			s.Metrics.Voters++
		}
	}
	s.Metrics.Term, s.Metrics.Failed = status.Raft.Term, status.Cluster.HandoffsFailed
	if s.Stale = reads.Stale(); s.Stale != nil {
		s.Leader = "" // no leader has confirmed this state, so no step may rely on it
	}
	return s, members.Quorum && s.Stale == nil, nil
}

// Member returns the member with a name, or nil.
func (v *View) Member(name string) *Member {
	i := slices.IndexFunc(v.Members, func(m Member) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return &v.Members[i]
}

// AddReport adds what a member reports about itself. A member of feature level 5 sends only the texts of its problems.
func (s *Observation) AddReport(name string, ready bool, texts []string, problems []problem.Problem) {
	m := s.Member(name)
	if m == nil {
		return
	}
	if problems == nil {
		problems = problem.FromTexts(texts)
	}
	m.Problems, m.NotReady = problems, !ready
	for _, p := range problems {
		p.Member = name
		s.Metrics.Problems = append(s.Metrics.Problems, p)
	}
}

// DifferentPlanets returns a message if the clusters hand out different planets. This is normal for up to two minutes after a change.
func DifferentPlanets(all []*Observation) string {
	for _, s := range all[1:] {
		if s.Planet != "" && all[0].Planet != "" && s.Planet != all[0].Planet {
			return fmt.Sprintf("%s and %s hand out different planets; the newer one reaches the other within two minutes, "+
				"if both have the same signing key", all[0].Cluster, s.Cluster)
		}
	}
	return ""
}

// Prober sends HELLOs to members, as a client would. Any goroutine may use it.
type Prober struct {
	Client *probe.Prober
	probed sync.Map // endpoints that have had a HELLO
}

// Probe sends a HELLO to every endpoint of the members that are up, and adds the results.
func (p *Prober) Probe(ctx context.Context, s *Observation) {
	s.Metrics.RoundTrips = map[string]time.Duration{}
	var mu sync.Mutex // guards the results
	var wg sync.WaitGroup
	for i := range s.Members {
		m := &s.Members[i]
		if m.Status != admin.StatusUp {
			continue
		}
		for _, at := range m.Endpoints {
			wg.Go(func() {
				rtt, err := p.hello(ctx, s.Root, at)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					s.Metrics.Answering++
					s.Metrics.RoundTrips[at.String()] = rtt
					return
				}
				m.Unanswered = append(m.Unanswered, at.String())
				slices.Sort(m.Unanswered)
			})
		}
	}
	wg.Wait()
}

// hello returns the round trip to an endpoint. The first time it waits three times as long: the member must check the identity of the
// prober, which has a low priority on a busy machine.
func (p *Prober) hello(ctx context.Context, root vl1.Identity, at netip.AddrPort) (time.Duration, error) {
	_, known := p.probed.LoadOrStore(at, true)
	for try := 1; ; try++ {
		rtt, err := p.Client.Hello(ctx, root, at)
		if known || try == 3 || !errors.Is(err, probe.ErrSilent) {
			return rtt, err
		}
	}
}
