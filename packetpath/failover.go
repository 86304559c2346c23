package packetpath

import (
	"cmp"
	"context"
	"iter"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Failover brings the peers of a failed member to the other members. Without it, clients since 1.10.3 need 7 to 15 minutes to try another
// endpoint of the root. But they accept packets of this root through another root, and follow a redirect in them at once.
//
// When the log declares a member down, all members compute from the view how its peers are divided among them. Each member redirects its
// share to itself. It sends the redirect to another root of the planet, which relays it like any packet. When the peer arrives, the member
// redirects it to itself again, so that the client drops the path to the failed member. Each peer also gets a direct packet, which arrives
// if it has an open NAT or none. Peers that sent something to this member a moment ago need no other root at all.
//
// A peer that does not arrive gets further redirects for some minutes, because it may have lost its path to the other root, too. If another
// member fails, its share of these peers is divided again.
//
// A client accepts only eight redirects in a row. So a knock (reset.go) or an invitation (reopen.go) stands in for those that it
// would refuse. These have no limit, and are also repeated between the redirects.
//
// A peer that has arrived is reset, which takes it off the dead path even if it refuses all redirects.
//
// After a false alarm, peers stay at the member that took them until steering moves them.
const (
	failoverTick   = 100 * time.Millisecond
	recordsPerScan = 20_000    // records between two checks of the context
	failoverGiveUp = 600_000   // ms after the first push
	reportFor      = 3_600_000 // ms for which a failure is reported
	pinAgain       = 300       // ms between two self-redirects; two must follow the redirect through another root, which may be 350 ms late
	settleFor      = 5_000     // ms until the log shows a peer that has arrived
	heardHere      = 20_000    // ms for which the NAT of a peer stays open after a packet from it
	gateReopens    = 36_000    // ms after the last push; the client waits 30 s
	returnWithin   = 1_500     // ms in which a member that has a new epoch takes back the peers that still answer it
	callAgain      = 1_000     // ms between two knocks or invitations, at first; then a quarter of the time since the first push
)

// pushTimes are the times of the pushes to one peer, in ms after the first. A client accepts eight pushes in a row. The first three pushes
// and the self-redirects stay below that limit. Each later push starts a new row.
var pushTimes = [...]int64{0, 1_500, 4_000, 40_000, 120_000, 300_000}

// blindPushTimes are used for a peer whose planet does not list this member yet. It gets the new planet from the other root: within
// seconds if that is a rootd, otherwise within some minutes.
var blindPushTimes = [len(pushTimes)]int64{0, 4_000, 10_000, 60_000, 180_000, 330_000}

// Failover brings peers to one member. One goroutine calls Run; any goroutine may call Reports.
type Failover struct {
	w   *worker
	via func() []netip.AddrPort

	incarnations map[table.MemberID]incarnation // as of the last tick
	clusterEpoch fsm.Epoch                      // the same
	failures     []*FailoverReport              // failures of the last hour, the oldest first
	successors   successors                     // among which the peers of the last restore were divided
	waiting      []lost                         // peers without a push so far, the next one last
	pushing      [len(pushTimes)]fifo           // indexed by the number of pushes so far, minus one
	pinning      fifo
	blocked      fifo // wait until the client accepts pushes again
	late         fifo // wait because another member may take them first
	settling     fifo
	confirming   fifo                      // have arrived, and should send their pulse here
	ended        []ended                   // epochs whose peers are not collected yet
	offers       map[table.MemberID]*offer // see failover_offers.go
	steps        []fsm.Handoff
	budget       float64 // pushes that may be sent now
	shown        atomic.Pointer[[]FailoverReport]
}

// FailoverReport counts this member's share of the peers of a failed member, or of all members before a restore. A peer that is in none of
// the other counts is still awaited.
type FailoverReport struct {
	Dead      table.MemberID // the failed member; 0: all members before a restore
	Epoch     uint16         // of that member
	At        int64          // ms since 1970: when this member saw the failure, or the restored epoch began
	Peers     int            // the share of this member
	Pushed    int            // peers that got a redirect
	Arrived   int            // peers that came here
	Elsewhere int            // peers that another member has
	GivenUp   int            // peers that did not come
}

func (r *FailoverReport) sameFailure(other *FailoverReport) bool {
	return other != nil && r.Dead == other.Dead && r.Epoch == other.Epoch
}

// Waiting returns how many peers are still awaited.
func (r *FailoverReport) Waiting() int { return r.Peers - r.Arrived - r.Elsewhere - r.GivenUp }

type incarnation struct {
	epoch uint16
	up    bool
}

// ended is an epoch of another member that is over.
type ended struct {
	member table.MemberID
	epoch  uint16
	due    int64 // ms
}

// lost is a peer of a failed member. There may be millions.
type lost struct {
	peer   vl1.Address
	of     *FailoverReport
	seen   uint32 // as in [table.Record]
	v4, v6 bool   // families that it had at that member
	late   bool   // another member should take it, but this one was its standby, too
}

// strandedPeer is a lost peer that got a push, or is about to.
type strandedPeer struct {
	lost
	since  int64 // ms, of the first push
	due    int64 // ms, of the next step
	last   int64 // ms, of the last push; 0: none yet
	called int64 // ms, of the last knock or invitation
	row    int8  // pushes in a row
	pinned int8
	stuck  bool // no other root answered when the push was due
	blind  bool // its planet lists none of the members that may take it
}

// fifo holds stranded peers in the order in which they are due.
type fifo struct{ all []strandedPeer }

func (q *fifo) push(o strandedPeer) { q.all = append(q.all, o) }

// popDue removes and yields the peers that are due. The body of the loop may push to q.
func (q *fifo) popDue(now int64) iter.Seq[strandedPeer] {
	return func(yield func(strandedPeer) bool) {
		for len(q.all) > 0 && q.all[0].due <= now {
			o := q.all[0]
			if q.all = q.all[1:]; len(q.all) == 0 {
				q.all = nil // free the memory
			}
			if !yield(o) {
				return
			}
		}
	}
}

// NewFailover returns the failover of this member. via returns the endpoints of other roots of the planet that answer, the best first. It
// is called often.
func (r *Root) NewFailover(via func() []netip.AddrPort) *Failover {
	return &Failover{w: r.newWorker(0), via: via, offers: map[table.MemberID]*offer{}}
}

// Reports returns the failovers of the last hour, the latest first.
func (c *Failover) Reports() []FailoverReport {
	if all := c.shown.Load(); all != nil {
		return *all
	}
	return nil
}

// Run brings peers here until ctx ends.
func (c *Failover) Run(ctx context.Context) {
	var state *fsm.State
	for c.pause(ctx, state) {
		c.w.begin()
		state = c.w.root.view.State()
		c.watch(ctx, state)
		c.inherit(ctx, c.w.root.view.State())
		if c.w.root.fenced.Load() {
			c.abandon()
		}
		c.offerToLost()
		c.work()
		c.w.end()
		c.show()
		if len(c.steps) > 0 && c.w.root.handoffs != nil {
			c.w.root.handoffs.OfferHandoffs(c.steps)
		}
		c.steps = c.steps[:0]
	}
}

// pause waits for the next tick. While no peer is stranded and all members are heard, only the log can begin a failover.
func (c *Failover) pause(ctx context.Context, seen *fsm.State) bool {
	if c.idle() && len(c.w.around.silent) == 0 {
		return c.w.root.view.Poll(ctx, seen, failoverTick)
	}
	return wait.Tick(ctx, failoverTick)
}

func (c *Failover) idle() bool {
	isFilled := func(q fifo) bool { return len(q.all) > 0 }
	queues := [...]fifo{c.pinning, c.blocked, c.late, c.settling, c.confirming}
	return len(c.waiting)+len(c.ended)+len(c.offers) == 0 &&
		!slices.ContainsFunc(queues[:], isFilled) && !slices.ContainsFunc(c.pushing[:], isFilled)
}

// abandon drops all stranded peers. The cluster declared this member down, so others take them.
func (c *Failover) abandon() {
	c.waiting, c.pinning, c.blocked, c.late, c.settling, c.pushing = nil, fifo{}, fifo{}, fifo{}, fifo{}, [len(pushTimes)]fifo{}
	c.failures, c.successors, c.ended = nil, nil, nil
	c.confirming = fifo{}
	clear(c.offers)
}

// watch finds members whose epoch has ended since the last tick: they were declared down or removed, or have begun another one.
func (c *Failover) watch(ctx context.Context, state *fsm.State) {
	if state.Cluster.Epoch != c.clusterEpoch {
		c.clusterEpoch, c.incarnations = state.Cluster.Epoch, nil // a restore has its own failover
	}
	for id, was := range c.incarnations {
		m, isMember := state.Member(id)
		switch {
		case !was.up || id == c.w.root.member || state.Settings.RescueRate == 0:
		case !isMember || m.Status == fsm.StatusDown || m.Epoch != was.epoch && state.Unreached(m) != 0:
			c.ended = append(c.ended, ended{id, was.epoch, c.w.now})
		case m.Epoch != was.epoch:
			c.ended = append(c.ended, ended{id, was.epoch, c.w.now + returnWithin})
		}
	}
	c.incarnations = make(map[table.MemberID]incarnation, len(state.Members))
	for i := range state.Members {
		m := &state.Members[i]
		c.incarnations[m.ID] = incarnation{m.Epoch, m.Status == fsm.StatusUp}
	}
	c.failures = slices.DeleteFunc(c.failures, func(r *FailoverReport) bool { return c.w.now-r.At > reportFor })
	known := len(c.failures)
	c.ended = slices.DeleteFunc(c.ended, func(e ended) bool {
		if e.due <= c.w.now {
			c.failures = append(c.failures, &FailoverReport{Dead: e.member, Epoch: e.epoch, At: c.w.now})
		}
		return e.due <= c.w.now
	})
	if len(c.failures) == known {
		return
	}
	for _, failure := range c.failures[known:] {
		c.pinOffered(failure)
		for shard := range sessionShards {
			c.w.root.sessions.each(shard, func(s *session) { c.resetIfAlsoAt(s, failure.Dead) })
		}
	}
	c.collect(ctx, state)
	for i := len(c.failures) - 1; i >= known; i-- {
		if r := c.failures[i]; r.Peers == 0 && c.incarnations[r.Dead].up {
			c.failures = slices.Delete(c.failures, i, i+1) // a quick restart
		}
	}
}

// collect takes this member's share of the peers of all members that failed recently. That includes peers that were still failing over to
// the member that failed last.
func (c *Failover) collect(ctx context.Context, state *fsm.State) {
	// The record of an active peer is updated at least once per keep-alive. A peer with an older record is offline.
	oldest := state.Seconds() - min(state.Seconds(), uint32(2*state.Settings.KeepAlive/time.Second))
	root, awaited, arrived := c.w.root, c.awaited(), c.arrivedAfter()
	found := 0
	scanPeers(ctx, state, func(r *table.Record) {
		o := c.lostPeer(r)
		if o.of == nil || r.LastSeen < oldest || awaited[r.Address] || o.of.sameFailure(arrived[r.Address]) {
			return
		}
		at, _ := attachedAnywhere(state, r) // the member that has its other address family
		o.late = at == 0 && root.successorFor(state, r, o.v4, o.v6, o.of.Dead) != root.member
		if at == root.member || at == 0 && (!o.late || root.standbyPath(r.Address) != nil) {
			if o.late { // its successor reports it
				o.of = &FailoverReport{Dead: o.of.Dead, Epoch: o.of.Epoch, At: o.of.At}
			}
			o.of.Peers++
			c.waiting = append(c.waiting, o)
			found++
		}
	})
	c.w.begin() // the scan took some time
	c.sortWaiting()
	c.w.add(RescuesBegun, found)
}

// scanPeers calls f for all peers in the log, or until ctx ends.
func scanPeers(ctx context.Context, state *fsm.State, f func(*table.Record)) {
	for cursor, done := uint64(0), false; !done && ctx.Err() == nil; {
		cursor, done = state.Table().Scan(cursor, recordsPerScan, f)
	}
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

// arrivedAfter returns the failure of each peer that has arrived, and waits for the last steps of its failover. Those may take half a minute.
// Meanwhile the peer can go to another member, and lose that one, too.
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
		if d.Dead == restored || c.w.now-d.At > failoverGiveUp {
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

// attachedAnywhere returns the member that has a peer in either family, 0: none.
func attachedAnywhere(state *fsm.State, r *table.Record) (table.MemberID, bool) {
	for _, v6 := range [2]bool{false, true} {
		if at, ok := state.Attached(r, v6); ok {
			return at, true
		}
	}
	return 0, false
}

// successorFor returns the member that takes a stranded peer. All members compute the same result: the best member by the steering rules,
// or by a hash if the position of the peer is unknown. It returns 0 if the planet of the peer lists none of the members that are up. It
// never returns the member without.
func (r *Root) successorFor(state *fsm.State, rec *table.Record, v4, v6 bool, without table.MemberID) (best table.MemberID) {
	var p steer.Peer
	steerRecord(&p, state, rec, !v4)
	e := r.rulesOf(state).table.Explain(&p)
	least, most := int64(-1), uint64(0)
	for i := range e.Members {
		t := &e.Members[i]
		m, ok := state.Member(table.MemberID(t.Member))
		if !ok || m.ID == without || m.Status != fsm.StatusUp || m.Draining() {
			continue
		}
		if !(v4 && takes(state, m, rec, false) || v6 && takes(state, m, rec, true)) {
			continue
		}
		h := mix(uint64(rec.Address) ^ uint64(m.ID)<<48)
		known := t.Out == steer.OutNot && (t.Measured >= 0 || t.Distance >= 0)
		switch {
		case known && (least < 0 || t.Cost < least):
			best, least = m.ID, t.Cost
		case least < 0 && !known && (best == 0 || h > most):
			best, most = m.ID, h
		}
	}
	return best
}

// takes reports whether the planet of the peer has an endpoint of the member in a family, and clients reach the member there.
func takes(state *fsm.State, m *fsm.Member, rec *table.Record, v6 bool) bool {
	_, ok := state.PublishedEndpoint(m, v6)
	return ok && (rec.Planet == 0 || rec.Planet >= m.PlanetOf(v6)) && !state.ClosedIn(m, v6)
}

// show publishes the reports.
func (c *Failover) show() {
	all := make([]FailoverReport, 0, len(c.failures))
	for _, d := range slices.Backward(c.failures) {
		all = append(all, *d)
	}
	if !slices.Equal(all, c.Reports()) {
		c.shown.Store(&all)
	}
}

// work runs the steps that are due: self-redirects first, then further pushes, then first pushes.
func (c *Failover) work() {
	rate := float64(c.w.root.view.State().Settings.RescueRate)
	perTick := rate * failoverTick.Seconds()
	c.budget = min(c.budget+perTick, max(1, 2*perTick))
	via := c.via()
	for _, q := range [...]*fifo{&c.pinning, &c.blocked} {
		for o := range q.popDue(c.w.now) {
			c.pin(o)
		}
	}
	for o := range c.late.popDue(c.w.now) {
		if at, ok := c.settledAt(&o); ok {
			c.found(&o, at)
		} else {
			c.push(o, 0, via)
		}
	}
	for o := range c.settling.popDue(c.w.now) {
		c.settle(c.w.root.view.State(), o)
	}
	for o := range c.confirming.popDue(c.w.now) {
		if s := c.w.root.sessions.get(o.peer); s != nil && s.sincePulse(c.w.now) > pulseOverdue {
			c.retestIfHere(s)
		}
	}
	for try := len(c.pushing) - 1; try >= 0; try-- {
		for o := range c.pushing[try].popDue(c.w.now) {
			c.again(o, try, via)
		}
	}
	for c.budget >= 1 && len(c.waiting) > 0 {
		o := strandedPeer{lost: c.waiting[len(c.waiting)-1], since: c.w.now}
		if c.waiting = c.waiting[:len(c.waiting)-1]; len(c.waiting) == 0 {
			c.waiting = nil // free the memory
		}
		if at, ok := c.settledAt(&o); ok {
			c.found(&o, at)
			if at == c.w.root.member {
				c.pinOtherFamily(o)
			}
			continue
		}
		if o.of.Dead != restored && (o.late || len(via) == 0 && c.w.root.keepWarm != 0 && c.near(&o, 0) == nil) {
			o.due = c.w.now + pushTimes[1]
			c.late.push(o)
			continue
		}
		c.push(o, 0, via)
	}
}

// again checks a stranded peer after a push.
func (c *Failover) again(o strandedPeer, try int, via []netip.AddrPort) {
	at, settled := c.settledAt(&o)
	switch {
	case c.arrived(&o):
		c.w.inc(Rescued)
		o.of.Arrived++
		c.resetArrived(o)
		c.pin(o)
	case settled && c.w.now-o.last < pushTimes[1]:
		// The redirect may still be on its way. It takes the peer from its new member, and gives it back the dead path until the pins.
		c.expect(&o)
		c.wait(o, try)
	case settled:
		c.found(&o, at)
	case c.w.now-o.since >= failoverGiveUp:
		c.w.inc(RescuesGivenUp)
		o.of.GivenUp++
	case o.stuck && len(via) > 0:
		c.push(o, try, via)
	case try+1 < len(pushTimes) && c.w.now-o.since >= o.tries()[try+1]:
		c.push(o, try+1, via)
	default:
		c.expect(&o)
		c.callIfDue(&o)
		c.wait(o, try)
	}
}

// callIfDue repeats the knock or the invitation. First pushes have priority.
func (c *Failover) callIfDue(o *strandedPeer) {
	pause := max(callAgain, (c.w.now-o.since)/4)
	if c.w.now-o.called < pause || c.budget < 1 || len(c.waiting) > 0 {
		return
	}
	var rec table.Record
	if !c.w.root.view.Peer(o.peer, &rec) {
		return
	}
	if key, err := c.w.root.self.Agree(&rec.Key); err == nil {
		c.budget--
		c.call(o, c.near(o, 0), &key)
	}
}

// call makes a peer contact this member without a redirect: by a knock on the path near, or by an invitation if near is nil.
func (c *Failover) call(o *strandedPeer, near *path, key *vl1.Key) {
	w := c.w
	again := o.called != 0
	o.called = w.now
	s := w.root.sessions.get(o.peer)
	if near != nil && s != nil {
		w.request(request{kind: kindKnock, s: s, at: near})
		if !again {
			return
		}
	}
	if self, ok := w.root.view.State().Member(w.root.member); !ok || !w.around.hasOtherRoot() || self.Draining() {
		return
	}
	if s != nil {
		s.standby.Store(nil) // a standby does not answer the ECHO
	}
	for i, had := range [2]bool{o.v4, o.v6} {
		v6 := i == 1
		if had && s != nil && s.heardSince(v6, w.now-heardHere) == nil {
			s.forget(v6) // on a confirmed path its ECHO would get an answer, and it would learn the path without its latency
		}
		if had {
			w.invite(o.peer, key, v6, 0)
		}
	}
}

// resetArrived makes a peer drop its dead paths. A member that can still send may revive one, so the reset is repeated unless the peer's
// next pulse comes here.
func (c *Failover) resetArrived(o strandedPeer) {
	s := c.w.root.sessions.get(o.peer)
	if s == nil {
		return
	}
	if o.of.Dead != restored {
		s.marks.set(markAlsoAt(o.of.Dead), true) // the client may refuse the pins
	}
	c.knockIfHere(s)
	if s.settled() {
		o.due = c.w.now + pulseOverdue
		c.confirming.push(o)
	}
}

func (c *Failover) knockIfHere(s *session) {
	_, elsewhere := c.w.elsewhere(s.id.Address, s)
	if at := s.workingPath(c.w.now); at != nil && !elsewhere {
		c.w.request(request{kind: kindKnock, s: s, at: at})
	}
}

// retestIfHere resets a peer once it has answered an ECHO. This member may have stopped receiving, and a knock would keep the peer here.
func (c *Failover) retestIfHere(s *session) {
	if _, elsewhere := c.w.elsewhere(s.id.Address, s); !elsewhere {
		c.w.request(request{kind: kindRetest, s: s})
	}
}

// expect makes the handoff manager repeat the ECHO to a peer that has sent something, but has not confirmed its path.
func (c *Failover) expect(o *strandedPeer) {
	if s := c.w.root.sessions.get(o.peer); s != nil && s.spoke.Load() >= o.since {
		for i := range s.awaited {
			s.awaited[i].Store(s.spoke.Load() + proveFor)
		}
	}
}

func (o *strandedPeer) tries() *[len(pushTimes)]int64 {
	if o.blind {
		return &blindPushTimes
	}
	return &pushTimes
}

// wait queues a stranded peer by its number of pushes. It checks less often after several pushes.
func (c *Failover) wait(o strandedPeer, try int) {
	o.due = c.w.now + failoverTick.Milliseconds()
	switch since := c.w.now - o.since; {
	case since > 2*pushTimes[3]:
		o.due = c.w.now + 100*failoverTick.Milliseconds()
	case since > 2*pushTimes[2]:
		o.due = c.w.now + 20*failoverTick.Milliseconds()
	}
	c.pushing[try].push(o)
}

// found counts a peer that needs no help: another member has it, the log has forgotten it (at is 0), or it came here by itself.
func (c *Failover) found(o *strandedPeer, at table.MemberID) {
	if at == c.w.root.member {
		c.w.inc(Rescued)
		o.of.Arrived++
		return
	}
	c.w.inc(RescuedElsewhere)
	o.of.Elsewhere++
}

// arrived reports whether the peer has sent something to this member since the first push.
func (c *Failover) arrived(o *strandedPeer) bool {
	s := c.w.root.sessions.get(o.peer)
	if s == nil || s.heard.Load() < o.since {
		return false
	}
	at := s.route(c.w.now)
	return at != nil && at.heard.Load() >= o.since
}

// settledAt returns the member that has the peer in the log. ok is also true if the log has forgotten the peer.
func (c *Failover) settledAt(o *strandedPeer) (at table.MemberID, ok bool) {
	var r table.Record
	state := c.w.root.view.State()
	if !state.PeerKeyless(o.peer, &r) {
		return 0, true
	}
	return attachedAnywhere(state, &r)
}

// push sends a stranded peer a redirect to this member, and a direct packet. The redirect goes through another root, unless the peer sent
// something here a moment ago.
func (c *Failover) push(o strandedPeer, try int, via []netip.AddrPort) {
	w := c.w
	var rec table.Record
	if !w.root.view.Peer(o.peer, &rec) {
		c.found(&o, 0)
		return
	}
	near := c.near(&o, try)
	alone := len(via) == 0 && near == nil
	direct := try == 0 || alone && try < 3 // the NAT may still be open from the time before this member restarted
	if o.of.Dead == restored {
		to, listed := c.successors.of(rec.Planet, o.v4, o.v6)
		if to != w.root.member {
			o.of.Peers-- // another member takes it now
			return
		}
		o.blind = !listed
		// The packet may get lost while all peers arrive at once. Also, clients before 1.6.3 wait until the old path is silent.
		direct = listed && (try == 0 || try == 2 || try == 3)
	}
	if o.stuck = alone; o.stuck && !direct && try > 0 {
		c.wait(o, try)
		return
	}
	key, err := w.root.self.Agree(&rec.Key)
	if err != nil {
		c.found(&o, 0) // the key is invalid
		return
	}
	c.budget--
	if c.mayPush(&o, &rec) && c.sendPush(&o, try, near, via, &key) {
		if o.last == 0 {
			o.of.Pushed++
		}
		o.last = w.now
		o.row++
		w.inc(RescuePushes)
		o.stuck = false
	} else {
		c.call(&o, near, &key)
	}
	o.called = w.now
	c.wait(o, try)
	if direct {
		c.sendDirect(&o, &rec, &key)
	}
}

// sendDirect sends a direct packet to the endpoint in the log.
func (c *Failover) sendDirect(o *strandedPeer, rec *table.Record, key *vl1.Key) {
	w := c.w
	for i, to := range [2]netip.AddrPort{rec.V4, rec.V6} {
		if ![2]bool{o.v4, o.v6}[i] {
			continue
		}
		for port := range w.root.portsFor(to) {
			p := w.packet(o.peer, vl1.VerbNop)
			if o.of.Dead == restored { // the client may have this path already, and would not answer a NOP
				p = vl1.AppendWhois(w.packet(o.peer, vl1.VerbWhois), w.root.self.Address)
			}
			w.sealWith(origin{addr: to, port: port}, key, vl1.SuiteSalsa, p)
		}
	}
}

// mayPush reports whether the client accepts a push now, and the self-redirects after it. The client counts all pushes in a row, including
// those that it refuses. rec has the count of earlier pushes.
func (c *Failover) mayPush(o *strandedPeer, rec *table.Record) bool {
	c.countRow(o, rec)
	return o.row+1+fsm.RescuePins <= fsm.PushesTaken
}

// countRow updates the number of pushes that the client has had in a row.
func (c *Failover) countRow(o *strandedPeer, rec *table.Record) {
	if c.w.now-o.last > gateReopens {
		o.row = int8(fsm.PushesTaken - fsm.PushRoom(rec, c.w.root.view.State().Seconds()))
	}
}

// near returns a path on which a packet of this member reaches the peer now, or nil.
func (c *Failover) near(o *strandedPeer, try int) *path {
	if s := c.w.root.sessions.get(o.peer); s != nil && try == 0 {
		if at := s.route(c.w.now); at != nil && c.w.now-at.heard.Load() < heardHere {
			return at
		}
	}
	return c.w.root.standbyPath(o.peer)
}

// pinOtherFamily handles a peer whose other address family is attached here: it makes the client drop its path to the failed member. Otherwise the
// client prefers that path until it has been silent for 19 s.
func (c *Failover) pinOtherFamily(o strandedPeer) {
	w := c.w
	state, s := w.root.view.State(), w.root.sessions.get(o.peer)
	c.resetArrived(o)
	var rec table.Record
	if s == nil || !state.PeerKeyless(o.peer, &rec) || !c.mayPush(&o, &rec) {
		return
	}
	at := s.freshest(!o.v6, w.now)
	if at == nil {
		return
	}
	if to, ok := w.root.ownEndpoint(at, !o.v6); ok {
		c.budget--
		c.selfRedirect(s, at, to, nil, c.lostFamilies(&o, s, at))
	}
}

// gone returns the endpoints of the failed member that the peer may have used, for a redirect that gives them a low priority.
//
// The first one stands twice. A client gives it the priority of the path that carries the redirect, plus 2, and that may be high from an
// earlier visit. The first entry removes that path, so the second one replaces the priority with 3.
func (c *Failover) gone(o *strandedPeer) (all []netip.AddrPort) {
	state := c.w.root.view.State()
	m, ok := state.Member(o.of.Dead)
	for i, had := range [2]bool{o.v4, o.v6} {
		if ok && had {
			if ep, ok := state.PublishedEndpoint(m, i == 1); ok {
				all = append(all, ep)
			}
		}
	}
	if len(all) == 0 {
		return nil
	}
	return slices.Insert(all, 0, all[0])
}

// sendPush sends a redirect on the path near, or through another root if near is nil.
func (c *Failover) sendPush(o *strandedPeer, try int, near *path, via []netip.AddrPort, key *vl1.Key) bool {
	w := c.w
	if near != nil {
		v6 := !near.addr.Addr().Is4()
		p := w.failoverRedirect(o.peer, [2]bool{!v6, v6}, near, c.gone(o)) // on this path, a second endpoint would make the peer drop the first one
		if p != nil {
			p.SetHops(1) // with hops 0, the peer would send HELLO to this member again
			w.sealWith(near.origin, key, vl1.SuiteSalsa, p)
		}
		return p != nil
	}
	if len(via) == 0 {
		return false
	}
	to := via[try%len(via)]
	port, ok := w.root.portFor(to)
	p := w.failoverRedirect(o.peer, [2]bool{o.v4, o.v6}, nil, c.gone(o))
	if !ok || p == nil {
		return false
	}
	w.sealWith(origin{addr: to, port: port}, key, vl1.SuiteSalsa, p)
	return true
}

// failoverRedirect returns a packet that makes a peer use this member. at is the path of the peer here, or nil if there is none and its
// port is unknown. The packet lists the endpoints in gone first. That gives the paths to them a low priority, so that [Failover.pin]
// removes them.
func (w *worker) failoverRedirect(peer vl1.Address, families [2]bool, at *path, gone []netip.AddrPort) vl1.Packet {
	state := w.root.view.State()
	self, ok := state.Member(w.root.member)
	if !ok {
		return nil
	}
	var space [3 + 2*maxPorts]vl1.DirectPath
	paths := space[:0]
	for _, ep := range gone {
		paths = append(paths, redirectPath(ep))
	}
	for i, had := range families {
		switch v6 := i == 1; {
		case !had:
		case at != nil && at.addr.Addr().Is4() != v6:
			if to, ok := endpointFor(state, self.ID, v6, w.root.arrivedBy(at)); ok {
				paths = append(paths, redirectPath(to))
			}
		default:
			for to := range allPorts(state, self, v6) {
				paths = append(paths, redirectPath(to))
			}
		}
	}
	if len(paths) == len(gone) {
		return nil
	}
	return vl1.AppendPushDirectPaths(w.packet(peer, vl1.VerbPushDirectPaths), paths...)
}

// pin redirects a peer that has arrived to this member again, so that the client drops the path to the failed member.
func (c *Failover) pin(o strandedPeer) {
	w := c.w
	s := w.root.sessions.get(o.peer)
	state := w.root.view.State()
	if _, ok := state.Member(w.root.member); s == nil || !ok {
		return
	}
	var rec table.Record
	if state.PeerKeyless(o.peer, &rec) {
		c.countRow(&o, &rec)
	}
	if at, ok := attachedAnywhere(state, &rec); ok && at != w.root.member && w.now-o.since > gateReopens {
		return // it has moved on while it accepted no pushes
	}
	if o.pinned == 0 && o.row+fsm.RescuePins > fsm.PushesTaken || o.row >= fsm.PushesTaken {
		o.due = w.now + gateReopens + 1
		c.blocked.push(o)
		return
	}
	for _, v6 := range [2]bool{false, true} {
		at := s.heardSince(v6, max(o.since, w.now-pathExpiry))
		if at == nil || o.row >= fsm.PushesTaken {
			continue
		}
		to, ok := w.root.ownEndpoint(at, v6)
		if !ok {
			continue
		}
		s.main[index(v6)].Store(at) // later redirects must use this socket: on another one the priority starts at the lowest again
		var gone []netip.AddrPort
		if o.pinned == 0 {
			gone = c.gone(&o) // the peer may have come by a direct packet, not by a redirect
		}
		var offered []netip.AddrPort
		if o.pinned == fsm.RescuePins-1 { // a further pin would remove the new path
			offered = c.lostFamilies(&o, s, at)
		}
		c.selfRedirect(s, at, to, gone, offered)
		o.last = w.now
		o.row++
	}
	o.due = w.now + pinAgain
	if o.pinned++; o.pinned < fsm.RescuePins {
		c.pinning.push(o)
	} else {
		o.since = w.now
		c.settling.push(o)
	}
}

// lostFamilies returns the endpoint of this member in each family that a peer had at the failed member, and has not used here since. The
// client would try such a family again only after minutes, and be cut off if the other one broke meanwhile.
func (c *Failover) lostFamilies(o *strandedPeer, s *session, at *path) (endpoints []netip.AddrPort) {
	for i, had := range [2]bool{o.v4, o.v6} {
		v6 := i == 1
		if !had || s.heardSince(v6, o.since) != nil {
			continue
		}
		if own, ok := c.w.root.ownEndpoint(at, v6); ok {
			endpoints = append(endpoints, own)
		}
	}
	return endpoints
}

// selfRedirect redirects a peer to the endpoint that it uses here. That raises the priority of the path by 2, and the client drops paths of lower
// priority. After a redirect to one of the endpoints in gone, the path starts again with priority 3. The client tries the offered
// endpoints from all its sockets, and adds them as further paths.
func (c *Failover) selfRedirect(s *session, at *path, to netip.AddrPort, gone, offered []netip.AddrPort) {
	var space [6]vl1.DirectPath
	paths := space[:0]
	for _, ep := range gone {
		paths = append(paths, redirectPath(ep))
	}
	if paths = append(paths, redirectPath(to)); len(gone) > 0 {
		paths = append(paths, redirectPath(to))
	}
	for _, endpoint := range offered {
		paths = append(paths, vl1.DirectPath{Endpoint: endpoint})
	}
	c.w.sendRedirect(at.origin, s, paths...)
	c.w.inc(RescuePins)
}

// settle waits until the log has the peer here. Then it reports the priority of the path and the number of pushes, which the next handoff
// needs.
func (c *Failover) settle(state *fsm.State, o strandedPeer) {
	var r table.Record
	if !state.Peer(o.peer, &r) {
		return
	}
	reported := false
	for _, v6 := range [2]bool{false, true} {
		if id, ok := state.Attached(&r, v6); ok && id == c.w.root.member {
			c.steps = append(c.steps, fsm.Handoff{Address: o.peer, Step: fsm.HandoffRescued, V6: v6, From: id, Epoch: epochOf(&r, v6)})
			reported = true
		}
	}
	if o.due = c.w.now + failoverTick.Milliseconds(); !reported && c.w.now-o.since < settleFor {
		c.settling.push(o)
	}
}
