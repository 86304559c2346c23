package repair

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// When a member fails, all others compute from the log how its devices are divided among them, and each searches for its share. Without a
// quorum the log declares nobody down. So a standby offers itself as soon as no member hears the member of its device.

const (
	failoverTick = 100 * time.Millisecond
	reportFor    = 60 * timing.Minute
	// returnWithin is the time in which a member that has a new epoch takes back the devices that still answer it.
	returnWithin = 1500 * timing.Millisecond
)

// FailoverReport counts this member's share of the peers of a failed member, or of all members before a restore. A peer that is in none of
// the other counts is still awaited.
type FailoverReport struct {
	Dead  table.MemberID // the failed member; 0: all members before a restore
	Epoch uint16         // of that member
	At    int64          // ms since 1970: when this member saw the failure, or the restored epoch began

	Peers     int // the share of this member
	Pushed    int // peers that got a redirect or an offer
	Arrived   int // peers that came here
	Elsewhere int // peers that another member has
	GivenUp   int // peers that did not come
}

// Waiting returns how many peers are still awaited.
func (r *FailoverReport) Waiting() int { return r.Peers - r.Arrived - r.Elsewhere - r.GivenUp }

// failure is what has stranded devices: the end of an epoch of a member, a restore, or the restart of this member.
type failure struct {
	member    table.MemberID // 0: none has failed
	epoch     uint16
	via       func() []netip.AddrPort
	isRestart bool
	known     map[vl1.Address]*KnownPeer // after a restart, those that the log does not have

	isLogged, isOver atomic.Bool                // see [recovery.Whereabouts]
	successors       atomic.Pointer[successors] // after a restore; otherwise nil

	// pinned has the devices that got their pins while a task from the log may still wait for them. A second search would find no room for
	// further pins, and reset the device twice. Only the [Loop] uses it.
	pinned map[vl1.Address]bool

	mu     sync.Mutex // guards report
	report FailoverReport
}

func (f *failure) notePinned(device vl1.Address) {
	if f.pinned == nil {
		f.pinned = map[vl1.Address]bool{}
	}
	f.pinned[device] = true
}

// takePinned reports whether a device is in pinned, and removes it.
func (f *failure) takePinned(device vl1.Address) bool {
	isPinned := f.pinned[device]
	delete(f.pinned, device)
	return isPinned
}

// count changes the report, and returns it.
func (f *failure) count(change func(*FailoverReport)) FailoverReport {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.report)
	return f.report
}

func (f *failure) counts() FailoverReport { return f.count(func(*FailoverReport) {}) }

// lane returns the lane in which its devices wait for their calls.
func (f *failure) lane() recovery.Lane {
	if f.isRestart {
		return recovery.Greetings
	}
	return recovery.Calls
}

// Failover finds the members that have failed, and this member's share of their devices. One goroutine calls Run.
type Failover struct {
	w   *Worker
	via func() []netip.AddrPort

	incarnations map[table.MemberID]incarnation // as of the last tick
	clusterEpoch fsm.Epoch                      // the same
	lost         map[table.MemberID]*failure    // that the log does not have yet
	ended        map[*failure]int64             // epochs that are over, with the ms from which their devices count as stranded
	restore      *failure

	mu       sync.Mutex // guards failures against [Failover.Reports]
	failures []*failure // of the last hour, the oldest first
}

type incarnation struct {
	epoch  uint16
	up     bool
	closed uint32 // the endpoints that it has judged closed, one bit each
}

// NewFailover returns a failover that owns the worker. via returns the endpoints of other roots that answer, the best first.
func NewFailover(w *Worker, via func() []netip.AddrPort) *Failover {
	return &Failover{w: w, via: via, lost: map[table.MemberID]*failure{}, ended: map[*failure]int64{}}
}

// Reports returns the failovers of the last hour, the latest first. Any goroutine may call it.
func (c *Failover) Reports() (all []FailoverReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range slices.Backward(c.failures) {
		all = append(all, f.counts())
	}
	return all
}

func (c *Failover) setFailures(all []*failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = all
}

// Run watches the log and the other members until ctx ends.
func (c *Failover) Run(ctx context.Context) {
	var state *fsm.State
	for c.pause(ctx, state) {
		c.w.Begin()
		state = c.w.View.State()
		isFenced := c.w.Fenced.Load() // the other members take its share
		c.setFailures(slices.DeleteFunc(slices.Clone(c.failures), func(f *failure) bool {
			return isFenced || c.w.Now-f.counts().At > reportFor
		}))
		c.watchLog(state)
		if isFenced || !c.w.TakesOver() {
			c.restore = nil
			clear(c.ended)
		} else {
			c.watchLink(state)
			c.collect(ctx, state)
			c.inherit(ctx, state)
		}
		c.w.End()
	}
}

// pause waits for the next tick. While all members are heard, only the log can begin a failover.
func (c *Failover) pause(ctx context.Context, seen *fsm.State) bool {
	if len(c.ended)+len(c.lost)+len(c.w.Around.Silent) == 0 {
		return c.w.View.Poll(ctx, seen, failoverTick)
	}
	return wait.Tick(ctx, failoverTick)
}

// watchLog finds members whose epoch has ended since the last tick: they were declared down or removed, or have begun another one.
func (c *Failover) watchLog(state *fsm.State) {
	if state.Cluster.Epoch != c.clusterEpoch {
		c.clusterEpoch, c.incarnations = state.Cluster.Epoch, nil // a restore has its own failover
	}
	present := make(map[table.MemberID]incarnation, len(state.Members))
	for i := range state.Members {
		present[state.Members[i].ID] = incarnationOf(state, &state.Members[i])
	}
	for id, was := range c.incarnations {
		is := present[id]
		if !was.up || id == c.w.Member {
			continue
		}
		// An endpoint that closes again while it still counts as closed gets no new verdict, but the member ends its epoch.
		m, isMember := state.Member(id)
		hasEnded := !isMember || m.Status == fsm.StatusDown || is.epoch != was.epoch
		if is.closed&^was.closed != 0 || (is.closed != 0 && hasEnded) {
			c.w.AddFailure(recovery.EndpointClosed, id) // the log has such devices here, so no failover would move them
		}
		if !hasEnded {
			continue
		}
		hasFailed := !is.up || state.Unreached(m) != 0
		f := c.failureOf(id, was.epoch, hasFailed)
		c.ended[f] = c.w.Now
		if !hasFailed {
			c.ended[f] += returnWithin
		}
		delete(c.lost, id)
	}
	c.incarnations = present
}

func incarnationOf(state *fsm.State, m *fsm.Member) incarnation {
	now := incarnation{epoch: m.Epoch, up: m.Status == fsm.StatusUp}
	for i, endpoint := range m.Endpoints {
		// Unreached would also count missed probes, as of a member that was killed. That has drawn no clients since.
		if state.EndpointNote(m.ID, endpoint).Verdict.Closed() {
			now.closed |= 1 << i
		}
	}
	return now
}

// failureOf returns the failure of an epoch. The link and the log both report it, and it gets one number.
func (c *Failover) failureOf(id table.MemberID, epoch uint16, hasFailed bool) *failure {
	if f := c.lost[id]; f != nil {
		return f
	}
	if hasFailed {
		c.w.AddFailure(recovery.FormerMemberFailed, id)
	}
	return &failure{member: id, epoch: epoch, via: c.via}
}

// watchLink offers this member to the devices of members that have been silent for long, as far as it is their standby.
func (c *Failover) watchLink(state *fsm.State) {
	for id, f := range c.lost {
		if c.w.Around.Hears(id) {
			f.isOver.Store(true)
			delete(c.lost, id)
		}
	}
	for _, id := range c.w.Around.Lost {
		if c.lost[id] != nil || !c.incarnations[id].up {
			continue
		}
		f := c.failureOf(id, c.incarnations[id].epoch, true)
		c.lost[id] = f
		var found []lost
		for device := range c.w.standbys.EachPeer {
			var rec table.Record
			if state.PeerKeyless(device, &rec) {
				found = c.appendIfOurs(found, state, &rec, f)
			}
		}
		c.w.queueLost(state, found)
	}
}

// collect takes this member's share of the devices of all members that have failed lately. That includes devices that were still on their
// way to the member that has failed last.
func (c *Failover) collect(ctx context.Context, state *fsm.State) {
	var due []*failure
	for f, ms := range c.ended {
		if ms <= c.w.Now {
			due = append(due, f)
			delete(c.ended, f)
			f.count(func(r *FailoverReport) { r.Dead, r.Epoch, r.At = f.member, f.epoch, c.w.Now })
			f.isLogged.Store(true)
		}
	}
	if due == nil {
		return
	}
	all := slices.Concat(c.failures, due)
	recent := slices.DeleteFunc(slices.Clone(all), func(f *failure) bool { return f.member == 0 || c.w.Now-f.counts().At > recovery.SearchFor })

	// The record of an active device is updated at least once per keep-alive. One with an older record is offline.
	oldest := state.Seconds() - min(state.Seconds(), uint32(2*state.Settings.KeepAlive/time.Second))
	var found []lost
	placement.ScanPeers(ctx, state, func(rec *table.Record) {
		for _, f := range recent {
			if rec.LastSeen >= oldest {
				found = c.appendIfOurs(found, state, rec, f)
			}
		}
	})
	c.w.queueLost(state, found)

	wasQuickRestart := func(f *failure) bool {
		return slices.Contains(due, f) && f.counts().Peers == 0 && c.incarnations[f.member].up
	}
	c.setFailures(slices.DeleteFunc(all, wasQuickRestart))
}

// lost is a stranded device that has not been queued yet. There may be millions.
type lost struct {
	device   vl1.Address
	of       *failure
	seen     uint32 // as in [table.Record]
	families [2]bool
	plan     recovery.Plan

	answersStandby bool
	isLate         bool // the log names another successor, which may be a standby, too
}

// appendIfOurs appends a device if a failure has stranded it, and this member should search for it.
func (c *Failover) appendIfOurs(found []lost, state *fsm.State, rec *table.Record, f *failure) []lost {
	v4 := rec.V4.IsValid() && rec.V4Member == f.member && rec.V4Epoch == f.epoch
	v6 := rec.V6.IsValid() && rec.V6Member == f.member && rec.V6Epoch == f.epoch
	if !v4 && !v6 {
		return found
	}
	o := lost{device: rec.Address, of: f, seen: rec.LastSeen, families: [2]bool{v4, v6}, answersStandby: c.w.standbys.Reaches(rec.Address)}
	if other, isAttached := state.Attached(rec, v4); isAttached && v4 != v6 { // the member that has its other family
		if other != c.w.Member {
			return found
		}
		return append(found, o)
	}
	o.isLate = c.w.Rules.Of(state).Successor(rec, v4, v6, f.member) != c.w.Member
	if !o.answersStandby && (o.isLate || !f.isLogged.Load()) {
		return found
	}
	return append(found, o)
}

// queueLost queues stranded devices: first those that answer their standby, then those that were active last.
func (w *Worker) queueLost(state *fsm.State, all []lost) {
	slices.SortFunc(all, func(a, b lost) int {
		return cmp.Or(session.Index(b.answersStandby)-session.Index(a.answersStandby), cmp.Compare(b.seen, a.seen), cmp.Compare(b.device, a.device))
	})
	for _, o := range all {
		t := task{Kind: recovery.Stranded, Plan: o.plan, IsLate: o.isLate, device: o.device, of: o.of, families: o.families}
		t.isCounted = o.of.isLogged.Load() && !o.isLate
		if t.isCounted {
			o.of.count(func(r *FailoverReport) { r.Peers++ })
		}

		lane := o.of.lane()
		if o.answersStandby && failoverLimit(state) == 0 { // an offer costs no more than a reset
			lane = recovery.Unserved
		}
		w.add(lane, t)
	}
}

// failoverLimit returns rescue_rate, or 0 if no operator has set it.
func failoverLimit(state *fsm.State) int {
	return placement.RateIfSet(state, "rescue_rate", state.Settings.RescueRate)
}
