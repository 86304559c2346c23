package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/challenge"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/cmd/internal/upgrade"
	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/cmd/internal/upstream"
	"github.com/rootd/rootd/cmd/internal/webhook"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/packetpath/steering"
	"github.com/rootd/rootd/packetpath/tcprelay"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Simulation is what a simulator gives a member in place of a machine and a process of its own.
type Simulation struct {
	Platform  *cluster.Platform
	Log       *slog.Logger
	Prober    *vl1.SecretIdentity // a new one would cost real time
	Webhooks  http.RoundTripper
	PublicDNS challenge.Resolver

	Succession  Succession
	Predecessor *handover.Channel // nil: the member replaces no other

	ListenBriefly  udp.ListenFunc // opens sockets that a successor does not inherit
	ListenRelayTCP func(netip.AddrPort) (net.Listener, error)
	ListenRelayUDP func() (tcprelay.PacketConn, error)

	Problems func() []problem.Problem // whose cause the simulator cannot make; may be nil
}

// Simulated is a whole member that shares its process with others. Its fields are the parts that a simulator inspects.
type Simulated struct {
	Cluster  *cluster.Cluster
	Dir      *datadir.Dir
	Root     *packetpath.Root
	Steering *steering.Steering
	Networks *controller.Controller
	Upstream *upstream.Node
	Backups  *agent.Server
	Copies   *backup.Service
	Fleet    *partner.Fleet
	Webhooks *webhook.Service

	member *member
}

// OpenSimulated opens the sockets and the files of a member. The caller must close it.
func OpenSimulated(ctx context.Context, cfg *Config, s Simulation) (*Simulated, error) {
	m := newMember(cfg, s.Platform, s.Log)
	m.prober.UseIdentity(s.Prober)
	m.outgoing, m.publicDNS, m.stagedProblems = s.Webhooks, s.PublicDNS, s.Problems
	m.succession, m.predecessor = s.Succession, s.Predecessor
	m.listenBriefly, m.relayPorts = s.ListenBriefly, relayPorts{listenTCP: s.ListenRelayTCP, listenUDP: s.ListenRelayUDP}
	if err := m.open(ctx, io.Discard); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return &Simulated{
		Cluster: m.cluster, Dir: m.dir, Root: m.root, Steering: m.steering, Networks: m.networks, Upstream: m.upstream,
		Backups: m.backups, Copies: m.copies, Fleet: m.fleet, Webhooks: m.webhooks, member: m,
	}, nil
}

// Serve runs the member until ctx ends, or until a successor has taken over.
func (s *Simulated) Serve(ctx context.Context) error { return s.member.serve(ctx) }

// Close releases the sockets and the files.
func (s *Simulated) Close() error { return s.member.close() }

// Replace begins the handover to a successor, as an upgrade does.
func (s *Simulated) Replace(ctx context.Context, r upgrade.Replacement) error {
	return s.member.Replace(ctx, r)
}

// HasHandedOver reports whether an error of [Simulated.Serve] means that a successor serves now.
func HasHandedOver(err error) bool {
	r, isRetired := errors.AsType[*retired](err)
	return isRetired && r.successor != nil
}

// API is the admin API of a member, without HTTP.
type API = answers

// API returns the admin API.
func (s *Simulated) API() API { return s.member.answers() }

// Problems returns the problems that the member knows without asking another one.
func (s *Simulated) Problems() []problem.Problem {
	return s.member.collect(s.member.ownProblems(), s.member.otherProblems())
}

// Listening returns the addresses at which the member serves devices.
func (s *Simulated) Listening() []netip.AddrPort { return s.member.listening() }

// ServeMetrics serves what http.listen does, until ctx ends. From then on, the metrics of Raft go to this member.
func (s *Simulated) ServeMetrics(ctx context.Context, l net.Listener) error {
	registry, err := newRegistry(s.member)
	if err != nil {
		return err
	}
	return serveHTTP(ctx, s.member, registry, l)
}
