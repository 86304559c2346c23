// Package challenge lets devices get certificates for their DNS names from any ACME authority.
//
// The operator delegates the domain of a network to the cluster. A device sends the value of its DNS-01 challenge to the network's DNS
// service, which knows the sender by its ZeroTier address. The value goes into the log, and each member answers for it in public.
//
//	zones.go        the domains that have certificates on, and who may prove which name
//	store.go        challenges in the log
//	devices.go      the HTTP interfaces for ACME clients
//	public.go       the answers of the public DNS server
//	listen.go       its sockets
//	connections.go  limits the connections of one sender
//	delegation.go   checks the records in the public DNS
//	admin.go        the admin API
//	clients.go      the commands for ACME clients
package challenge

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// Cluster is the log, at one member.
type Cluster interface {
	records.Log
	// Sync returns when the view has all changes that were made before the call.
	Sync(ctx context.Context) error
}

// Options of a [Service].
type Options struct {
	Cluster   Cluster
	Names     *names.Names
	Addresses func() ([]netip.AddrPort, error) // of the public DNS server
	BehindNAT func(netip.Addr) bool            // whether a public address of this member is that of a router
	Resolver  Resolver                         // for the checks of delegations; nil: that of the system
	Logger    *slog.Logger
}

// Service takes challenges from devices, and answers for them. Any goroutine may use it.
type Service struct {
	Requests, Queries Counters // of devices, and from the internet

	o       Options
	records *records.Editor
	cached  atomic.Pointer[zoneList]

	devices [1 << 10]deviceLimits
	// TCP has a limit of its own, which forged datagrams cannot use up.
	datagrams, streams *packetpath.PrefixLimiter

	listenFailure atomic.Pointer[string] // nil: all sockets are open, or none is needed

	checker  checker
	checking sync.Mutex                        // lets one check run at a time
	checked  atomic.Pointer[map[string]*check] // by domain
}

// Counters count by result.
type Counters struct{ Done, Refused, Failed, Limited atomic.Uint64 }

// New returns a service. Its public sockets open in [Service.Run].
func New(o Options) *Service {
	if o.Resolver == nil {
		o.Resolver = net.DefaultResolver
	}
	s := &Service{
		o: o, records: records.NewEditor(o.Cluster),
		datagrams: packetpath.NewPrefixLimiter(1<<12, queryRate, queryBurst), streams: packetpath.NewPrefixLimiter(1<<10, queryRate, queryBurst),
		checker: checker{resolver: o.Resolver, port: dnsPort, within: probeWithin, behindNAT: o.BehindNAT},
	}
	s.checked.Store(&map[string]*check{})
	return s
}

// Run serves the public DNS while a network has certificates on, and checks the delegations, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	open := &listeners{service: s, running: &wg}
	var isChecking atomic.Bool
	for running := true; running; running = wait.Tick(ctx, time.Second) {
		active := s.activeZones()
		open.follow(ctx, len(active) > 0)
		if s.isCheckDue(active) && isChecking.CompareAndSwap(false, true) {
			wg.Go(func() {
				defer isChecking.Store(false)
				s.checkZones(ctx, s.activeZones())
			})
		}
	}
	return nil
}

// ListProblems returns the problems of the sockets, and those of the last checks. It does not wait.
func (s *Service) ListProblems() []problem.Problem {
	all := problem.ChallengePortClosed.If("", s.listenProblem())
	for _, z := range s.zones() {
		all = append(all, problem.CertificatesUnavailable.If(z.Domain, s.problemOf(z))...)
	}
	return all
}

func (s *Service) listenProblem() string {
	if failure := s.listenFailure.Load(); failure != nil {
		return *failure
	}
	return ""
}

// problemOf returns why an authority may not find the challenges of a zone, or "".
func (s *Service) problemOf(z *zone) string {
	if z.unfit != nil {
		return "devices get no certificates for " + z.Domain + ": " + z.unfit.Why + "; " + z.unfit.Hint
	}
	return s.lastCheck(z).problem
}

func (s *Service) now() time.Time { return s.o.Cluster.View().Clock().Now() }
