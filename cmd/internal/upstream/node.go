package upstream

import (
	"container/heap"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/crossplanet"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// Node is one member's part of the guest.
type Node struct {
	cluster *cluster.Cluster
	root    *packetpath.Root
	prober  *probe.Prober
	log     *slog.Logger
	self    table.MemberID
	began   time.Time
	records *records.Editor

	lastRead atomic.Pointer[readSettings]
	config   atomic.Pointer[config] // never nil
	report   atomic.Pointer[report] // the last one of a speaker; nil: none
	devices  sync.Map               // vl1.Address to *device
	homed    atomic.Int64           // devices whose home is this member
	pairs    crossplanet.Table

	fromRoots  chan arrival     // authentic packets of foreign roots
	unkeyed    chan arrival     // packets that need a key agreement
	unknown    chan arrival     // packets of senders without a known identity
	wanted     chan vl1.Address // that clients of the root have asked for
	candidates chan candidate   // to the validation
	validated  chan candidate   // from it
	woken      chan *device
	messages   chan envelope
	planets    chan offeredPlanet

	rootPackets packetpath.Bucket // from foreign roots themselves
	relayed     packetpath.Bucket // to devices through foreign roots
	counters    Counters
}

var _ packetpath.Upstream = (*Node)(nil)

// New returns the node of a member. Call it before the cluster runs.
func New(c *cluster.Cluster, root *packetpath.Root, prober *probe.Prober, log *slog.Logger) *Node {
	const short, long = 256, 4096
	n := &Node{
		cluster: c, root: root, prober: prober, log: log, self: c.ID(), began: time.Now(), records: records.NewEditor(c),
		fromRoots: make(chan arrival, short), unkeyed: make(chan arrival, short), unknown: make(chan arrival, short),
		wanted: make(chan vl1.Address, short), candidates: make(chan candidate, short), validated: make(chan candidate, short),
		woken: make(chan *device, long), messages: make(chan envelope, long), planets: make(chan offeredPlanet, 1),
	}
	n.config.Store(&config{settings: &settings{}})
	c.Roots.Foreign = n.probesOf
	return n
}

// Run follows the settings in the log, and serves the foreign planet while there is one, until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.record(ctx) })
	wg.Go(func() { n.validate(ctx) })
	view := n.cluster.View()
	for out := (*packetpath.Messenger)(nil); ctx.Err() == nil; {
		seen := view.State()
		if n.settings().On() {
			if out == nil {
				out = n.root.NewMessenger()
			}
			newLoop(n, out).run(ctx)
		}
		view.Poll(ctx, seen, watchEvery*time.Millisecond)
	}
	return nil
}

// date returns the time that all members agree on.
func (n *Node) date() time.Time { return n.cluster.View().Clock().Now() }

// offer puts a value into a queue, unless it is full.
func offer[T any](n *Node, queue chan<- T, v T) bool {
	select {
	case queue <- v:
		return true
	default:
		atomic.AddUint64(&n.counters.Dropped, 1)
		return false
	}
}

// Times are ms by [packetpath.Wire.Now], and so are all durations without a type.
const (
	watchEvery = 250 // between two looks at the log and the timers of the speaker

	// A round visits so many devices at most, and the next one waits. That spreads the packets when all devices are due at once.
	visitsPerRound, roundPause = 100, 10
)

// loop has the state that only the goroutine of [Node.Run] uses. It lasts while the upstream is on.
type loop struct {
	*Node
	out *packetpath.Messenger

	// These are set at the start of each round.
	w     packetpath.Wire
	now   int64
	state *fsm.State

	c         *config
	members   members
	greeted   []table.MemberID // know that this member has started
	briefedAt int64            // by when they have told it their devices
	watchAt   int64
	visitAt   int64
	speaking  *speaker // nil: another member speaks
	schedule  schedule
	newcomers
	rollCall
	inviteAt int64 // the next free turn of an invitation through a foreign root
}

func newLoop(n *Node, out *packetpath.Messenger) *loop {
	return &loop{Node: n, out: out, c: &config{settings: &settings{}}, newcomers: newNewcomers()}
}

// run returns when the upstream is off, or ctx ends.
func (l *loop) run(ctx context.Context) {
	l.begin()
	l.watch()
	l.root.SetUpstream(l.Node)
	l.briefedAt = l.now + briefedAfter
	timer := time.NewTimer(0)
	defer timer.Stop()
	for l.c.On() {
		l.out.Flush()
		timer.Reset(time.Duration(min(l.watchAt, max(l.visitAt, l.schedule.next()))-l.now) * time.Millisecond)
		if !l.await(ctx, timer.C) {
			return // the packet path answers until it stops, too
		}
		if l.now >= l.watchAt {
			l.watch()
		}
		if l.now >= l.visitAt {
			l.visitDue()
		}
	}
	l.root.SetUpstream(nil)
	l.forgetAll()
	l.report.Store(nil)
	l.out.Flush()
}

func (l *loop) begin() {
	l.w, l.state = l.out.Wire(), l.cluster.View().State()
	l.now = l.w.Now()
}

// await waits for one event, and handles it. It returns false if ctx has ended.
func (l *loop) await(ctx context.Context, timer <-chan time.Time) bool {
	select {
	case <-ctx.Done():
		return false
	case <-timer:
		l.begin()
	case d := <-l.woken:
		l.begin()
		d.woken.Store(false)
		l.visitSoon(d)
	case a := <-l.fromRoots:
		l.begin()
		l.heardRoot(a)
	case a := <-l.unkeyed:
		l.begin()
		l.admit(a)
	case a := <-l.unknown:
		l.begin()
		l.admit(a)
	case a := <-l.wanted:
		l.begin()
		l.want(a)
	case c := <-l.validated:
		l.begin()
		l.accept(c)
	case e := <-l.messages:
		l.begin()
		l.heardMember(e)
	}
	return true
}

// watch follows the log and the other members, and runs the timers that do not belong to a device.
func (l *loop) watch() {
	l.watchAt = l.now + watchEvery
	s, identities := l.settingsIn(l.state), l.root.Identities()
	if s != l.c.settings || l.state.Planet != l.c.ownPlanet || !slices.Equal(identities, l.c.identities) {
		l.configure(newConfig(s, l.state.Planet, identities))
	}
	l.followMembers(l.membersIn(l.state))
	l.greet()
	l.speak()
	l.expireQuestions()
	l.callDevices()
	l.pairs.Trim()
}

func (l *loop) configure(next *config) {
	if old := l.c; old.planet != nil && (next.planet == nil || next.planet.ID != old.planet.ID) {
		l.forgetAll()
	}
	l.c = next
	l.config.Store(next)
}

// forgetAll removes all devices, because they are on a planet that the cluster has left.
func (l *loop) forgetAll() {
	for _, d := range slices.Clone(l.schedule) {
		d.mu.Lock()
		l.forget(d)
		d.mu.Unlock()
	}
	l.rollCall = rollCall{}
	l.pairs.Clear()
}

func (l *loop) visitDue() {
	for range visitsPerRound {
		if l.schedule.next() > l.now {
			return
		}
		d := l.schedule[0]
		d.mu.Lock()
		if due, keep := l.visit(d); keep {
			l.schedule.set(d, max(due, l.now+1))
		} else {
			l.forget(d)
		}
		d.mu.Unlock()
	}
	l.visitAt = l.now + roundPause
}

// visitSoon makes a device due.
func (l *loop) visitSoon(d *device) {
	if d.slot >= 0 && d.due > l.now {
		l.schedule.set(d, l.now)
	}
}

// wake is [loop.visitSoon] for other goroutines.
func (n *Node) wake(d *device) {
	if d.woken.CompareAndSwap(false, true) && !offer(n, n.woken, d) {
		d.woken.Store(false)
	}
}

// schedule is a heap of all devices, by the time of their next visit.
type schedule []*device

// next returns when the first device is due.
func (s schedule) next() int64 {
	if len(s) == 0 {
		return never
	}
	return s[0].due
}

func (s *schedule) set(d *device, due int64) {
	d.due = due
	heap.Fix(s, d.slot)
}

func (s schedule) Len() int           { return len(s) }
func (s schedule) Less(i, j int) bool { return s[i].due < s[j].due }

func (s schedule) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].slot, s[j].slot = i, j
}

func (s *schedule) Push(x any) {
	d := x.(*device)
	d.slot, *s = len(*s), append(*s, d)
}

func (s *schedule) Pop() any {
	last := len(*s) - 1
	d := (*s)[last]
	d.slot, (*s)[last], *s = -1, nil, (*s)[:last]
	return d
}
