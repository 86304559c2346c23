package world

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// node is a device of a trial that has probes, and to which faults happen.
type node struct {
	*faults.Device
	home *homes.Home
	ip   netip.Addr // in the virtual network

	// The lock of the trial guards these.
	isAsleep      bool
	ponged, arped time.Time
	rootPackets   int           // from and to all servers
	pings, names  *faults.Probe // may be nil
}

// The virtual network of the nodes.
var (
	trialSubnet  = netip.MustParsePrefix("10.99.0.0/16")
	trialDNS     = netip.MustParseAddr("10.99.0.1")
	trialLANHost = behindGateways.Addr().Next()
)

const (
	trialDomain   = "lab.zt"
	trialFamily   = "1.14"
	trialJitter   = 60 // ms
	etherTypeIPv4 = 0x0800

	multicastEvery = 30 * time.Second

	phoneIdentityPause = 10 * time.Second
	// Linux repeats an ARP request each second. It begins again when it has had no answer for this long.
	arpEvery, arpLasts = time.Second, 8 * time.Second
)

func (tr *trial) node(name string) *node {
	return tr.nodes[slices.IndexFunc(tr.nodes, func(n *node) bool { return n.Name == name })]
}

// addHome adds a home at a site. It gives the client what all clients of a trial have.
func (tr *trial) addHome(name, version string, at *site, o homes.HomeOptions) *homes.Home {
	family, err := client.FamilyByName(version)
	tr.fleet.must(err)
	o.Client.Family, o.Client.Planet, o.Client.Jitter = family, cmp.Or(o.Client.Planet, tr.fleet.planet), trialJitter
	wanted := tr.plan.Device
	isTraced := wanted != "" && (wanted == name || wanted == o.Client.Identity.Address.String())
	if isTraced {
		tr.trace = tr.beginTrace(&o)
	}
	tr.Lock()
	tr.sites = append(tr.sites, at)
	tr.Unlock()
	home := tr.fleet.homes.Add(o)
	if isTraced {
		tr.trace.home = home
	}
	return home
}

// addNodes puts the devices of the plan into the first network.
func (tr *trial) addNodes() {
	ids, err := client.Synthetics(rand.NewPCG(tr.plan.Seed, 5), len(tr.plan.Devices))
	tr.fleet.must(err)
	for _, w := range tr.fleet.clusters() {
		w.preload(ids)
	}
	tr.fleet.createNetwork(0)
	tr.fleet.admit(0, ids)
	var nodes []*node
	for i, plan := range tr.plan.Devices {
		plan.Names = plan.Names && isReplay() // only that runtime can run the IP stack of the DNS in virtual time
		nodes = append(nodes, tr.newNode(plan, ids[i], nodes))
	}
	tr.Change(func() { tr.nodes = nodes })
	if gateway := tr.gateway(); gateway != nil {
		route := network.GatewayRoute{Target: behindGateways, Through: []vl1.Address{gateway.home.Address()}}
		tr.fleet.mustChange(&fsm.Network{
			Set: network.NetworkGatewayRoutes, To: network.Network{ID: tr.fleet.network(0), GatewayRoutes: []network.GatewayRoute{route}},
		})
	}
}

// gateway returns nil if there is none.
func (tr *trial) gateway() *node {
	if i := slices.IndexFunc(tr.nodes, func(n *node) bool { return n.Gateway }); i >= 0 {
		return tr.nodes[i]
	}
	return nil
}

func (tr *trial) newNode(plan faults.DevicePlan, id *vl1.SecretIdentity, earlier []*node) *node {
	const usualSockets = 3
	n := &node{}
	tr.Change(func() { n.Device = tr.AddDevice(plan, cmp.Or(plan.Client, trialFamily)) })
	stored, _ := tr.fleet.leader().Cluster.View().State().Networks.Device(tr.fleet.network(0), id.Address)
	n.ip = stored.Addresses[0]
	o := homes.HomeOptions{
		Client: client.Options{
			Identity: id, Networks: []uint64{uint64(tr.fleet.network(0))}, Private: true, Announces: true, Subscribes: true,
			LowBandwidth: plan.LowBandwidth,
		},
		Router: tr.fleet.homes.Linux(plan.NAT), PushesLocal: true,
		Deliver: func(c *client.Client, e *client.Env, from vl1.Address, _ uint8, packet []byte) {
			tr.deliver(n, c, e, from, packet)
		},
	}
	o.ForgetsPeers = plan.NoCache
	if plan.Phone {
		o.Client.Planet, o.Client.IdentityPause = tr.fleet.foreign, phoneIdentityPause.Milliseconds()
	}
	for family, place := range []*labnet.Place{plan.IPv4, plan.IPv6} {
		if place != nil {
			o.Client.Sockets[family] = cmp.Or(plan.Sockets, usualSockets)
		}
	}
	if plan.Relay != "" {
		relay := machines{tr}.server(plan.Relay)
		o.Relay, o.RelayBacksOff, o.Client.TCP = netip.AddrPortFrom(relay.host.v4, relayPort), relay.HasOldLinux, client.TCPFallback
	}
	if plan.OnlyTCP {
		o.Client.TCP = client.OnlyTCP
	}
	places := [2]labnet.Place{*cmp.Or(plan.IPv4, plan.IPv6), *cmp.Or(plan.IPv6, plan.IPv4)}
	at := &site{machine: &n.Machine, places: places, node: n}
	if plan.LAN != "" {
		o.Leaves = func(from netip.AddrPort) { tr.notePort(at, from) }
		if i := slices.IndexFunc(earlier, func(other *node) bool { return other.LAN == plan.LAN }); i >= 0 {
			o.Beside = earlier[i].home
		}
	}
	n.home = tr.addHome(plan.Name, n.Version, at, o)
	if !plan.User {
		tr.printf("device %-9s %v at %v", plan.Name, id.Address, n.home.PublicIPv4())
	}
	return n
}

// startNodes starts the clients within one background tick, and their probes.
func (tr *trial) startNodes() {
	const tick = 5 * time.Second
	random := rand.New(rand.NewPCG(tr.plan.Seed, 6))
	for _, n := range tr.nodes {
		if err := n.home.Start(time.Duration(random.Int64N(int64(tick)))); err != nil {
			tr.fleet.Fatal(err)
		}
	}
	time.Sleep(tick)
	probes := tr.AddProbes()
	tr.Change(func() {
		for _, p := range probes {
			if n := tr.node(p.From.Name); p.To == nil {
				n.names = p
			} else {
				n.pings = p
			}
		}
	})
	tr.fleet.ending.Go(func() {
		for tick := 0; wait.For(tr.ctx, faults.PingEvery); tick++ {
			for _, p := range probes {
				if tr.IsDue(p, tick) {
					tr.ask(p)
				}
			}
			tr.multicast(tick)
			tr.trace.observe()
		}
	})
}

// multicast lets the nodes whose turn it is send to all others.
func (tr *trial) multicast(tick int) {
	const ticks = int(multicastEvery / faults.PingEvery)
	const first = int(10 * time.Second / faults.PingEvery) // all clients have subscribed by then
	allHosts := [6]byte{0x01, 0x00, 0x5e, 0, 0, 1}
	for i, n := range tr.nodes {
		if n.Multicasts && tick >= first && (tick-first)%ticks == i%ticks {
			packet := homes.UDP(netip.AddrPortFrom(n.ip, 5353), netip.MustParseAddrPort("224.0.0.1:5353"), nil)
			n.home.Do(func(c *client.Client, e *client.Env) { c.SendMulticast(e, allHosts, etherTypeIPv4, packet) })
		}
	}
}

// ask sends the question of a probe.
func (tr *trial) ask(p *faults.Probe) {
	from := tr.node(p.From.Name)
	var packet homes.IPv4
	switch {
	case p.To == nil:
		query, _ := new(dns.Msg).SetQuestion(from.home.Address().String()+"."+trialDomain+".", dns.TypeA).Pack() // the name is valid
		packet = homes.UDP(netip.AddrPortFrom(from.ip, 40_000), netip.AddrPortFrom(trialDNS, 53), query)
	case p.To.Gateway:
		packet = homes.Ping(from.ip, trialLANHost)
	default:
		packet = homes.Ping(from.ip, tr.node(p.To.Name).ip)
		tr.resolve(from, tr.node(p.To.Name))
	}
	from.home.Do(func(c *client.Client, e *client.Env) {
		if via, hasRoute := c.Gateway(packet.Destination()); hasRoute {
			_ = c.SendEthernet(e, uint64(tr.fleet.network(0)), tr.owner(via), etherTypeIPv4, packet) // it is in that network
		}
	})
}

// resolve sends the ARP request that would precede a ping between two planets. The cluster learns from it which pair to join.
func (tr *trial) resolve(from, to *node) {
	tr.Lock()
	isDue := from.Phone != to.Phone && time.Since(from.ponged) > arpLasts && time.Since(from.arped) >= arpEvery
	if isDue {
		from.arped = time.Now()
	}
	tr.Unlock()
	if isDue {
		request := make(header.ARP, header.ARPSize)
		copy(request.ProtocolAddressTarget(), to.ip.AsSlice())
		from.home.Do(func(c *client.Client, e *client.Env) { c.SendARP(e, request) })
	}
}

// owner stands in for ARP, which the model lacks.
func (tr *trial) owner(ip netip.Addr) vl1.Address {
	if i := slices.IndexFunc(tr.nodes, func(n *node) bool { return n.ip == ip }); i >= 0 {
		return tr.nodes[i].home.Address()
	}
	if isNextHop := ip != trialDNS; isNextHop { // of the route through the only gateway
		return tr.gateway().home.Address()
	}
	return tr.fleet.root().Address
}

// deliver answers a ping, or notes the answer to a probe.
func (tr *trial) deliver(n *node, c *client.Client, e *client.Env, from vl1.Address, frame []byte) {
	packet, isIPv4 := homes.ParseIPv4(frame)
	if !isIPv4 {
		return
	}
	if pong, isPing := packet.Pong(); isPing {
		_ = c.SendEthernet(e, uint64(tr.fleet.network(0)), from, etherTypeIPv4, pong) // it is in that network
		return
	}
	tr.Lock()
	defer tr.Unlock()
	if packet.IsPong() && n.pings != nil {
		n.ponged = time.Now()
		n.pings.Answer(time.Now())
	}
	if n.names != nil && answersWith(packet.UDPPayload(), n.ip) {
		n.names.Answer(time.Now())
	}
}

func answersWith(message []byte, ip netip.Addr) bool {
	var answer dns.Msg
	if answer.Unpack(message) != nil || len(answer.Answer) != 1 {
		return false
	}
	record, isA := answer.Answer[0].(*dns.A)
	return isA && record.A.Equal(ip.AsSlice())
}

// noteRelay notes through which member a node sends to another. The caller holds the lock.
func (tr *trial) noteRelay(sender *node, to *server, from netip.Addr, datagram []byte) {
	p, err := vl1.ParsePacket(datagram)
	if err == nil && slices.ContainsFunc(tr.nodes, func(n *node) bool { return n.home.Address() == p.Dest() }) {
		sender.Via, sender.ViaIPv6 = to.Member, from.Is6()
	}
}

var behindGateways = netip.MustParsePrefix("192.168.7.0/24")
