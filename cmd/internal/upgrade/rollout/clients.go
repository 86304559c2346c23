package rollout

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// Clients is the [Site] of a fleet file: it reaches the clusters through their admin API.
type Clients struct {
	Fleet   *Fleet
	Of      map[string][]*admin.Client // by cluster, in the order of the file
	Prober  Prober
	Timeout time.Duration // of a call
}

// Close closes the clients.
func (c *Clients) Close() {
	for _, all := range c.Of {
		for _, one := range all {
			one.Close()
		}
	}
}

// InCluster calls f with each member of a cluster in turn. It tries the next one if a member is unreachable or has no leader.
func InCluster[T any](ctx context.Context, c *Clients, cluster string, f func(*admin.Client) (T, error)) (v T, err error) {
	for _, client := range c.Of[cluster] {
		if v, err = f(client); err == nil || ctx.Err() != nil || !admin.Elsewhere(err) {
			return v, err
		}
	}
	return v, fmt.Errorf("cluster %s: %w", cluster, err)
}

// changeInCluster is [InCluster] for one change. All members get it with the same idempotency key, so it takes effect once.
func changeInCluster[T any](ctx context.Context, c *Clients, cluster string, f func(context.Context, *admin.Client) (T, error)) (T, error) {
	ctx = admin.WithIdempotencyKey(ctx, rand.Text())
	return InCluster(ctx, c, cluster, func(a *admin.Client) (T, error) { return f(ctx, a) })
}

// Observe gets the state of a cluster from a member, if possible from one that has a leader, and sends HELLOs to its endpoints.
func (c *Clients) Observe(ctx context.Context, cluster string) (*Observation, error) {
	var best *Observation
	_, err := InCluster(ctx, c, cluster, func(a *admin.Client) (*Observation, error) {
		s, quorum, err := StateFrom(ctx, a, cluster)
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
	admin.ReadsOf(ctx).Note(best.Stale)
	for _, s := range c.statuses(ctx, cluster) {
		if s != nil && best.Member(s.Name) != nil && best.Member(s.Name).Problems == nil { // the file may name a member twice
			best.AddReport(s.Name, s.Ready, s.Problems, s.UpgradeProblems)
		}
	}
	c.Prober.Probe(ctx, best)
	return best, nil
}

// statuses returns the status of each member in the fleet file, or nil for one that does not answer. The others report that one.
func (c *Clients) statuses(ctx context.Context, cluster string) []*admin.Status {
	ctx = admin.WithReads(ctx, new(admin.Reads)) // a member's own problems are never old
	ctx, cancel := context.WithTimeout(ctx, min(c.Timeout, 3*time.Second))
	defer cancel()
	all := make([]*admin.Status, len(c.Of[cluster]))
	var wg sync.WaitGroup
	for i, client := range c.Of[cluster] {
		wg.Go(func() { all[i], _ = client.Status(ctx) })
	}
	wg.Wait()
	return all
}

// Active implements [Site].
func (c *Clients) Active(ctx context.Context, cluster string) (map[string]int, error) {
	return InCluster(ctx, c, cluster, func(a *admin.Client) (map[string]int, error) { return a.Active(ctx) })
}

// Operate implements [Site].
func (c *Clients) Operate(ctx context.Context, cluster string, step admin.OperationStep) (*admin.Operation, error) {
	return changeInCluster(ctx, c, cluster, func(ctx context.Context, a *admin.Client) (*admin.Operation, error) {
		return a.Operate(ctx, step)
	})
}
