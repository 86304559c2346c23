package packetpath

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/multicast"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/predict"
	"github.com/rootd/rootd/packetpath/internal/repair"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Sink takes what this member learned about peers. Offer must not block or retain the slice.
type Sink interface {
	Offer(observations []fsm.Observation)
}

// Options configure a Root. Link, Silence, Hearing, Handoffs, Steer, Hashing, KeepWarm, AES, RoundTrips, Moons, TCP and Lane are optional.
type Options struct {
	Sockets *Sockets
	Member  table.MemberID    // ID of this member in the log
	Link    func() LinkSender // returns a sender to the other members, one for each worker; nil: there are none
	// Silence returns how long another member has not been heard, and false if it never was. nil: only the log tells.
	Silence  func(member uint16) (time.Duration, bool)
	Hearing  Hearing // nil: each silence counts, and is noticed up to a second late
	Identity *vl1.SecretIdentity
	View     *fsm.View
	Sink     Sink
	Handoffs HandoffSink // takes the steps of handoffs; nil: this member makes none
	Steer    Steer       // for tests; nil: the steering rules of the log decide
	Groups   *GroupTable
	Limits   Limits
	Version  Version
	Hashing  func()        // called before each memory-hard hash, which may take a while
	KeepWarm time.Duration // silence after which an ECHO keeps the path to a peer open; 0: never
	AES      bool          // encrypt with AES-GMAC-SIV for clients that allow it; it is always accepted
	// RoundTrips takes measured round trips for the log. It must not block, and may drop them. nil: this member starts no measurements.
	RoundTrips func([]fsm.RoundTrip)
	Moons      []Moon         // sent to clients that have an older version
	TCP        TCP            // clients whose UDP is blocked; nil: none. [Root.Run] closes it
	Lane       *express.Table // relays packets in the kernel; nil: none
	// Start is closed when the root may read from its sockets and send by itself. Until then another process does. nil: at once.
	Start <-chan struct{}
	// Prediction gets peers a direct path through NATs that count their ports.
	Prediction Prediction
}

// Moon is a signed world that clients orbit beside their planet.
type Moon struct {
	ID, Timestamp uint64
	Raw           []byte // as signed
}

// Root is the packet path of one member.
type Root struct {
	shared    *core.Shared
	handoffs  *handoff.Handoffs
	standbys  *standby.Standbys
	roots     *otherroots.Roots
	groups    *multicast.Groups
	repairs   *repair.Repairs
	predictor *predict.Predictor // nil: off

	sockets *Sockets
	tcp     TCP // nil: none
	silence func(member uint16) (time.Duration, bool)
	hearing Hearing // nil: none
	hashing func()
	moons   map[uint64]Moon // by world ID; never changes

	controller  NetworkController        // nil: none
	credentials CredentialsReceiver      // the controller, or nil
	reports     ReportReceiver           // the same
	services    NetworkServices          // nil: none
	hosting     atomic.Pointer[hosting]  // nil: no identity beside the root's own
	upstream    atomic.Pointer[Upstream] // nil: off
	watches     atomic.Pointer[[]*watch] // nil: none

	start     <-chan struct{}     // see [Options.Start]
	answer    func([]byte) []byte // see [Root.SetAnswers]
	questions chan question

	known     *queue
	unknown   *queue
	access    access
	newPeers  *limiter.PrefixLimiter
	rekeys    *limiter.PrefixLimiter
	fragments *limiter.PrefixLimiter
	relayed   limiter.Bucket // fragments from foreign roots, which relay for all devices of their planet
	sources   *limiter.EndpointLimiter
	configs   *limiter.EndpointLimiter // requests for configurations of networks

	assembling sync.Mutex // guards assembler
	assembler  *vl1.Assembler
}

// New returns a Root. It serves nothing before Run.
func New(o Options) *Root {
	r := &Root{
		sockets: o.Sockets, tcp: o.TCP, hashing: o.Hashing, start: o.Start, silence: o.Silence, hearing: o.Hearing,
		roots:     otherroots.New(),
		predictor: predict.New(o.Prediction),
		known:     newKnownQueue(),
		unknown:   newUnknownQueue(o.Limits.ValidationQueue),
		newPeers:  limiter.NewPrefixLimiter(prefixSlots, o.Limits.NewcomerRate, o.Limits.NewcomerBurst),
		rekeys:    limiter.NewPrefixLimiter(prefixSlots, o.Limits.RekeyRate, o.Limits.RekeyBurst),
		fragments: limiter.NewPrefixLimiter(prefixSlots, fragmentRate, fragmentBurst),
		sources:   limiter.NewEndpointLimiter(prefixSlots, o.Limits.RelayFrom, int(o.Limits.RelayFrom)),
		configs:   limiter.NewEndpointLimiter(prefixSlots, configRate, configBurst),
		assembler: vl1.NewAssembler(assemblies, perSource),
		moons:     make(map[uint64]Moon, len(o.Moons)),
	}
	r.shared = core.NewShared(core.Options{
		Member: o.Member, Self: o.Identity, Version: o.Version, View: o.View, Sink: o.Sink,
		Listeners: o.Sockets.listeners, TCP: o.TCP, Lane: o.Lane, NewLink: o.Link, Limits: o.Limits, KeepWarm: o.KeepWarm, AES: o.AES,
		IsUpstreamRoot: r.isUpstreamRoot, IsMoon: r.isMoon, Ended: r.access.forget,
	})
	r.handoffs = handoff.New(r.shared, handoff.Options{Log: o.Handoffs, SteerForTests: o.Steer, RoundTrips: o.RoundTrips})
	r.standbys = standby.New(r.shared)
	r.repairs = repair.New(r.shared)
	r.shared.Repairer = r.repairs
	r.groups = multicast.New(r.shared, o.Groups)
	for _, m := range o.Moons {
		r.moons[m.ID] = m
	}
	return r
}

const (
	prefixSlots   = 1 << 16
	assemblies    = 256 // packets to the root whose fragments arrive at a time
	perSource     = 32  // assemblies from one IP address, which may be the NAT of an office
	fragmentRate  = 200 // fragments to the root per second and prefix
	fragmentBurst = 1000

	relayedFragmentRate = 5000 // per second, from all foreign roots
)

// mayAssemble applies the limit of fragments.
func (r *Root) mayAssemble(from netip.Addr, now int64) bool {
	if u := r.upstream.Load(); u != nil && (*u).Relays(from) {
		return r.relayed.Take(now, 1, relayedFragmentRate, relayedFragmentRate)
	}
	return r.fragments.Take(from, now, 1)
}

// Run serves until ctx ends or a socket fails. It closes the sockets, and returns when all its goroutines have ended.
func (r *Root) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	if r.controller != nil {
		wg.Go(func() { r.controller.Serve(ctx, r) })
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		if r.services != nil {
			r.services.Serve(ctx, r)
		}
	}()
	if r.start != nil {
		select {
		case <-r.start:
		case <-ctx.Done():
		}
	}
	if ctx.Err() == nil {
		r.startWorkers(ctx, &wg, cancel)
	}

	<-ctx.Done()
	<-served              // the services reset their connections first
	_ = r.sockets.Close() // ends the readers
	if r.tcp != nil {
		_ = r.tcp.Close()
	}
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// startWorkers starts all that read, and all that send by themselves. They cancel ctx if a socket fails.
func (r *Root) startWorkers(ctx context.Context, wg *sync.WaitGroup, cancel context.CancelCauseFunc) {
	for port, l := range r.shared.Listeners {
		for group, conn := range l.Conns {
			w := r.newWorker(group)
			wg.Go(func() {
				if err := w.read(conn, port); err != nil {
					cancel(fmt.Errorf("read from UDP socket %v: %w", l.Addr, err))
				}
			})
		}
	}
	if r.tcp != nil {
		w := r.newWorker(0)
		wg.Go(func() {
			if err := w.read(r.tcp, len(r.shared.Listeners)); err != nil {
				cancel(fmt.Errorf("read from TCP connections: %w", err))
			}
		})
	}
	for group := range r.sockets.groups() {
		w := r.newWorker(group)
		w.hasher = vl1.NewHasher() // for a HELLO that claims the address of a known peer
		wg.Go(func() {
			lowerPriority(niceForKnown)
			w.serveQueue(ctx, r.known)
		})
	}
	for range max(1, r.shared.Limits.ValidationWorkers) {
		w := r.newWorker(0)
		wg.Go(func() {
			lowerPriority(niceForStrangers)
			w.hasher = vl1.NewHasher()
			w.serveQueue(ctx, r.unknown)
		})
	}
	if r.handoffs.HasManager() {
		manager := handoff.NewManager(r.newWorker(0).handoffs)
		wg.Go(func() { manager.Run(ctx) })
	}
	if r.predictor != nil {
		w := r.newWorker(0)
		wg.Go(func() { r.predictor.Run(ctx, w.Worker) })
	}
	repairs := r.newWorker(0)
	loop := repair.NewLoop(repairs.repairs, repairs.roots)
	wg.Go(func() { loop.Run(ctx) })

	maintenance := r.newWorker(0)
	wg.Go(func() { maintenance.maintain(ctx) })
	if r.questions != nil {
		w := r.newWorker(0)
		wg.Go(func() { w.answerQuestions(ctx) })
	}
}

// Fence stops or resumes all answers to clients. A member that the cluster declared down must be silent, because others take its peers.
func (r *Root) Fence(on bool) {
	r.shared.Fenced.Store(on)
	if r.shared.Lane != nil {
		r.shared.Lane.RevokeAll()
	}
}

// Sockets are the UDP sockets of a root. They are opened before anything else, because a port in use is the most common error at a start.
type Sockets struct {
	listeners []core.Listener
}

// Listen opens the given number of sockets on each address. An error names the address and the fix.
func Listen(addrs []netip.AddrPort, workers int, open udp.ListenFunc, o udp.Options) (*Sockets, error) {
	s := &Sockets{}
	for _, addr := range addrs {
		if o.ReusePort = workers > 1; o.ReusePort {
			// Sockets that share a port would also share it with another root on this machine, and each root would get half of the
			// packets. A socket that does not share its port fails in that case.
			probe, err := open(addr, udp.Options{})
			if err != nil {
				return nil, errors.Join(err, s.Close())
			}
			addr = probe.LocalAddr()
			_ = probe.Close()
		}
		l := core.Listener{Addr: addr}
		for range max(1, workers) {
			c, err := open(l.Addr, o)
			if err != nil {
				s.listeners = append(s.listeners, l)
				return nil, errors.Join(err, s.Close())
			}
			l.Addr = c.LocalAddr() // all sockets use the port that the first one got
			l.Conns = append(l.Conns, c)
		}
		s.listeners = append(s.listeners, l)
	}
	return s, nil
}

// Add adds the sockets of o. Call it before [New].
func (s *Sockets) Add(o *Sockets) { s.listeners = append(s.listeners, o.listeners...) }

// Close closes the sockets.
func (s *Sockets) Close() error {
	var errs []error
	for _, l := range s.listeners {
		for _, c := range l.Conns {
			errs = append(errs, c.Close())
		}
	}
	return errors.Join(errs...)
}

// groups returns how many sockets each address has.
func (s *Sockets) groups() (n int) {
	for _, l := range s.listeners {
		n = max(n, len(l.Conns))
	}
	return n
}

// Readers returns how many goroutines read from the sockets.
func (s *Sockets) Readers() (n int) {
	for _, l := range s.listeners {
		n += len(l.Conns)
	}
	return n
}

// Addrs returns the listen addresses in order, with the actual ports.
func (s *Sockets) Addrs() []netip.AddrPort {
	addrs := make([]netip.AddrPort, len(s.listeners))
	for i, l := range s.listeners {
		addrs[i] = l.Addr
	}
	return addrs
}
