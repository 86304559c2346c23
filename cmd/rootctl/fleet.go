package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/rollout"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// fleetClients holds the admin clients for all clusters of a fleet.
type fleetClients struct {
	fleet   *rollout.Fleet
	clients map[string][]*admin.Client // by cluster, in the order of the file
	prober  *probe.Prober
	timeout time.Duration // of a call
	probed  sync.Map      // endpoints to which the prober has sent a HELLO
}

func openFleet(e *env, path string) (*fleetClients, error) {
	if path == "" {
		return nil, usageError("--fleet is missing")
	}
	f, err := rollout.Read(path)
	if err != nil {
		return nil, &userError{err: err, hint: "rootctl help fleet.md shows the format"}
	}
	c := &fleetClients{fleet: f, clients: map[string][]*admin.Client{}, prober: probe.New(nil), timeout: e.timeout}
	for _, o := range f.Clusters {
		cert := cmp.Or(o.Cert, e.pass)
		for _, at := range o.Admin {
			client := admin.NewClient(at)
			if rollout.IsAddress(at) {
				client = remoteClient(at, cert)
			}
			client.Timeout = e.timeout
			c.clients[o.Name] = append(c.clients[o.Name], client)
		}
	}
	return c, nil
}

func (c *fleetClients) close() {
	for _, all := range c.clients {
		for _, one := range all {
			one.Close()
		}
	}
}

// inCluster calls f with each member of a cluster in turn. It tries the next one if a member is unreachable or has no leader.
func inCluster[T any](ctx context.Context, c *fleetClients, cluster string, f func(*admin.Client) (T, error)) (v T, err error) {
	for _, client := range c.clients[cluster] {
		if v, err = f(client); err == nil || ctx.Err() != nil || !admin.Elsewhere(err) {
			return v, err
		}
	}
	return v, fmt.Errorf("cluster %s: %w", cluster, err)
}

// changeInCluster is [inCluster] for one change. All members get it with the same idempotency key, so it takes effect once.
func changeInCluster[T any](
	ctx context.Context, c *fleetClients, cluster string, f func(context.Context, *admin.Client) (T, error),
) (T, error) {
	ctx = admin.WithIdempotencyKey(ctx, rand.Text())
	return inCluster(ctx, c, cluster, func(a *admin.Client) (T, error) { return f(ctx, a) })
}

// observation is the state of a cluster as rootctl last saw it, for the status, for plans and for gates.
type observation struct {
	rollout.View
	metrics   rollout.Metrics
	failovers []admin.Rescue
	operation *admin.Operation
	root      vl1.Identity
	peers     int
	planet    string
	stale     *admin.Stale // nil: the state is current
}

// observe gets the state of a cluster from a member, if possible from one that has a leader, and sends HELLOs to its endpoints.
func (c *fleetClients) observe(ctx context.Context, cluster string) (*observation, error) {
	var best *observation
	_, err := inCluster(ctx, c, cluster, func(a *admin.Client) (*observation, error) {
		s, quorum, err := stateFrom(ctx, a, cluster)
		if err != nil {
			return nil, err
		}
		if best == nil || quorum {
			best = s
		}
		if !quorum {
			return nil, &admin.Error{Status: http.StatusServiceUnavailable, Why: "there is no leader"}
		}
		return s, nil
	})
	if best == nil {
		return nil, err
	}
	admin.ReadsOf(ctx).Note(best.stale)
	problems := c.problems(ctx, cluster)
	for i := range best.Members {
		m := &best.Members[i]
		m.Problems = problems[m.Name]
		for _, p := range m.Problems {
			best.metrics.Problems = append(best.metrics.Problems, fmt.Sprintf("%s: %s", m.Name, p))
		}
		if m.Status == admin.StatusUp && (m.Role == admin.RoleLeader || m.Role == admin.RoleVoter) {
			best.metrics.Voters++
		}
	}
	c.probeEndpoints(ctx, best)
	return best, nil
}

// stateFrom returns the state of a cluster as one member reports it, and whether that member has a leader and a current state.
func stateFrom(ctx context.Context, a *admin.Client, cluster string) (*observation, bool, error) {
	var reads admin.Reads // the caller may prefer the state of another member
	ctx = admin.WithReads(ctx, &reads)
	members, err := a.Members(ctx)
	if err != nil {
		return nil, false, err
	}
	status, err := a.Status(ctx)
	if err != nil {
		return nil, false, err
	}
	operation, err := a.Operation(ctx)
	if err != nil {
		return nil, false, err
	}
	settings, err := a.Settings(ctx)
	if err != nil {
		return nil, false, err
	}
	s := &observation{View: rollout.View{Cluster: cluster, Leader: members.Leader}, failovers: members.Rescues, operation: operation, peers: status.Peers.Known}
	if s.root, err = vl1.ParseIdentity(status.Identity); err != nil {
		return nil, false, fmt.Errorf("cluster %s: root identity: %w", cluster, err)
	}
	if s.Level, err = featureLevel(settings); err != nil {
		return nil, false, fmt.Errorf("cluster %s: %w", cluster, err)
	}
	if status.Planet != nil {
		s.planet = status.Planet.Fingerprint
	}
	if operation.Running {
		s.Busy = fmt.Sprintf("%s by %s is under way", operation.Kind, operation.By)
	}
	for _, m := range members.Members {
		s.Members = append(s.Members, rollout.Member{Member: m})
	}
	s.metrics.Term, s.metrics.Failed = status.Raft.Term, status.Cluster.HandoffsFailed
	if s.stale = reads.Stale(); s.stale != nil {
		s.Leader = "" // no leader has confirmed this state, so no step may rely on it
	}
	return s, members.Quorum && s.stale == nil, nil
}

// problems returns the problems that the members in the fleet file report, by member. Members that do not answer are skipped,
// because the others report them.
func (c *fleetClients) problems(ctx context.Context, cluster string) map[string][]string {
	ctx = admin.WithReads(ctx, new(admin.Reads)) // a member's own problems are never old
	found := map[string][]string{}
	var mu sync.Mutex // guards found
	var wg sync.WaitGroup
	for _, client := range c.clients[cluster] {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, min(c.timeout, 3*time.Second))
			defer cancel()
			if s, err := client.Status(ctx); err == nil {
				mu.Lock()
				defer mu.Unlock()
				found[s.Name] = s.Problems
			}
		})
	}
	wg.Wait()
	return found
}

// probeEndpoints sends a HELLO to every endpoint of the members that are up.
func (c *fleetClients) probeEndpoints(ctx context.Context, s *observation) {
	s.metrics.RoundTrips = map[string]time.Duration{}
	var mu sync.Mutex // guards the results
	var wg sync.WaitGroup
	for i, m := range s.Members {
		if m.Status != admin.StatusUp {
			continue
		}
		for _, at := range m.Endpoints {
			wg.Go(func() {
				rtt, err := c.hello(ctx, s.root, at)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					s.metrics.Answering++
					s.metrics.RoundTrips[at.String()] = rtt
					return
				}
				v := &s.Members[i]
				v.Unanswered = append(v.Unanswered, at.String())
				slices.Sort(v.Unanswered)
			})
		}
	}
	wg.Wait()
}

// hello returns the round trip to an endpoint. The first time it waits three times as long: the member must check the identity of the
// prober, which has a low priority on a busy machine.
func (c *fleetClients) hello(ctx context.Context, root vl1.Identity, at netip.AddrPort) (time.Duration, error) {
	_, known := c.probed.LoadOrStore(at, true)
	for try := 1; ; try++ {
		rtt, err := c.prober.Hello(ctx, root, at)
		if known || try == 3 || !errors.Is(err, probe.ErrSilent) {
			return rtt, err
		}
	}
}

// active returns the number of active peers that are attached to members that are up.
func (c *fleetClients) active(ctx context.Context, s *observation) (n int, err error) {
	all, err := inCluster(ctx, c, s.Cluster, func(a *admin.Client) (map[string]int, error) { return a.Active(ctx) })
	for _, k := range all {
		n += k
	}
	return n, err
}

func newFleet(e *env) *cobra.Command {
	return group("fleet", "Show the state of two or more clusters of one planet",
		"A fleet is the set of clusters under one planet, usually two: Alice and Bob. A file describes it: see rootctl help fleet.md.",
		newFleetStatus(e), newFleetPlanet(e))
}

type clusterStatus struct {
	Cluster string         `json:"cluster"`
	Well    bool           `json:"well"`
	Wrong   []string       `json:"wrong"`
	Leader  string         `json:"leader"`
	Level   int            `json:"feature_level"`
	Peers   int            `json:"peers"`
	Planet  string         `json:"planet_fingerprint"`
	Members []memberStatus `json:"members"`
	Rescues []admin.Rescue `json:"rescues,omitzero"` // failovers of the last hour
}

type memberStatus struct {
	Name       string   `json:"name"`
	Status     string   `json:"status"`
	Role       string   `json:"role"`
	Version    string   `json:"version"`
	Lag        uint64   `json:"lag"`
	Unanswered []string `json:"deaf,omitzero"` // endpoints that did not answer a HELLO
}

func newFleetStatus(e *env) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use:   "status",
		Short: "Show all clusters on one screen, problems first",
		Long: "status shows each cluster and sends a HELLO to every endpoint, as a client would. " +
			"The exit code is 1 if a cluster has a problem: do not stop any member then.",
		Example: "  rootctl fleet status --fleet fleet.toml\n  rootctl fleet status --fleet fleet.toml -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := openFleet(e, path)
			if err != nil {
				return err
			}
			defer c.close()
			var all []clusterStatus
			var observations []*observation
			unhealthy := 0
			for _, o := range c.fleet.Clusters {
				s := clusterStatus{Cluster: o.Name, Wrong: []string{}, Members: []memberStatus{}}
				seen, err := c.observe(cmd.Context(), o.Name)
				if err != nil {
					s.Wrong = append(s.Wrong, err.Error())
				} else {
					observations = append(observations, seen)
					s.Wrong = append(s.Wrong, seen.Problems()...)
					s.Leader, s.Level, s.Peers, s.Planet, s.Rescues = seen.Leader, seen.Level, seen.peers, seen.planet, seen.failovers
					for _, m := range seen.Members {
						s.Members = append(s.Members, memberStatus{m.Name, m.Status, m.Role, m.Version, m.Lag, m.Unanswered})
					}
				}
				if s.Well = len(s.Wrong) == 0; !s.Well {
					unhealthy++
				}
				all = append(all, s)
			}
			if err := e.print(all, nil, func() { e.printFleet(all) }); err != nil {
				return err
			}
			if unhealthy > 0 {
				return &userError{what: fmt.Sprintf("%d of %d clusters have problems", unhealthy, len(all)), hint: "run rootctl status on the members named above"}
			}
			if p := differentPlanets(observations); p != "" {
				return &userError{what: p, hint: "wait two minutes, then compare with rootctl fleet planet show"}
			}
			return nil
		},
	}
	c.Flags().StringVar(&path, "fleet", "", "file that describes the fleet")
	return c
}

// differentPlanets returns a message if the clusters hand out different planets. This is normal for up to two minutes after a
// change.
func differentPlanets(all []*observation) string {
	for _, s := range all[1:] {
		if s.planet != "" && all[0].planet != "" && s.planet != all[0].planet {
			return fmt.Sprintf("%s and %s hand out different planets; the newer one reaches the other within two minutes, if both have the same signing key", all[0].Cluster, s.Cluster)
		}
	}
	return ""
}

func (e *env) printFleet(all []clusterStatus) {
	for _, s := range all {
		for _, w := range s.Wrong {
			e.printf("! %s\n", w)
		}
	}
	for s, row := range rows(e, all, "CLUSTER", "MEMBER", "STATUS", "ROLE", "VERSION", "LAG", "ANSWERS") {
		for _, m := range s.Members {
			answers := "yes"
			switch {
			case len(m.Unanswered) > 0:
				answers = "not at " + strings.Join(m.Unanswered, ", ")
			case m.Status != "up":
				answers = "-"
			}
			row(s.Cluster, m.Name, m.Status, orDash(m.Role), orDash(m.Version), fmt.Sprint(m.Lag), answers)
		}
	}
	for _, s := range all {
		if s.Leader != "" {
			e.printf("%s: %s peers, leader %s, feature level %d\n", s.Cluster, count(s.Peers), s.Leader, s.Level)
		}
		e.printFailovers(s.Rescues)
	}
}
