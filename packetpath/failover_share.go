package packetpath

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The first step of a [Failover]: each member finds the members that have failed, and its share of their peers.

// watch finds members whose epoch has ended since the last tick: they were declared down or removed, or have begun another one.
func (c *Failover) watch(ctx context.Context, state *fsm.State) {
	if state.Cluster.Epoch != c.clusterEpoch {
		c.clusterEpoch, c.incarnations = state.Cluster.Epoch, nil // a restore has its own failover
	}
	for id, was := range c.incarnations {
		m, isMember := state.Member(id)
		if isMember && id != c.w.Member && was.hasJustClosed(incarnationOf(state, m)) {
			c.sweepStrays()
		}
		switch {
		case !was.up || id == c.w.Member || state.Settings.RescueRate == 0:
		case !isMember || m.Status == fsm.StatusDown || m.Epoch != was.epoch && state.Unreached(m) != 0:
			c.ended = append(c.ended, ended{id, was.epoch, c.w.Now})
		case m.Epoch != was.epoch:
			c.ended = append(c.ended, ended{id, was.epoch, c.w.Now + returnWithin})
		}
	}
	c.incarnations = make(map[table.MemberID]incarnation, len(state.Members))
	for i := range state.Members {
		m := &state.Members[i]
		c.incarnations[m.ID] = incarnationOf(state, m)
	}
	c.failures = slices.DeleteFunc(c.failures, func(r *FailoverReport) bool { return c.w.Now-r.At > reportFor })
	known := len(c.failures)
	c.ended = slices.DeleteFunc(c.ended, func(e ended) bool {
		if e.due <= c.w.Now {
			c.failures = append(c.failures, &FailoverReport{Dead: e.member, Epoch: e.epoch, At: c.w.Now})
		}
		return e.due <= c.w.Now
	})
	if len(c.failures) == known {
		return
	}
	for _, failure := range c.failures[known:] {
		c.collectOffered(failure)
		for shard := range session.Shards {
			c.w.Sessions.Each(shard, func(s *session.Session) { c.reportFailure(s, failure.Dead) })
		}
	}
	c.collect(ctx, state)
	for i := len(c.failures) - 1; i >= known; i-- {
		if r := c.failures[i]; r.Peers == 0 && c.incarnations[r.Dead].up {
			c.failures = slices.Delete(c.failures, i, i+1) // a quick restart
		}
	}
}

func incarnationOf(state *fsm.State, m *fsm.Member) incarnation {
	now := incarnation{epoch: m.Epoch, up: m.Status == fsm.StatusUp}
	for i, endpoint := range m.Endpoints {
		// Unreached would also count missed probes, as of a member that was killed. That needs no sweep: it has drawn no clients since.
		if state.EndpointNote(m.ID, endpoint).Verdict.Closed() {
			now.closed |= 1 << i
		}
	}
	return now
}

// hasJustClosed reports whether a member has judged a further endpoint closed. An endpoint that closes again while it still counts as
// closed gets no new verdict, but the member ends its epoch.
func (was incarnation) hasJustClosed(now incarnation) bool {
	hasEnded := now.epoch != was.epoch || !now.up
	return was.up && (now.closed&^was.closed != 0 || now.closed != 0 && hasEnded)
}

// sweepStrays resets the clients of this member whose keepalives do not come here. They may relay through a closed endpoint of another member,
// and no failover would move them, because the log has them here.
func (c *Failover) sweepStrays() {
	if c.w.Now-c.sweptMs < reset.CallTakes {
		return // the end of the epoch follows the verdict
	}
	c.sweptMs = c.w.Now
	c.w.Resets.AddSweep(reset.EndpointClosed)
}

// collect takes this member's share of the peers of all members that failed recently. That includes peers that were still failing over to
// the member that failed last.
func (c *Failover) collect(ctx context.Context, state *fsm.State) {
	// The record of an active peer is updated at least once per keep-alive. A peer with an older record is offline.
	oldest := state.Seconds() - min(state.Seconds(), uint32(2*state.Settings.KeepAlive/time.Second))
	awaited, arrived := c.awaited(), c.arrivedAfter()
	found := 0
	var crowd []vl1.Address
	placement.ScanPeers(ctx, state, func(r *table.Record) {
		o := c.lostPeer(r)
		if o.of == nil || r.LastSeen < oldest || awaited[r.Address] || o.of.sameFailure(arrived[r.Address]) {
			return
		}
		at, _ := placement.AttachedAnywhere(state, r) // the member that has its other address family
		o.late = at == 0 && c.w.Rules.Of(state).Successor(r, o.v4, o.v6, o.of.Dead) != c.w.Member
		if at == c.w.Member || at == 0 && (!o.late || c.w.standbys.Path(r.Address) != nil) {
			if o.late { // its successor reports it
				o.of = &FailoverReport{Dead: o.of.Dead, Epoch: o.of.Epoch, At: o.of.At}
			}
			if c.w.standbys.Path(r.Address) != nil {
				o.seen = answersStandby
			}
			if o.seen == answersStandby && at == 0 && !o.late {
				crowd = append(crowd, o.peer)
			}
			o.of.Peers++
			c.waiting = append(c.waiting, o)
			found++
		}
	})
	c.w.begin() // the scan took some time
	if len(crowd) >= knockFirstFrom && failoverLimit(state) == 0 {
		c.crowd = append(c.crowd, crowd...)
	}
	c.sortWaiting()
	c.w.Add(RescuesBegun, found)
}

func (c *Failover) sortWaiting() {
	slices.SortFunc(c.waiting, func(a, b lost) int {
		return cmp.Or(cmp.Compare(a.seen, b.seen), cmp.Compare(a.peer, b.peer))
	})
}

// awaited returns the peers that this member is still calling.
func (c *Failover) awaited() map[vl1.Address]bool {
	all := map[vl1.Address]bool{}
	for i := range c.waiting {
		all[c.waiting[i].peer] = true
	}
	for _, q := range append(c.pushing[:], c.late) {
		for i := range q.all {
			all[q.all[i].peer] = true
		}
	}
	return all
}

// arrivedAfter returns the failure of each peer that has arrived, and waits for the last steps of its failover. Those may take half a
// minute. Meanwhile the peer can go to another member, and lose that one, too.
func (c *Failover) arrivedAfter() map[vl1.Address]*FailoverReport {
	all := map[vl1.Address]*FailoverReport{}
	for _, q := range []fifo{c.settling, c.blocked, c.pinning} {
		for i := range q.all {
			all[q.all[i].peer] = q.all[i].of
		}
	}
	return all
}

// lostPeer converts a record. The field of is nil unless a member that failed recently had the peer.
func (c *Failover) lostPeer(r *table.Record) lost {
	o := lost{peer: r.Address, seen: r.LastSeen}
	for _, d := range c.failures {
		if d.Dead == restored || c.w.Now-d.At > failoverGiveUp {
			continue
		}
		if r.V4.IsValid() && r.V4Member == d.Dead && r.V4Epoch == d.Epoch {
			o.v4, o.of = true, d
		}
		if r.V6.IsValid() && r.V6Member == d.Dead && r.V6Epoch == d.Epoch {
			o.v6, o.of = true, d
		}
	}
	return o
}
