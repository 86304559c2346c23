package partner

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// silentAfter is how long the partner may fail to answer before the status says so. A member of it may restart.
const silentAfter = 3 * time.Second

// Partner returns the partner as it was last heard, and what differs between the clusters. It returns nil if there is none.
func (f *Fleet) Partner() (*admin.ClusterHealth, []string) { return f.partner(silentAfter) }

func (f *Fleet) partner(patience time.Duration) (*admin.ClusterHealth, []string) {
	s := f.state()
	p := trustOf(s).Partner
	if p == nil {
		return nil, nil
	}
	h := admin.ClusterHealth{Name: p.Name, Root: p.Root.Address, Members: []admin.MemberHealth{}}
	last, failed := f.heard.Load(), f.failure.Load()
	if last != nil && last.root == p.Root {
		h = last.Health
	}
	h.Answers = !h.Heard.IsZero() && (failed == nil || time.Since(failed.since) < patience)
	switch {
	case h.Answers:
		return &h, differences(s, last.report)
	case failed == nil:
		h.Wrong = []string{"it has not answered yet"}
	case h.Heard.IsZero():
		h.Wrong = []string{fmt.Sprintf("it does not answer: %v", failed.err)}
	default:
		h.Wrong = []string{fmt.Sprintf("it has not answered for %v: %v", time.Since(h.Heard).Round(time.Second), failed.err)}
	}
	return &h, nil
}

// planetTravels is how long a new planet may take to reach the other cluster.
const planetTravels = 3 * exchangeEvery

func differences(s *fsm.State, theirs *report) (all []string) {
	name := theirs.Health.Name
	switch mode := s.Access.Mode.String(); {
	case mode != theirs.Access:
		all = append(all, fmt.Sprintf("access to the root is %q here, and %q in cluster %s: compare rootctl access", mode, theirs.Access, name))
	case rulesHash(&s.Access) != theirs.Rules:
		all = append(all, fmt.Sprintf("cluster %s has other access rules: compare rootctl access", name))
	}
	if ours := upgradeKeysOf(s); len(ours) > 0 && len(theirs.UpgradeKeys) > 0 && !slices.Equal(ours, theirs.UpgradeKeys) {
		all = append(all, fmt.Sprintf("this cluster trusts the upgrade keys %s, and cluster %s trusts %s, so one may not follow the other: "+
			"compare rootctl upgrade trust", strings.Join(ours, ", "), name, input.Clip(strings.Join(theirs.UpgradeKeys, ", "))))
	}
	if w, _, err := vl1.DecodeWorld(theirs.Planet); err == nil && s.Planet != nil && datadir.Fingerprint(s.Planet.Raw) != theirs.Health.Planet {
		if newest := time.UnixMilli(int64(max(w.Timestamp, s.Planet.World.Timestamp))); time.Since(newest).Abs() > planetTravels {
			all = append(all, fmt.Sprintf("cluster %s hands out another planet: compare rootctl planet inspect current", name))
		}
	}
	return all
}

// ListProblems returns what is wrong with the partner, and what differs between the clusters.
func (f *Fleet) ListProblems() (all []problem.Problem) {
	h, differs := f.Partner()
	if h == nil {
		return nil
	}
	kind := problem.SecondClusterUnwell
	if !h.Answers {
		kind = problem.SecondClusterDown
	}
	for _, why := range h.Wrong {
		all = append(all, kind.Newf(h.Root.String(), "second cluster %s: %s", h.Name, why))
	}
	for _, what := range differs {
		all = append(all, problem.SecondClusterDiffers.New(h.Root.String(), what))
	}
	return all
}

// Fleet implements [admin.Fleet].
func (f *Fleet) Fleet(ctx context.Context) (*admin.FleetStatus, error) {
	f.exchange(ctx)
	s := f.state()
	out := &admin.FleetStatus{Clusters: []admin.ClusterHealth{f.health(ctx, s)}, Differs: []string{}}
	roots := []vl1.Identity{f.o.Identity.Identity}
	if h, differs := f.partner(0); h != nil {
		out.Clusters, out.Differs = append(out.Clusters, *h), append(out.Differs, differs...)
		if last := f.heard.Load(); h.Answers {
			roots = append(roots, last.root)
		}
	}
	var wg sync.WaitGroup
	for i, root := range roots {
		wg.Go(func() { f.probe(ctx, &out.Clusters[i], root) })
	}
	wg.Wait()
	return out, nil
}

// probe sends a HELLO to the members of a cluster that are up, as a client would. This member may not reach its own public address.
func (f *Fleet) probe(ctx context.Context, h *admin.ClusterHealth, root vl1.Identity) {
	h.Members, h.Wrong = slices.Clone(h.Members), slices.Clone(h.Wrong)
	var wg sync.WaitGroup
	for i := range h.Members {
		m := &h.Members[i]
		if m.Status != admin.StatusUp {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(m.Endpoints), func(e netip.AddrPort) bool {
			return slices.ContainsFunc(f.o.Cluster.Endpoints(), func(own netip.AddrPort) bool { return own.Addr() == e.Addr() })
		})
		wg.Go(func() { m.Unanswered = f.o.Cluster.Roots.Silent(ctx, root, others) })
	}
	wg.Wait()
	for _, m := range h.Members {
		for _, e := range m.Unanswered {
			h.Wrong = append(h.Wrong, fmt.Sprintf("server %s does not answer devices at %s", m.Name, e))
		}
	}
}
