package replica

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/table"
)

// Timing is Raft's timeouts. A leader steps down when a quorum has not answered for Lease. A follower starts an election when it has not
// heard from a leader for Heartbeat to twice that. An election may take Election.
type Timing struct {
	Heartbeat, Election, Lease, Commit time.Duration
}

// TimingFor returns the timing for members with a worst round trip of rtt. Heartbeat and election timeouts are at least ten round trips, plus
// a quarter of a second for machines and disks that stall. The lease is half of that. If rtt is 0, it is unknown: the timing is that for
// one continent.
func TimingFor(rtt time.Duration) Timing {
	const ms = time.Millisecond
	switch {
	case rtt > 0 && rtt <= 75*ms:
		return Timing{1000 * ms, 1000 * ms, 500 * ms, 50 * ms}
	case rtt <= 175*ms:
		return Timing{2000 * ms, 2000 * ms, 1000 * ms, 100 * ms}
	case rtt <= 375*ms:
		return Timing{4000 * ms, 4000 * ms, 2000 * ms, 250 * ms}
	case rtt <= farthestRTT:
		return Timing{5000 * ms, 5000 * ms, 2500 * ms, 250 * ms}
	case rtt <= 775*ms:
		return Timing{8000 * ms, 8000 * ms, 4000 * ms, 250 * ms}
	}
	h := (10*rtt + time.Second).Truncate(time.Second)
	return Timing{h, h, h / 2, 250 * ms}
}

func aloneTiming() Timing {
	return Timing{150 * time.Millisecond, 150 * time.Millisecond, 100 * time.Millisecond, 50 * time.Millisecond}
}

const (
	// ceilingRTT limits the timeouts to 10 s. Elections still work with round trips of several seconds.
	ceilingRTT = 900 * time.Millisecond

	// easeAfter is how long a faster timing must have been enough before it is used. Each change costs a transfer of the leadership.
	easeAfter = 10 * time.Minute
	// easeSlowAfter is the same for a timing that a slow link has caused. It is short, because such a timing delays a new leader.
	easeSlowAfter = 30 * time.Second
)

// pacer follows the measured round trip: to a slower timing at once, to a faster one after a while.
type pacer struct {
	timing Timing
	faster time.Time // since when a faster timing would be enough; zero: it is not
	isSlow bool      // a slow link has caused the timing
}

// next returns the timing for a round trip. overSlowLink says that the member needs a slow link for its quorum at the moment.
func (p *pacer) next(rtt time.Duration, overSlowLink bool, now time.Time) Timing {
	isSlow := overSlowLink || rtt > farthestRTT
	want := TimingFor(min(rtt, ceilingRTT))
	patience := easeAfter
	if p.isSlow {
		patience = easeSlowAfter
	}
	switch {
	case p.timing == Timing{}, rtt > 0 && want.Heartbeat > p.timing.Heartbeat:
		p.timing, p.faster, p.isSlow = want, time.Time{}, isSlow
	case rtt <= 0, TimingFor(rtt*5/4).Heartbeat >= p.timing.Heartbeat:
		p.faster = time.Time{}
	case p.faster.IsZero():
		p.faster = now
	case now.Sub(p.faster) >= patience:
		p.timing, p.faster, p.isSlow = want, time.Time{}, isSlow
	}
	return p.timing
}

// distances are the round trips between members without passing queues. A queue must not change the timing, because that costs a transfer
// of the leadership.
type distances struct {
	trips  roundTrips
	longer map[[2]table.MemberID]time.Time // since when the reports are longer
}

// update takes the latest reports. It follows a shorter round trip at once, and a longer one when that has lasted for easeAfter.
func (d *distances) update(reported roundTrips, now time.Time) roundTrips {
	if d.trips == nil {
		d.trips, d.longer = roundTrips{}, map[[2]table.MemberID]time.Time{}
	}
	maps.DeleteFunc(d.trips, func(pair [2]table.MemberID, _ time.Duration) bool { return reported[pair] == 0 })
	for pair, rtt := range reported {
		known, since := d.trips[pair], d.longer[pair]
		switch {
		case known == 0, rtt <= known+known/10, !since.IsZero() && now.Sub(since) >= easeAfter:
			d.trips[pair] = rtt
			delete(d.longer, pair)
		case since.IsZero():
			d.longer[pair] = now
		}
	}
	return d.trips
}

// retimeDelay is the longest delay, random at each member, before a member changes its lease. So they do not restart Raft all at once.
const retimeDelay = 10 * time.Second

// leaseChange is the progress of a change of the lease.
type leaseChange struct {
	due      time.Time // the earliest time for it; zero: there is no change
	handOver time.Time // the earliest time for the next attempt of a leader to hand over
}

// retime updates the timing of a running Raft, and reports whether Raft must restart for it. The lease can only be set at a start. For a
// follower a restart costs nothing. The leader restarts last, and hands over first, unless it is the only voter.
func (r *Replica) retime(ctx context.Context, node *raft.Raft, running Timing, c *leaseChange) bool {
	_, leader := node.LeaderWithID()
	r.outage.observe(leader != "", node.CommitIndex(), running, time.Now())
	want := r.timing()
	r.now.Store(&want)
	leads, only := node.State() == raft.Leader, r.onlyVoter()
	if want.Lease == running.Lease && want.Commit == running.Commit {
		*c = leaseChange{}
		rc := node.ReloadableConfig()
		if rc.HeartbeatTimeout == want.Heartbeat && rc.ElectionTimeout == want.Election || only && !leads {
			return false
		}
		rc.HeartbeatTimeout, rc.ElectionTimeout = want.Heartbeat, want.Election
		if err := node.ReloadConfig(rc); err != nil {
			r.log.Warn("Raft timeouts not changed", "error", err)
		}
		return false
	}
	switch {
	case only, r.outage.long: // restarts at once
	case c.due.IsZero():
		c.due = time.Now().Add(rand.N(retimeDelay))
		if leads { // restart after the others, so that its successor need not hand over again
			c.due = c.due.Add(retimeDelay)
		}
		return false
	case time.Now().Before(c.due), leads && time.Now().Before(c.handOver):
		return false
	case leads && want.Lease < running.Lease && !r.hasFastSuccessor(running.Heartbeat):
		// A transfer over a slow link refuses entries for seconds and can fail. That costs more than timeouts that are too long.
		return false
	case leads:
		c.handOver = time.Now().Add(retimeDelay)
		go func() { _, _ = r.TransferLeadership(ctx, "") }() // after an error, retime tries again
		return false
	}
	r.retimedMS.Store(time.Now().UnixMilli())
	r.log.Info("restarting Raft with new timeouts", "heartbeat", want.Heartbeat, "lease", want.Lease)
	return true
}

func (r *Replica) timing() Timing {
	t := aloneTiming()
	st := r.opts.FSM.View().State()
	if r.opts.MayGrow || !r.onlyVoter() || len(st.Voters.Servers) > 1 {
		rtt, overSlowLink := r.electionRTT(st)
		t = r.pacer.next(rtt, overSlowLink, time.Now())
	}
	return Timing{
		Heartbeat: cmp.Or(r.opts.Heartbeat, t.Heartbeat),
		Election:  cmp.Or(r.opts.Election, t.Election),
		Lease:     cmp.Or(r.opts.LeaderLease, t.Lease),
		Commit:    cmp.Or(r.opts.CommitTimeout, t.Commit),
	}
}

// startTiming returns the timing for a start of Raft. The only voter need not wait for the heartbeats of others.
func (r *Replica) startTiming() Timing {
	want := r.timing()
	r.now.Store(&want)
	t := want
	if r.onlyVoter() {
		t.Heartbeat, t.Election = t.Lease, t.Lease
	}
	return t
}

// hurry starts an election at once if there is no leader to wait for. Raft checks for a leader whenever its heartbeat timeout is lowered.
func (r *Replica) hurry(node *raft.Raft) {
	if !r.onlyVoter() && !r.outage.long {
		return
	}
	usual := node.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout, longer.ElectionTimeout = usual.HeartbeatTimeout+1, usual.ElectionTimeout+1
	if err := errors.Join(node.ReloadConfig(longer), node.ReloadConfig(usual)); err != nil {
		r.log.Warn("Raft timeouts not changed", "error", err)
	}
}

func (r *Replica) onlyVoter() bool { return r.opts.FSM.View().State().Voters.OnlyVoter(r.opts.ID) }
