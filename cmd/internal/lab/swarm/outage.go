package swarm

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/mesh"
)

// An outage is the failure of some endpoints of the roots. It hits the clients whose relayed packets go to one of them at that moment.
//
// Such a client is served again when these packets go to an endpoint that it has heard from since the failure. The swarm sends no probes,
// because they would help the client to find that endpoint.

// outage is what a shard knows about an outage. Times are in ms since 1970.
type outage struct {
	failed []netip.AddrPort
	began  int64
	// staged is set when the fault has been applied. The next round reads what the failed endpoints have sent before, and sets lastOld.
	staged  bool
	lastOld int64 // a later datagram from a failed endpoint shows that it is back
	hit     []*member
	lag     time.Duration
	pairs   mesh.Tally
}

// pathAlive is the silence after which a client takes a path for dead, in ms.
const pathAlive = 19_000

// route returns where the relayed packets of a client go, and when it last heard from there.
func (m *member) route(now int64) (at netip.AddrPort, heard int64) {
	return m.c.Route(m.c.Upstream(now), now)
}

// Fail applies a fault that makes some endpoints fail, and starts to watch their clients. It replaces an earlier outage. An endpoint
// may come back after fault has returned.
func (s *Swarm) Fail(endpoints []netip.AddrPort, fault func() error) error {
	s.eachShard(func(sh *shard) { sh.beginOutage(endpoints) })
	began := time.Now().UnixMilli() // after the search for the clients, which takes a while in a large swarm
	s.eachShard(func(sh *shard) { sh.outage.began, sh.outage.pairs.FromMs = began, began })
	err := fault()
	s.eachShard(func(sh *shard) { sh.outage.staged = true })
	return err
}

func (s *shard) beginOutage(endpoints []netip.AddrPort) {
	s.outage = &outage{failed: endpoints, began: math.MaxInt64, lastOld: math.MaxInt64, pairs: mesh.Tally{FromMs: math.MaxInt64}}
	for _, m := range s.members {
		at, _ := m.route(s.env.Now)
		m.isHit, m.servedAt = slices.Contains(endpoints, at), 0
		if m.isHit {
			s.outage.hit = append(s.outage.hit, m)
		}
	}
}

// watch notes whether a client that was hit is served. A client that returns to a failed endpoint waits again.
func (s *shard) watch(m *member) {
	at, heard := m.route(s.env.Now)
	switch {
	case slices.Contains(s.outage.failed, at) && heard <= s.outage.lastOld:
		m.servedAt = 0
	case m.servedAt == 0 && heard >= s.outage.began:
		m.servedAt = s.env.Now
		if s.trace != nil {
			s.trace.line(s.env.Now, m.c, m.c.Upstream(s.env.Now), "served", at, m.servedAt-s.outage.began)
		}
	}
}

// Recovery tells how soon the clients that an outage has hit were served again. A figure is nil if the run has ended too early for it.
type Recovery struct {
	Hit     int     `json:"clients_hit"`
	Waiting int     `json:"clients_waiting"`
	Watched float64 `json:"watched_s"`

	After5  *float64 `json:"served_after_5_s"` // share, 0 to 1
	After10 *float64 `json:"served_after_10_s"`
	After30 *float64 `json:"served_after_30_s"`

	Half *float64 `json:"half_s"` // time until so many were served
	Most *float64 `json:"99_percent_s"`
	All  *float64 `json:"all_s"`

	Lag float64 `json:"lag_s"` // the longest of the swarm since the failure

	Pairs *mesh.Outcome `json:"new_pairs,omitempty"` // of all clients of a mesh
}

// Recovery returns the state of the last outage, or nil if there was none.
func (s *Swarm) Recovery() *Recovery {
	var waits []time.Duration
	var watched, lag time.Duration
	var pairs mesh.Tally
	hit, hasFailed := 0, false
	s.eachShard(func(sh *shard) {
		o := sh.outage
		if o == nil {
			return
		}
		hit, hasFailed = hit+len(o.hit), true
		watched, lag = time.Duration(sh.env.Now-o.began)*time.Millisecond, max(lag, o.lag)
		pairs.FromMs = o.began
		pairs.Merge(&o.pairs)
		for _, m := range o.hit {
			if m.servedAt != 0 {
				waits = append(waits, time.Duration(m.servedAt-o.began)*time.Millisecond)
			}
		}
	})
	if !hasFailed {
		return nil
	}
	r := newRecovery(hit, waits, watched)
	r.Lag = lag.Seconds()
	if s.traffic.isMesh {
		r.Pairs = new(pairs.Outcome(pairs.FromMs + watched.Milliseconds()))
	}
	return r
}

// newRecovery computes the figures from the waits of those clients that are served.
func newRecovery(hit int, waits []time.Duration, watched time.Duration) *Recovery {
	r := &Recovery{Hit: hit, Waiting: hit - len(waits), Watched: watched.Seconds()}
	if hit == 0 {
		return r
	}
	slices.Sort(waits)
	shareAfter := func(d time.Duration) *float64 {
		if watched < d && r.Waiting > 0 {
			return nil
		}
		served, _ := slices.BinarySearch(waits, d+1)
		return new(float64(served) / float64(hit))
	}
	timeUntil := func(percent int) *float64 {
		needed := (hit*percent + 99) / 100
		if needed > len(waits) {
			return nil
		}
		return new(waits[needed-1].Seconds())
	}
	r.After5, r.After10, r.After30 = shareAfter(5*time.Second), shareAfter(10*time.Second), shareAfter(30*time.Second)
	r.Half, r.Most, r.All = timeUntil(50), timeUntil(99), timeUntil(100)
	return r
}

func (r *Recovery) String() string {
	if r.Hit == 0 {
		return "no client used the failed endpoints"
	}
	list := func(format string, factor float64, figures ...*float64) string {
		var texts []string
		for _, f := range figures {
			text := "-"
			if f != nil {
				text = fmt.Sprintf(format, math.Floor(10*factor**f)/10) // 100 % must mean all
			}
			texts = append(texts, text)
		}
		return strings.Join(texts, ", ")
	}
	return fmt.Sprintf("%d were hit; served after 5, 10, 30 s: %s; 50, 99, 100 %% were served after: %s; %d wait after %.0f s",
		r.Hit, list("%.1f %%", 100, r.After5, r.After10, r.After30), list("%.1f s", 1, r.Half, r.Most, r.All), r.Waiting, r.Watched)
}
