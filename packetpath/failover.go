package packetpath

import (
	"context"
	"iter"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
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
	failoverGiveUp = 600_000   // ms after the first push
	reportFor      = 3_600_000 // ms for which a failure is reported
	pinAgain       = 300       // ms between two self-redirects; two must follow the redirect through another root, which may be 350 ms late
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
	ended        []ended                   // epochs whose peers are not collected yet
	offers       map[table.MemberID]*offer // see failover_offers.go
	crowd        []vl1.Address             // those of waiting that get a knock first, the same
	knockedMs    int64                     // when crowd was last not empty
	steps        []fsm.Handoff
	sweptMs      int64 // when a closed endpoint last caused a sweep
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
	epoch  uint16
	up     bool
	closed uint32 // the endpoints that it has judged closed, one bit each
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
	seen   uint32 // as in [table.Record]; or answersStandby
	v4, v6 bool   // families that it had at that member
	late   bool   // another member should take it, but this one was its standby, too
}

// answersStandby puts a lost peer that answers its standby here before all others.
const answersStandby = math.MaxUint32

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
		state = c.w.View.State()
		c.watch(ctx, state)
		c.inherit(ctx, c.w.View.State())
		if c.w.Fenced.Load() {
			c.abandon()
		}
		c.offerToLost()
		c.work()
		c.w.end()
		c.show()
		c.w.handoffs.Propose(c.steps)
		c.steps = c.steps[:0]
	}
}

// pause waits for the next tick. While no peer is stranded and all members are heard, only the log can begin a failover.
func (c *Failover) pause(ctx context.Context, seen *fsm.State) bool {
	if c.idle() && len(c.w.Around.Silent) == 0 {
		return c.w.View.Poll(ctx, seen, failoverTick)
	}
	return wait.Tick(ctx, failoverTick)
}

func (c *Failover) idle() bool {
	isFilled := func(q fifo) bool { return len(q.all) > 0 }
	queues := [...]fifo{c.pinning, c.blocked, c.late, c.settling}
	return len(c.waiting)+len(c.ended)+len(c.offers) == 0 &&
		!slices.ContainsFunc(queues[:], isFilled) && !slices.ContainsFunc(c.pushing[:], isFilled)
}

// abandon drops all stranded peers. The cluster declared this member down, so others take them.
func (c *Failover) abandon() {
	c.waiting, c.pinning, c.blocked, c.late, c.settling, c.pushing = nil, fifo{}, fifo{}, fifo{}, fifo{}, [len(pushTimes)]fifo{}
	c.failures, c.successors, c.ended, c.crowd = nil, nil, nil, nil
	clear(c.offers)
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
	c.w.Pacer.Limit(pace.Failover, failoverLimit(c.w.View.State()))
	via := c.via()
	for _, q := range [...]*fifo{&c.pinning, &c.blocked} {
		for o := range q.popDue(c.w.Now) {
			c.pin(o)
		}
	}
	for o := range c.late.popDue(c.w.Now) {
		if at, ok := c.settledAt(&o); ok {
			c.found(&o, at)
		} else {
			c.push(o, 0, via)
		}
	}
	for o := range c.settling.popDue(c.w.Now) {
		c.settle(c.w.View.State(), o)
	}
	for try := len(c.pushing) - 1; try >= 0; try-- {
		for o := range c.pushing[try].popDue(c.w.Now) {
			c.again(o, try, via)
		}
	}
	if !c.knockAtCrowd() {
		c.beginWaiting(via)
	}
}

// beginWaiting takes the first step for as many peers as the budget allows.
func (c *Failover) beginWaiting(via []netip.AddrPort) {
	for len(c.waiting) > 0 && c.hasBudget() {
		o := strandedPeer{lost: c.waiting[len(c.waiting)-1], since: c.w.Now}
		if c.waiting = c.waiting[:len(c.waiting)-1]; len(c.waiting) == 0 {
			c.waiting = nil // free the memory
		}
		if at, ok := c.settledAt(&o); ok {
			c.found(&o, at)
			if at == c.w.Member {
				c.pinSettled(o)
			}
			continue
		}
		if o.of.Dead != restored && (o.late || len(via) == 0 && c.w.KeepWarm != 0 && c.near(&o, 0) == nil) {
			o.due = c.w.Now + pushTimes[1]
			c.late.push(o)
			continue
		}
		c.push(o, 0, via)
	}
}

// failoverLimit returns rescue_rate, or 0 if no operator has set it.
func failoverLimit(state *fsm.State) int {
	return placement.RateIfSet(state, "rescue_rate", state.Settings.RescueRate)
}

func (c *Failover) hasBudget() bool {
	return c.w.TakesOver() && c.w.Pacer.Allows(pace.Failover, c.w.Now)
}

func (c *Failover) spend() { c.w.Pacer.Spend(pace.Failover) }

// mayRetry reports whether a peer may get a further push. One that has not followed the first is probably offline, so it waits for those
// that have had none, unless it answers its standby, or could not follow before it had the new planet.
func (c *Failover) mayRetry(o *strandedPeer) bool {
	isItsTurn := len(c.waiting) == 0 || o.blind || c.w.standbys.Path(o.peer) != nil
	return isItsTurn && c.w.Now-o.last >= callAgain && c.hasBudget()
}

// again checks a stranded peer after a push.
func (c *Failover) again(o strandedPeer, try int, via []netip.AddrPort) {
	at, settled := c.settledAt(&o)
	switch {
	case c.arrived(&o):
		c.w.Inc(Rescued)
		o.of.Arrived++
		c.resetArrived(o)
		c.pin(o)
	case settled && c.w.Now-o.last < pushTimes[1]:
		// The redirect may still be on its way. It takes the peer from its new member, and gives it back the dead path until the pins.
		c.expect(&o)
		c.wait(o, try)
	case settled:
		c.found(&o, at)
	case c.w.Now-o.since >= failoverGiveUp && (try+1 == len(pushTimes) || !c.w.TakesOver()): // its turn may have come late
		c.w.Inc(RescuesGivenUp)
		o.of.GivenUp++
	case o.stuck && len(via) > 0 && c.hasBudget():
		c.push(o, try, via)
	case try+1 < len(pushTimes) && c.w.Now-o.since >= o.tries()[try+1] && c.mayRetry(&o):
		c.push(o, try+1, via)
	default:
		c.expect(&o)
		c.callIfDue(&o)
		c.wait(o, try)
	}
}

// expect makes the handoff manager repeat the ECHO to a peer that has sent something, but has not confirmed its path.
func (c *Failover) expect(o *strandedPeer) {
	if s := c.w.Sessions.Get(o.peer); s != nil && s.Spoke.Load() >= o.since {
		for i := range s.Awaited {
			s.Awaited[i].Store(s.Spoke.Load() + session.ProveFor)
		}
	}
}

func (o *strandedPeer) tries() *[len(pushTimes)]int64 {
	if o.blind {
		return &blindPushTimes
	}
	return &pushTimes
}

// wait queues a stranded peer by its number of pushes. It checks less often after several pushes, and in a long queue.
func (c *Failover) wait(o strandedPeer, try int) {
	const checksPerTick = 5_000 // of one queue
	ticks := 1 + len(c.pushing[try].all)/checksPerTick
	switch since := c.w.Now - o.since; {
	case since > 2*pushTimes[3]:
		ticks = max(ticks, 100)
	case since > 2*pushTimes[2]:
		ticks = max(ticks, 20)
	}
	o.due = c.w.Now + int64(ticks)*failoverTick.Milliseconds()
	c.pushing[try].push(o)
}

// found counts a peer that needs no help: another member has it, the log has forgotten it (at is 0), or it came here by itself.
func (c *Failover) found(o *strandedPeer, at table.MemberID) {
	if at == c.w.Member {
		c.w.Inc(Rescued)
		o.of.Arrived++
		return
	}
	c.w.Inc(RescuedElsewhere)
	o.of.Elsewhere++
}

// arrived reports whether the peer has sent something to this member since the first push.
func (c *Failover) arrived(o *strandedPeer) bool {
	s := c.w.Sessions.Get(o.peer)
	if s == nil || s.Heard.Load() < o.since {
		return false
	}
	at := s.Route(c.w.Now)
	return at != nil && at.Heard.Load() >= o.since
}

// settledAt returns the member that has the peer in the log. ok is also true if the log has forgotten the peer.
func (c *Failover) settledAt(o *strandedPeer) (at table.MemberID, ok bool) {
	var r table.Record
	state := c.w.View.State()
	if !state.PeerKeyless(o.peer, &r) {
		return 0, true
	}
	return placement.AttachedAnywhere(state, &r)
}

// push sends a stranded peer a redirect to this member, and a direct packet. The redirect goes through another root, unless the peer sent
// something here a moment ago.
func (c *Failover) push(o strandedPeer, try int, via []netip.AddrPort) {
	w := c.w
	var rec table.Record
	if !w.View.Peer(o.peer, &rec) {
		c.found(&o, 0)
		return
	}
	near := c.near(&o, try)
	alone := len(via) == 0 && near == nil
	direct := try == 0 || alone && try < 3 // the NAT may still be open from the time before this member restarted
	if o.of.Dead == restored {
		to, listed := c.successors.of(&rec, o.v4, o.v6)
		if to != w.Member {
			o.of.Peers-- // another member takes it now
			return
		}
		o.blind = !listed
		// The record is from the full backup, so the client may have a later planet that lists this member. If not, it ignores the packet.
		// The packet may get lost while all peers arrive at once. Also, clients before 1.6.3 wait until the old path is silent.
		direct = try == 0 || try == 2 || try == 3
	}
	if o.stuck = alone; o.stuck && !direct && try > 0 {
		c.wait(o, try)
		return
	}
	key, err := c.keyFor(&rec)
	if err != nil {
		c.found(&o, 0) // the key is invalid
		return
	}
	c.spend()
	if c.mayPush(&o, &rec) && c.sendPush(&o, try, near, via, &key) {
		if o.last == 0 {
			o.of.Pushed++
		}
		o.last = w.Now
		o.row++
		w.Inc(RescuePushes)
		o.stuck = false
	} else {
		c.call(&o, near, &key)
	}
	o.called = w.Now
	c.wait(o, try)
	if direct {
		c.sendDirect(&o, &rec, &key)
	}
}
