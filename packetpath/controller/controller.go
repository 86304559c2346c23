// Package controller answers the devices of virtual networks: it gives them their configuration, signed by the network's
// controller, and tells them when something changed.
//
// Every member answers from its own view of the log. Only new facts are written to the log: the first request of a device, or an assigned
// address.
//
//	controller.go  requests: who gets an answer, in which order
//	config.go      the configuration of one device
//	certificates.go  certificates that devices get again
//	follow.go      changes in the log that devices must hear of
//	spread.go      changes that all devices of a network must hear of
//	clock.go       the time in certificates, the same at all members
//	devices.go     which devices ask, here and at the other members
//	identities.go  controllers whose identity is not the root's
//	inherit.go     networks of a zerotier-one whose place the root took
//	admin.go       what operators see and change
//	frontend.go    the same for front ends of ZeroTier's own controller
//	find.go        devices by the beginning of their address
//	problems.go    what is wrong with networks, for status
//	stats.go       what is counted
//
// [New] starts nothing. The packet path calls [Controller.Serve], which runs everything until its context ends, and
// [Controller.Asked].
package controller

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Log is the cluster's log. [cluster.Log] is one.
type Log interface {
	// Propose puts a command into the log and returns once it is applied here.
	Propose(ctx context.Context, c fsm.Command) (fsm.Response, error)
	// Change is Propose for the admin API: its errors name the attempted action.
	Change(ctx context.Context, what string, c fsm.Command) (fsm.Response, error)
}

// Controller is a member's controller. See the package documentation.
type Controller struct {
	self *vl1.SecretIdentity
	view *fsm.View
	log  Log
	out  *slog.Logger

	hosted atomic.Pointer[identities]
	root   atomic.Pointer[packetpath.Root] // nil before Serve

	cluster  *cluster.Cluster   // nil: tests
	names    *names.Names       // nil: none
	forwards *forward.Forwarder // of this member; nil: none
	member   uint16             // that it is for

	clock   clock
	known   chan *packetpath.NetworkRequest // of devices that are authorized
	others  chan *packetpath.NetworkRequest // from all other devices, which must not delay authorized ones
	pushes  chan push                       // to single devices
	bulk    chan push                       // to all devices of a network
	news    chan network.Asked
	sources *packetpath.PrefixLimiter // limits unknown devices by source prefix
	waiting packetpath.Bucket         // of all networks whose list of waiting devices is full

	devices  deviceTable
	spreader *spreader
	counters counters
}

// Queues are short: a device that gets no answer asks again after five seconds.
const (
	knownQueue = 16_384
	otherQueue = 4096
	newsQueue  = 4096

	// New devices from one IPv4 /24 or IPv6 /48 that may reach the log.
	newRate, newBurst = 20, 500
	// New devices a second that may take the place of another one in full lists.
	replaceRate, replaceBurst = 5, 100
)

// New returns a controller for the networks of the root identity, and of those in the log. Call it before [cluster.Cluster.Run].
func New(self *vl1.SecretIdentity, cl *cluster.Cluster, out *slog.Logger) *Controller {
	c := newController(self, cl.View(), cl.Log, out)
	c.cluster = cl
	callSeen.Handle(cl.Calls, func(_ context.Context, _ pki.Peer, id string) ([]byte, error) { return c.seenHere(id) })
	callRuns.Handle(cl.Calls, func(ctx context.Context, _ pki.Peer, a vl1.Address) (string, error) { return c.runsHere(ctx, a), nil })
	return c
}

func newController(self *vl1.SecretIdentity, view *fsm.View, log Log, out *slog.Logger) *Controller {
	return &Controller{
		self: self, view: view, log: log, out: out,
		known: make(chan *packetpath.NetworkRequest, knownQueue), others: make(chan *packetpath.NetworkRequest, otherQueue),
		pushes: make(chan push, 64), bulk: make(chan push, 64), spreader: newSpreader(), news: make(chan network.Asked, newsQueue),
		sources: packetpath.NewPrefixLimiter(1<<14, newRate, newBurst),
	}
}

// SetNames makes the controller show the DNS names of devices. Call it before [packetpath.Root.Run].
func (c *Controller) SetNames(n *names.Names) { c.names = n }

// SetForwards makes the controller report service targets that do not answer this member. Call it before [packetpath.Root.Run].
func (c *Controller) SetForwards(f *forward.Forwarder, member uint16) {
	c.forwards, c.member = f, member
}

func (c *Controller) Asked(q *packetpath.NetworkRequest) {
	queue := c.others
	if d, ok := c.view.State().Networks.Device(q.Network, q.Device.Address); ok && d.Authorized {
		queue = c.known
	}
	select {
	case queue <- q:
	default:
		atomic.AddUint64(&c.counters.Dropped, 1)
	}
}

func (c *Controller) Serve(ctx context.Context, root *packetpath.Root) {
	c.root.Store(root)
	var wg sync.WaitGroup
	for range max(1, runtime.NumCPU()/2) {
		w := &worker{Controller: c, out: root.NewMessenger()}
		wg.Go(func() { w.run(ctx) })
	}
	wg.Go(func() { c.follow(ctx, root) })
	wg.Go(func() { c.spread(ctx, root) })
	wg.Go(func() { c.report(ctx) })
	if c.cluster != nil {
		wg.Go(func() { c.inherit(ctx) })
	}
	wg.Wait()
}

// worker answers and pushes. It belongs to one goroutine.
type worker struct {
	*Controller
	out *packetpath.Messenger
}

func (w *worker) run(ctx context.Context) {
	for {
		select { // known devices first
		case q := <-w.known:
			w.request(q)
			continue
		case p := <-w.pushes:
			w.push(&p)
			continue
		default:
		}
		if len(w.pushes)+len(w.bulk)+len(w.others) == 0 {
			w.out.Flush() // before it waits: devices ask for all their networks at once
		}
		select {
		case <-ctx.Done():
			return
		case q := <-w.known:
			w.request(q)
		case p := <-w.pushes:
			w.push(&p)
		case p := <-w.bulk:
			w.push(&p)
		case q := <-w.others:
			w.request(q)
		}
	}
}

// request answers one request.
func (w *worker) request(q *packetpath.NetworkRequest) {
	nets, now := w.view.State().Networks, time.Now().UnixMilli()
	signer := w.signer(q.Network)
	if signer == nil || q.Controller != signer.Address {
		atomic.AddUint64(&w.counters.Foreign, 1)
		w.out.Refuse(q, vl1.ErrorUnsupported)
		return
	}
	n, ok := nets.Network(q.Network)
	if !ok {
		atomic.AddUint64(&w.counters.NotFound, 1)
		w.out.Refuse(q, vl1.ErrorNotFound)
		return
	}
	d, _ := nets.Device(q.Network, q.Device.Address)
	if nets.News(n, d, &q.Device, now) {
		w.note(n, d, q, now)
	}
	seen := w.devices.asked(q, now)
	seen.in.Store(d != nil && d.Authorized)
	switch {
	case d == nil && n.Public: // the log adds it shortly, and then its configuration is pushed
	case d == nil || !d.Authorized || d.HasKey && d.Key != q.Device.Key:
		atomic.AddUint64(&w.counters.Denied, 1)
		w.out.Refuse(q, vl1.ErrorAccessDenied)
	default:
		to := &recipient{id: q.Device, record: d, plain: !q.RulesEngine}
		chunks(n.ID, w.configure(n, to, seen, q.Time, signer), signer, func(chunk []byte) { w.out.Answer(q, chunk) })
		atomic.AddUint64(&w.counters.Answered, 1)
		w.remind(nets, q)
	}
}

// note queues new facts about a requesting device for the log, within the rate limits.
func (c *Controller) note(n *network.Entry, d *network.Device, q *packetpath.NetworkRequest, now int64) {
	if c.admit(n, d, q, now) {
		select {
		case c.news <- network.Asked{Network: q.Network, Device: q.Device}:
			return
		default:
		}
	}
	atomic.AddUint64(&c.counters.Unlogged, 1)
}

// admit limits the log writes that unknown devices can cause.
func (c *Controller) admit(n *network.Entry, d *network.Device, q *packetpath.NetworkRequest, now int64) bool {
	if d != nil {
		return true
	}
	return c.sources.Take(q.Source, now, 1) && (n.Public || n.Pending < network.MaxWaiting || c.waiting.Take(now, 1, replaceRate, replaceBurst))
}

// issue returns the time of a device's next certificates: later than all that it had, and than its last revocation.
func (c *Controller) issue(seen *device, d *network.Device, held int64) int64 {
	now := c.clock.now(time.Now())
	next := max(now, d.VoidUntil+1)
	if held <= now+maxHeld { // trust the time that the device reports only if it is plausible
		next = max(next, held+1)
	}
	return seen.issue(next)
}

// maxHeld is how far, in ms, the time of a configuration of another member may be ahead.
const maxHeld = 5000

// chunks signs and sends a configuration.
func chunks(id vl2.NetworkID, config vl2.Dictionary, signer *vl1.SecretIdentity, send func(chunk []byte)) {
	vl2.Chunks(id, rand.Uint64()|1, config, signer, send)
}

// report proposes the queued facts about devices, in batches.
func (c *Controller) report(ctx context.Context) {
	const gather = 20 * time.Millisecond
	for {
		var asked network.AskedDevices
		select {
		case <-ctx.Done():
			return
		case a := <-c.news:
			asked = append(asked, a)
		}
		timer := time.NewTimer(gather)
		for open := true; open && len(asked) < network.MaxDeviceChanges; {
			select {
			case a := <-c.news:
				asked = append(asked, a)
			case <-timer.C:
				open = false
			}
		}
		timer.Stop()
		if _, err := c.log.Propose(ctx, fsm.Asked{AskedDevices: asked}); err != nil && ctx.Err() == nil {
			c.out.Warn("devices that asked for a network are not in the log", "peers", len(asked), "error", err)
		}
	}
}
