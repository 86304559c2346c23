package partner

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/fsm"
)

const (
	alivePath   = "/partner-alive"
	probeWithin = 1500 * time.Millisecond
)

// handleAlive answers whether the partner runs with a leader right now. A machine asks before it restores that cluster.
func (f *Fleet) handleAlive(w http.ResponseWriter, r *http.Request) {
	alive := false
	if p := trustOf(f.state()).Partner; p != nil && f.failure.Load() == nil {
		own, _ := json.Marshal(f.report(r.Context(), p.Root)) // plain data
		theirs, err := f.askAny(r.Context(), probeWithin, own, slices.Collect(maps.Values(p.Members))...)
		alive = err == nil && theirs != nil && theirs.Health.Leader != ""
	}
	reply(w, alive, nil)
}

// SeesAlive asks the partner of a state whether that cluster still runs, and returns the partner's name if so. A machine that reaches the
// partner but not the cluster would otherwise take the cluster's place there. No answer counts as no.
func SeesAlive(ctx context.Context, dial Dialer, s *fsm.State, keys []age.Identity) (partner string, alive bool) {
	p := trustOf(s).Partner
	if p == nil || len(keys) == 0 {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, probeWithin+time.Second)
	defer cancel()
	type result struct{ answered, alive bool }
	results := make(chan result, len(p.Members))
	for _, address := range p.Members {
		go func() {
			c := newClient(address, func(context.Context) (net.Conn, error) {
				conn, _, err := connectWithKey(ctx, dial, address, keys)
				return conn, err
			})
			defer c.http.CloseIdleConnections()
			var r result
			r.answered = c.decode(ctx, http.MethodGet, alivePath, nil, 1<<10, &r.alive) == nil
			results <- r
		}()
	}
	for range p.Members {
		if r := <-results; r.answered {
			alive = alive || r.alive
			cancel() // all members see the same
		}
	}
	return p.Name, alive
}
