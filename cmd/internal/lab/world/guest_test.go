package world

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// guest is a cluster beside a foreign planet with two roots. It has a network of its own identity and one of a hosted identity.
type guest struct {
	*lan
	hosted  *vl1.SecretIdentity
	adopted vl2.NetworkID
	roots   []*foreignRoot
	foreign *vl1.World
	signer  *vl1.SigningKey // of the foreign planet
	stocks  int
}

const (
	identityOfForeignRoots = 190
	identityOfHosted       = 195
)

var nameServer = netip.MustParseAddr("10.20.0.53")

// withBothRoots runs f for each kind of foreign root, with members in the given cities. The upstream is not set yet. Quick tests have one kind.
func withBothRoots(t *testing.T, cities []int, f func(*guest)) {
	t.Helper()
	t.Parallel()
	for _, kind := range []rootKind{zerotierOne, standAlone} {
		if kind == standAlone || !testing.Short() {
			t.Run(string(kind), func(t *testing.T) { besideForeignPlanet(t, kind, cities, f) })
		}
	}
}

func besideForeignPlanet(t *testing.T, kind rootKind, cities []int, f func(*guest)) {
	t.Helper()
	inWorld(t, 1, len(cities), cities, func(w *world) { f(newGuest(w, kind)) })
}

func newGuest(w *world, kind rootKind) *guest {
	w.Helper()
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	g := &guest{lan: &lan{world: w, id: vl2.MakeNetworkID(w.root().Address, 1), ctx: ctx}, hosted: identities(w, identityOfHosted, 1)[0]}
	g.adopted = vl2.MakeNetworkID(g.hosted.Address, 1)
	var err error
	if g.signer, err = vl1.GenerateSigningKey(); err != nil {
		w.Fatal(err)
	}
	g.foreign = &vl1.World{Type: vl1.WorldPlanet, ID: vl1.WorldIDEarth, Timestamp: 1000, UpdateKey: g.signer.Public()}
	for i, id := range identities(w, identityOfForeignRoots, 2) {
		r := w.foreignRoot(kind, id, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 250, byte(i), 1}), clientPort), []int{paris, newYork}[i])
		g.roots, g.foreign.Roots = append(g.roots, r), append(g.foreign.Roots, vl1.Root{Identity: id.Identity, Endpoints: []netip.AddrPort{r.at}})
	}
	g.foreign.Sign(g.signer)
	g.publish(g.foreign)
	if _, err := w.leader().Networks.AddController(ctx, &admin.NewController{Identity: g.hosted.SecretString()}); err != nil {
		w.Fatal(err)
	}
	g.create(g.id)
	g.create(g.adopted)
	return g
}

func (g *guest) publish(planet *vl1.World) {
	for _, r := range g.roots {
		r.do(func() { r.planet = planet })
	}
}

// create makes a network with a name server, and with so many rules that its configuration needs fragments.
func (g *guest) create(id vl2.NetworkID) {
	g.Helper()
	rules := append(slices.Repeat([]vl2.Rule{{Type: vl2.ActionAccept}}, 600), vl2.Rule{Type: vl2.ActionAccept})
	g.change(&fsm.Network{
		Op: network.NetworkCreate,
		Set: network.NetworkAssign | network.NetworkRoutes | network.NetworkPools | network.NetworkRules | network.NetworkServices |
			network.NetworkDNS,
		To: network.Network{
			ID: id, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.20.0.0/16")}}, Rules: vl2.AppendRules(nil, rules),
			Pools:    []network.Pool{{First: netip.MustParseAddr("10.20.1.1"), Last: netip.MustParseAddr("10.20.255.254")}},
			Services: []network.Service{{Name: "dns", Addresses: []netip.Addr{nameServer}, Names: true}}, DNSDomain: "home.zt",
		},
	})
}

// arrive sets the upstream, and waits until both roots know the cluster.
func (g *guest) arrive(forward bool) {
	g.Helper()
	if _, err := g.leader().Upstream.SetUpstream(g.ctx, &admin.UpstreamChange{Planet: g.foreign.AppendBinary(nil), Forward: &forward}); err != nil {
		g.Fatal(err)
	}
	g.until("the foreign roots answer", 20*time.Second, func() bool { return g.status().Answering() == len(g.roots) })
	time.Sleep(time.Second) // they learn the path with the next round trip
}

// anyMember returns a member that runs.
func (g *guest) anyMember() *incarnation {
	return g.hosts[slices.IndexFunc(g.hosts, func(h *host) bool { return h.running() != nil })].running()
}

func (g *guest) status() *admin.Upstream {
	u, _ := g.anyMember().Upstream.Upstream(g.ctx) // never fails
	return u
}

func (g *guest) named(name string) *host {
	return g.hosts[slices.IndexFunc(g.hosts, func(h *host) bool { return h.name == name })]
}

func (g *guest) authorize(s *stock, id vl2.NetworkID, yes bool) {
	g.Helper()
	to := network.Device{Network: id, Address: s.id.Address, Authorized: yes}
	g.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: to}}})
}

// fromMembers returns what the members have sent to the foreign roots since a time.
func (g *guest) fromMembers(since time.Time) (all []received) {
	for _, r := range g.roots {
		all = append(all, r.since(since, func(d *received) bool { return g.owner(d.from) != nil })...)
	}
	return all
}

// relayedFor counts the datagrams that the foreign roots were to relay from or to a device since a time.
func (g *guest) relayedFor(s *stock, since time.Time) (n int) {
	for _, r := range g.roots {
		n += len(r.since(since, func(d *received) bool {
			return d.dest == s.id.Address || d.source == s.id.Address && d.dest != r.id.Address
		}))
	}
	return n
}

// stock is the model of an untouched client behind a NAT.
type stock struct {
	g     *guest
	id    *vl1.SecretIdentity
	place place

	mu      sync.Mutex // guards what follows
	c       *client.Client
	env     client.Env
	nat     sim.NAT
	outside map[netip.AddrPort]udp.Conn
	gone    bool
	parts   *vl1.Assembler

	joined     map[vl2.NetworkID]time.Time // when it asks next
	configured map[vl2.NetworkID]time.Time
	fragments  int
	refused    time.Time // by a controller
	revoked    time.Time // it got the revocation of another device
	answered   time.Time // by the service, or by a ping
}

// stock starts a client in a city, and waits until its roots know it.
func (g *guest) stock(city int) *stock {
	g.Helper()
	s := g.client("1.14", g.foreign, city)
	time.Sleep(2 * time.Second)
	return s
}

func (g *guest) client(family string, planet *vl1.World, city int) *stock {
	g.Helper()
	n := g.stocks
	g.stocks++
	fam, err := client.FamilyByName(family)
	if err != nil {
		g.Fatal(err)
	}
	ip := netip.AddrFrom4([4]byte{10, 201 + byte(n>>8), byte(n), 1})
	s := &stock{
		g: g, id: identities(g, identityOfClients+n, 1)[0], place: g.place(city, false, ip), outside: map[netip.AddrPort]udp.Conn{},
		nat:   sim.NAT{Kind: sim.PortRestricted, Timeout: natForgets.Milliseconds(), External: [2]netip.Addr{ip}, Ports: []uint16{40_000, 40_001, 40_002}},
		parts: vl1.NewAssembler(4, 4), joined: map[vl2.NetworkID]time.Time{}, configured: map[vl2.NetworkID]time.Time{},
	}
	s.env.Send, s.env.Deliver = s.send, s.deliver
	options := client.Options{Family: fam, Identity: s.id, Planet: planet, Seed: g.seed, Sockets: [2]int{2, 0}, Networks: []uint64{uint64(g.id), uint64(g.adopted)}}
	if s.c, err = client.New(options); err != nil {
		g.Fatal(err)
	}
	g.closers = append(g.closers, s.switchOff)
	g.ending.Go(func() {
		for s.do(s.tick); wait.For(g.ctx, 500*time.Millisecond); {
			s.do(s.tick)
		}
	})
	return s
}

func (s *stock) do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.env.Now = time.Now().UnixMilli()
	f()
}

func (s *stock) switchOff() {
	s.do(func() {
		s.gone = true
		for _, conn := range s.outside {
			_ = conn.Close()
		}
	})
}

func (s *stock) tick() {
	s.c.Tick(&s.env)
	for id, due := range s.joined {
		if !time.Now().Before(due) {
			s.joined[id] = time.Now().Add(5 * time.Second)
			s.c.RequestConfig(&s.env, id)
		}
	}
}

func (s *stock) send(_ *client.Client, from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	outside, _ := s.nat.Out(s.env.Now, netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(from)), to)
	if s.gone || ttl != 0 {
		return
	}
	conn := s.outside[outside]
	if conn == nil {
		var err error
		if conn, err = s.g.udp.Listen(outside, udp.Options{}); err != nil {
			s.g.Error(err)
			return
		}
		s.outside[outside] = conn
		s.g.ending.Go(func() { s.read(conn) })
	}
	_, _ = conn.NewSender(1).Write([]udp.Message{{Buf: b, N: len(b), Addr: to}})
}

func (s *stock) read(conn udp.Conn) {
	batch := []udp.Message{{Buf: make([]byte, vl1.MTU)}}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		for _, m := range batch[:n] {
			s.do(func() {
				if local, open := s.nat.In(s.env.Now, conn.LocalAddr().Port(), false, m.Addr); open {
					s.overhear(slices.Clone(m.Buf[:m.N]), m.Addr)
					s.c.Receive(&s.env, client.Socket(local.Port()), m.Addr, slices.Clone(m.Buf[:m.N]))
				}
			})
		}
	}
}

// overhear reads the packets of controllers, which the model of a client does not.
func (s *stock) overhear(b []byte, from netip.AddrPort) {
	p, _ := vl1.ParsePacket(b)
	if len(b) >= vl1.MinDatagram && vl1.IsFragment(b) {
		s.fragments++
		p = s.parts.Fragment(b, from.Addr(), s.env.Now)
	} else if p != nil && p.Fragmented() {
		p = s.parts.Head(p, from.Addr(), s.env.Now)
	}
	controller := s.g.identity
	if p == nil || p.Source() != controller.Address && p.Source() != s.g.hosted.Address {
		return
	} else if p.Source() == s.g.hosted.Address {
		controller = s.g.hosted
	}
	key, _ := s.id.Agree(&controller.Key)
	if p, _ = devicetest.Open(p, &key); p == nil {
		return
	}
	chunk := p.Payload()
	switch p.Verb() {
	case vl1.VerbOK:
		inRe, _, body, _ := vl1.DecodeOK(p)
		if chunk = body; inRe != vl1.VerbNetworkConfigRequest {
			return
		}
		fallthrough
	case vl1.VerbNetworkConfig:
		id := vl2.NetworkID(binary.BigEndian.Uint64(chunk))
		s.configured[id], s.joined[id] = time.Now(), time.Now().Add(time.Minute)
	case vl1.VerbError:
		if m, _ := vl1.DecodeError(p); m.Code == vl1.ErrorAccessDenied {
			s.refused = time.Now()
		}
	case vl1.VerbNetworkCredentials:
		if withoutCertificate := chunk[0] == 0; withoutCertificate {
			s.revoked = time.Now()
		}
	default:
	}
}

func (s *stock) deliver(c *client.Client, from vl1.Address, _ uint8, data []byte) {
	switch arp := header.ARP(data); {
	case string(data) == "ping":
		_ = c.SendFrame(&s.env, uint64(s.g.id), from, []byte("pong")) // it is in that network
	case string(data) == "pong", arp.IsValid() && arp.Op() == header.ARPReply:
		s.answered = time.Now()
	}
}

// after reports whether one of the times of a client is later than t.
func (s *stock) after(field *time.Time, t time.Time) (yes bool) {
	s.do(func() { yes = field.After(t) })
	return yes
}

func (s *stock) configuredAfter(id vl2.NetworkID, t time.Time) (yes bool) {
	s.do(func() { yes = s.configured[id].After(t) })
	return yes
}

func (s *stock) ask(id vl2.NetworkID) {
	s.do(func() {
		s.joined[id] = time.Now()
		s.tick()
	})
}

// enters joins a network in which it is authorized, and waits for the configuration.
func (s *stock) enters(id vl2.NetworkID, within time.Duration) time.Duration {
	s.g.Helper()
	began := time.Now()
	s.ask(id)
	s.g.until("the device has its configuration", within, func() bool { return s.configuredAfter(id, began) })
	return time.Since(began)
}

// join has a client authorized, and enter a network.
func (s *stock) join(id vl2.NetworkID) *stock {
	s.g.Helper()
	s.g.authorize(s, id, true)
	s.enters(id, 10*time.Second)
	s.g.until("the device has an IP address", 5*time.Second, func() bool { return s.ip(id).IsValid() })
	return s
}

func (s *stock) ip(id vl2.NetworkID) netip.Addr {
	if d, ok := s.g.anyMember().Cluster.View().State().Networks.Device(id, s.id.Address); ok && len(d.Addresses) > 0 {
		return d.Addresses[0]
	}
	return netip.Addr{}
}

// findsService asks for the MAC of the name server four times a second, and returns how long the first answer took. A DNS query takes the
// same way, but the IP stack that answers it cannot run in virtual time.
func (s *stock) findsService(id vl2.NetworkID, within time.Duration) time.Duration {
	s.g.Helper()
	request, mac := make(header.ARP, header.ARPSize), id.MAC(s.id.Address)
	request.SetIPv4OverEthernet()
	request.SetOp(header.ARPRequest)
	copy(request.HardwareAddressSender(), mac[:])
	copy(request.ProtocolAddressSender(), s.ip(id).AsSlice())
	copy(request.ProtocolAddressTarget(), nameServer.AsSlice())
	return s.repeat("the service answers", within, func() {
		_ = s.c.SendEthernet(&s.env, uint64(id), s.g.root().Address, uint16(header.ARPProtocolNumber), request) // it is in that network
	})
}

func (s *stock) pings(other *stock, within time.Duration) {
	s.g.Helper()
	s.repeat("a ping is answered", within, func() { _ = s.c.SendFrame(&s.env, uint64(s.g.id), other.id.Address, []byte("ping")) })
}

func (s *stock) repeat(what string, within time.Duration, send func()) time.Duration {
	s.g.Helper()
	began, next := time.Now(), time.Now()
	s.g.until(what, within, func() bool {
		if !time.Now().Before(next) {
			next = next.Add(time.Second / 4)
			s.do(send)
		}
		return s.after(&s.answered, began)
	})
	return time.Since(began)
}

// member returns the member to which the client sends its packets for an identity, or nil.
func (s *stock) member(identity vl1.Address) *host {
	var at netip.AddrPort
	s.do(func() { at, _ = s.c.Route(identity, s.env.Now) })
	return s.g.owner(at)
}

// block stops all packets between the client and the members, or ends that.
func (s *stock) block(blocked bool) *stock {
	for _, h := range s.g.hosts {
		s.g.part(h.place, s.place, blocked)
		s.g.part(s.place, h.place, blocked)
	}
	return s
}
