// Package names is the DNS server of virtual networks: one address of a network answers for the names of its devices, at every member.
//
//	names.go      entry points, counters, zones
//	server.go     reads queries from sockets
//	answer.go     answers from the network's own data
//	visible.go    hides the names that a policy keeps the asker from
//	upstreams.go  decides which resolvers are asked about a name
//	forward.go    forwards other names to upstream resolvers
//	system.go     the resolvers of the server's own system
//	loops.go      recognizes a query that a resolver has sent back
//	portal.go     answers for the name of the portal
//	label.go      converts display names to DNS names
//	index.go      finds devices by name, and follows the log
//	records.go    the operator's additional records
//	check.go      refuses records that would not be answered as they were meant
//	reverse.go    reverse lookups
//	owners.go     which device a name belongs to, and the challenges that prove it
//	limits.go     limits per device
package names

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Names answers queries about networks.
type Names struct {
	view     *fsm.View
	log      *slog.Logger
	_        [0]atomic.Uint64 // aligns the counters on 32-bit systems
	counters Counters
	timeout  time.Duration // for upstream resolvers

	resolvers inside.Resolvers
	system    systemResolvers
	portal    portal

	asked       singleflight.Group // questions to resolvers
	clients     [clients]client
	forwards    atomic.Int32 // in progress
	connections atomic.Int32

	challenges Challenges // nil: none

	mu    sync.Mutex
	zones map[vl2.NetworkID]*zone
	swept time.Time // when unused zones were last removed
	at    uint64    // log index up to which the zones are current
}

// Counters count queries by result.
type Counters struct {
	Answered  uint64 // from the log, also if the name has no such record
	NXDomain  uint64 // no such name in the network
	Refused   uint64
	Forwarded uint64 // answered by a resolver
	Failed    uint64 // no resolver answered
	Limited   uint64 // dropped, because a device sent too many
	Malformed uint64
}

// New returns a server that answers from a view.
func New(view *fsm.View, log *slog.Logger) *Names {
	return &Names{
		view: view, log: log, timeout: defaultTimeout, zones: map[vl2.NetworkID]*zone{},
		resolvers: directResolvers{}, portal: portal{lookUp: net.DefaultResolver.LookupNetIP},
	}
}

// Counters returns the current values.
func (n *Names) Counters() Counters { return count.Load(&n.counters) }

// Serve answers queries about a network until ctx ends, and closes both sockets. Either may be nil.
func (n *Names) Serve(ctx context.Context, id vl2.NetworkID, udp net.PacketConn, tcp net.Listener) {
	s := &server{zone: n.open(id), ctx: ctx}
	defer n.close(s.zone)
	if udp != nil {
		s.running.Go(func() { s.packets(udp) })
	}
	if tcp != nil {
		s.running.Go(func() { s.connections(tcp) })
	}
	s.running.Wait()
}

// Name returns the DNS name of a device. It returns "" if the device is not authorized, or the network has no DNS service.
func (n *Names) Name(id vl2.NetworkID, a vl1.Address) string {
	e, ok := n.view.State().Networks.Network(id)
	if !ok || !slices.ContainsFunc(e.Services, func(s network.Service) bool { return s.Names }) {
		return ""
	}
	z := n.open(id)
	defer n.close(z)
	set, ix := z.current()
	d := z.authorized(set, a)
	if ix.network == nil || d == nil {
		return ""
	}
	return z.nameOf(set, ix, d) + "." + strings.TrimSuffix(ix.domain, ".")
}

// keep is how long an index stays after its last use. Building one is slow, because it reads all devices.
const keep = 10 * time.Minute

// open returns the zone of a network, with an index.
func (n *Names) open(id vl2.NetworkID) *zone {
	n.mu.Lock()
	z := n.zones[id]
	if z == nil {
		z = &zone{id: id, names: n}
		z.index.Store(&index{})
		n.zones[id] = z
	}
	z.users++
	n.mu.Unlock()
	z.built.Do(func() { n.follow(z) })
	return z
}

// close releases a zone, and removes zones that have been unused for a while.
func (n *Names) close(z *zone) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	z.users, z.used = z.users-1, now
	if now.Sub(n.swept) < keep/10 {
		return
	}
	n.swept = now
	for id, z := range n.zones {
		if z.users == 0 && now.Sub(z.used) > keep {
			delete(n.zones, id)
		}
	}
}
