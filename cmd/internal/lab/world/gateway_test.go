package world

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// kernelRoutes are the routes of a device. As in clients, a target that it has already keeps its gateway.
type kernelRoutes struct {
	via   map[netip.Prefix]netip.Addr
	macs  map[netip.Addr]string      // of next hops
	bound map[netip.Addr]vl1.Address // the gateways to which the rules bind next hops
	lost  int                        // how often the route to behindGateways has gone, or its next hop has got another MAC
}

// hearFrame takes the MAC of a next hop from an announcement.
func (k *kernelRoutes) hearFrame(payload []byte) {
	const arpReply = "\x08\x06\x00\x01\x08\x00\x06\x04\x00\x02"
	arp, isReply := bytes.CutPrefix(payload[8:], []byte(arpReply))
	if !isReply {
		return
	}
	mac, hop := string(arp[:6]), netip.AddrFrom4([4]byte(arp[6:]))
	if old, known := k.macs[hop]; known && old != mac && hop == k.via[behindGateways] {
		k.lost++
	}
	if k.macs == nil {
		k.macs = map[netip.Addr]string{}
	}
	k.macs[hop] = mac
}

func (l *laptop) setForwarding(isOn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forwards = isOn
}

// forward answers a ping in the name of a host behind the device. The lock of the device is held.
func (l *laptop) forward(payload []byte) {
	if !l.forwards || string(payload[8:10]) != "\x08\x00" {
		return
	}
	answer := slices.Clone(payload)
	ping, pong := payload[10:], answer[10:]
	copy(pong[12:16], ping[16:20])
	copy(pong[16:20], ping[12:16])
	pong[8], pong[20] = 63, 0 // the TTL, and the type of ICMP
	l.send(append(l.Packet(vl1.VerbFrame), answer...))
}

// answerARP answers the root's request for a next hop, as a gateway does. frame begins with its EtherType. The lock of the device is held.
func (l *laptop) answerARP(frame []byte) {
	const header, request, reply = "\x08\x06\x00\x01\x08\x00\x06\x04\x00", "\x01", "\x02"
	arp, isRequest := bytes.CutPrefix(frame, []byte(header+request))
	if !isRequest || l.lacksNextHop {
		return
	}
	asker, hop := arp[:10], arp[16:20]
	p := binary.BigEndian.AppendUint64(l.Packet(vl1.VerbFrame), uint64(l.in))
	l.send(append(p, slices.Concat([]byte(header+reply), l.in.MAC(l.id.Address), hop, asker)...))
}

// isNextHop reports whether a via was announced.
func (k *kernelRoutes) isNextHop(via netip.Addr) bool { return k.macs[via] != "" }

// resolve returns the routes of a device with the address of a gateway in place of each next hop. The lock of the device is held.
func (o *office) resolve(u *laptop) map[netip.Prefix]netip.Addr {
	routes := maps.Clone(u.routes.via)
	for target, via := range routes {
		gateway, isBound := u.routes.bound[via]
		rulesAgree := !isBound || string(o.id.MAC(gateway)) == u.routes.macs[via]
		if address, known := o.addresses[u.routes.macs[via]]; known && rulesAgree {
			routes[target] = address
		}
	}
	return routes
}

func (k *kernelRoutes) configure(config vl2.Dictionary) {
	next := map[netip.Prefix]netip.Addr{}
	b, _ := config.Bytes("RT")
	address := func() (ip netip.Addr, bits int) {
		size := map[byte]int{4: 4, 6: 16}[b[0]]
		if b = b[1:]; size > 0 {
			ip, _ = netip.AddrFromSlice(b[:size])
			bits, b = int(binary.BigEndian.Uint16(b[size:])), b[size+2:]
		}
		return ip, bits
	}
	for ; len(b) > 0; b = b[4:] {
		target := netip.PrefixFrom(address())
		next[target], _ = address()
		if via, has := k.via[target]; has {
			next[target] = via
		}
	}
	if k.via[behindGateways].IsValid() && !next[behindGateways].IsValid() {
		k.lost++
	}
	k.via, k.bound = next, boundHops(config)
}

// boundHops returns the gateways that get a copy of the ARP requests for next hops.
func boundHops(config vl2.Dictionary) map[netip.Addr]vl1.Address {
	encoded, _ := config.Bytes("R")
	rules, _ := vl2.DecodeRules(encoded)
	bound := map[netip.Addr]vl1.Address{}
	var hop [4]byte
	for _, r := range rules {
		if r.Type == vl2.MatchInteger {
			binary.BigEndian.PutUint32(hop[:], uint32(r.From))
		}
		if r.Type == vl2.ActionTee {
			bound[netip.AddrFrom4(hop)] = r.Address
		}
	}
	return bound
}

// office has two gateways and three other devices. Each member serves some. The first user runs Windows, and the others Linux.
type office struct {
	*lan
	pi1, pi2  *laptop
	users     []*laptop
	addresses map[string]netip.Addr // of the gateways, by MAC

	mu        sync.Mutex // guards unplugged
	unplugged map[netip.Addr]bool
}

func (l *lan) office() *office {
	l.Helper()
	o := &office{lan: l, unplugged: map[netip.Addr]bool{}}
	join := func(n int, os string) *laptop {
		d := l.device(l.hosts[n%len(l.hosts)], false)
		d.hasStandby = true
		joined, _ := l.joinWithOS(d, os)
		return joined
	}
	const linux = "linux/x86_64"
	o.pi1, o.pi2, o.users = join(0, linux), join(1, linux), []*laptop{join(0, "windows/x86_64"), join(1, linux), join(2, linux)}
	o.addresses = map[string]netip.Addr{}
	for _, g := range []*laptop{o.pi1, o.pi2} {
		o.addresses[string(l.id.MAC(g.id.Address))] = o.addressOf(g)
	}
	route := network.GatewayRoute{Target: behindGateways, Through: []vl1.Address{o.pi1.id.Address, o.pi2.id.Address}}
	l.change(&fsm.Network{
		Set: network.NetworkGatewayRoutes, To: network.Network{ID: l.id, GatewayRoutes: []network.GatewayRoute{route}},
	})
	o.dropAlso(func(_, _ netip.Addr) bool { return false })
	time.Sleep(40 * time.Second) // each device has its standby by then
	o.await(o.pi1, time.Second)
	o.switches()
	return o
}

func inOffice(t *testing.T, members int, f func(*office)) {
	t.Helper()
	inWorld(t, 1, members, []int{amsterdam, frankfurt, paris}[:members], func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		f(w.lan(ctx).office())
	})
}

// dropAlso drops some datagrams between devices and members, beside those of unplugged devices.
func (o *office) dropAlso(drops func(from, to netip.Addr) bool) {
	o.setFirewall(func(from, to netip.AddrPort, betweenMembers bool) bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		return !betweenMembers && (o.unplugged[from.Addr()] || o.unplugged[to.Addr()] || drops(from.Addr(), to.Addr()))
	})
}

func (o *office) plug(d *laptop, isIn bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unplugged[d.addr.Addr()] = !isIn
}

// await waits until all users have their route through a gateway.
func (o *office) await(gateway *laptop, limit time.Duration) {
	o.Helper()
	d, _ := o.users[0].at.running().Cluster.View().State().Networks.Device(o.id, gateway.id.Address)
	o.until("all devices use "+d.Addresses[0].String(), limit, func() bool {
		return !slices.ContainsFunc(o.users, func(u *laptop) bool {
			u.mu.Lock()
			defer u.mu.Unlock()
			return o.resolve(u)[behindGateways] != d.Addresses[0]
		})
	})
}

// switches returns the largest number of times that a user has changed its gateway, or lost the route, since the last call.
func (o *office) switches() (most int) {
	for _, u := range o.users {
		u.mu.Lock()
		most, u.routes.lost = max(most, u.routes.lost), 0
		u.mu.Unlock()
	}
	return most
}

func (o *office) wantSwitches(when string, want int) {
	o.Helper()
	if got := o.switches(); got != want {
		o.Errorf("%s: devices have switched %d times, want %d", when, got, want)
		for r := range o.users[0].at.running().Cluster.View().State().AuditRecords() {
			o.Log(time.UnixMilli(r.Time).UTC(), r.What)
		}
	}
}

func (o *office) stateOf(d *laptop) string {
	for _, g := range o.leader().Networks.Gateways() {
		if g.Address == d.id.Address {
			return g.State
		}
	}
	return ""
}

func TestGatewayFailsAndReturns(t *testing.T) {
	withWebhooks(t, 1, func(l *lan, r *receiver) {
		o := l.office()
		o.plug(o.pi1, false)
		o.await(o.pi2, 4*time.Second)
		time.Sleep(10 * time.Second)
		r.got("/all device.gateway_down")

		for range 3 { // it comes and goes
			o.plug(o.pi1, true)
			time.Sleep(30 * time.Second)
			o.plug(o.pi1, false)
			time.Sleep(10 * time.Second)
		}
		o.wantSwitches("while the first gateway flaps", 1)
		o.plug(o.pi1, true)
		time.Sleep(8*time.Minute + 20*time.Second)
		o.wantSwitches("after it has stayed well", 0)
		r.got("/all device.gateway_up")

		o.pi2.device.mu.Lock()
		o.pi2.joined = nil // it runs on, but has left the network
		o.pi2.device.mu.Unlock()
		o.await(o.pi1, 20*time.Second)
	})
}

func TestGatewayStopsForwarding(t *testing.T) {
	inOffice(t, 1, func(o *office) {
		forward := func(first, second bool, lasts time.Duration) {
			o.pi1.setForwarding(first)
			o.pi2.setForwarding(second)
			time.Sleep(lasts)
		}
		forward(true, true, 20*time.Second)
		forward(false, false, 30*time.Second)
		forward(true, true, 20*time.Second)
		o.wantSwitches("after the hosts behind both were off", 0)
		forward(false, true, 9*time.Second)
		o.await(o.pi2, time.Second)
		if state := o.stateOf(o.pi1); state != admin.GatewayNotForwarding {
			o.Errorf("the gateway is %s", state)
		}
		forward(true, true, 90*time.Second)
		o.wantSwitches("after the first one forwards again", 1)
		if state := o.stateOf(o.pi1); state != admin.GatewayUp {
			o.Errorf("the gateway is %s", state)
		}
	})
}

func (o *office) setRoutes(routes ...network.GatewayRoute) {
	o.change(&fsm.Network{Set: network.NetworkGatewayRoutes, To: network.Network{ID: o.id, GatewayRoutes: routes}})
}

func TestDevicesLeaveASpareAfterTheHoldDown(t *testing.T) {
	inOffice(t, 1, func(o *office) {
		o.setRoutes(network.GatewayRoute{
			Target: behindGateways, Through: []vl1.Address{o.pi1.id.Address}, Else: []vl1.Address{o.pi2.id.Address},
		})
		o.plug(o.pi1, false)
		o.await(o.pi2, 4*time.Second)
		o.plug(o.pi1, true)
		time.Sleep(55 * time.Second)
		o.wantSwitches("during the hold-down", 1)
		o.await(o.pi1, 15*time.Second)
	})
}

// TestDefaultRouteOutlivesItsExitNodes: without an exit node, the route stays until an operator removes it, also through a restart.
func TestDefaultRouteOutlivesItsExitNodes(t *testing.T) {
	inOffice(t, 1, func(o *office) {
		wantRoute := func(when string, want bool) {
			time.Sleep(70 * time.Second)
			for _, u := range o.users {
				u.mu.Lock()
				if u.routes.via[internet].IsValid() != want {
					o.Errorf("%s: device %d has %v", when, u.n, u.routes.via)
				}
				u.mu.Unlock()
			}
		}
		o.setRoutes(network.GatewayRoute{Target: internet, Through: []vl1.Address{o.pi1.id.Address}})
		wantRoute("with an exit node", true)
		o.changeAt(o.hosts[0], o.pi1.authorized(false))
		wantRoute("after its access has ended", true)
		o.changeAt(o.hosts[0], o.pi1.forgotten())
		o.hosts[0].kill()
		o.hosts[0].start()
		o.settle()
		wantRoute("after it is forgotten", true)
		o.setRoutes()
		wantRoute("after the route is removed", false)
	})
}

func TestGatewayFailsWithItsMember(t *testing.T) {
	long(t)
	inOffice(t, 3, func(o *office) {
		dead := o.pi1.at
		dead.kill()
		o.plug(o.pi1, false)
		time.Sleep(8 * time.Second)
		if state := o.stateOf(o.pi1); state != admin.GatewayDown {
			o.Errorf("the gateway is %s", state)
		}
		o.users[0].use(o.hosts[1]) // it has missed the push
		o.await(o.pi2, 6*time.Second)
		o.wantSwitches("with its member", 1)
	})
}

func TestCutOffMemberSwitchesNobody(t *testing.T) {
	long(t)
	inOffice(t, 3, func(o *office) {
		member := o.pi1.at
		deaf := func(from, to netip.Addr) bool { return from == member.v4 || to == member.v4 }
		heal := func(when string) {
			time.Sleep(time.Minute)
			o.dropAlso(func(_, _ netip.Addr) bool { return false })
			o.isolate(member, false)
			o.settle()
			time.Sleep(2 * time.Minute)
			o.wantSwitches(when, 0)
			if state := o.stateOf(o.pi1); state != admin.GatewayUp {
				o.Errorf("%s: the gateway is %s", when, state)
			}
			o.pi1.use(member) // it has followed the offer of its standby
			time.Sleep(time.Minute)
		}
		o.dropAlso(deaf)
		heal("cut off from its devices")
		o.isolate(member, true)
		heal("cut off from the other members")
		o.isolate(member, true)
		o.dropAlso(deaf)
		heal("cut off from all")
	})
}

// TestReturningMemberSwitchesNobody: a member that was cut off has a majority again one second before it reaches the gateway and the
// member that has taken the gateway.
func TestReturningMemberSwitchesNobody(t *testing.T) {
	long(t)
	for name, reachedFirst := range map[string]int{"m2 first": 1, "m3 first": 2} { // either may have taken the gateway
		t.Run(name, func(t *testing.T) {
			inOffice(t, 3, func(o *office) {
				member := o.pi1.at
				o.isolate(member, true)
				o.dropAlso(func(from, to netip.Addr) bool { return from == member.v4 || to == member.v4 })
				time.Sleep(time.Minute)

				o.cut(member, o.hosts[reachedFirst], false)
				o.cut(o.hosts[reachedFirst], member, false)
				time.Sleep(time.Second)
				o.isolate(member, false)
				o.dropAlso(func(_, _ netip.Addr) bool { return false })
				o.settle()
				time.Sleep(10 * time.Second)
				o.wantSwitches("after the member has returned", 0)

				o.plug(o.pi1, false) // a real failure still counts
				o.await(o.pi2, 5*time.Second)
			})
		})
	}
}

func TestLoneMemberLosesItsUplink(t *testing.T) {
	inOffice(t, 1, func(o *office) {
		for _, outage := range []time.Duration{10 * time.Second, 2 * time.Minute} {
			o.dropAlso(func(_, _ netip.Addr) bool { return true })
			time.Sleep(outage)
			o.plug(o.pi1, false) // the second one is heard first
			o.dropAlso(func(_, _ netip.Addr) bool { return false })
			time.Sleep(time.Second + outage/30)
			o.plug(o.pi1, true)
			time.Sleep(80 * time.Second)
			o.wantSwitches("after "+outage.String(), 0)
		}
	})
}

func TestRoutesStayWithoutQuorum(t *testing.T) {
	long(t)
	inOffice(t, 3, func(o *office) {
		o.plug(o.pi1, false)
		o.await(o.pi2, 5*time.Second)
		time.Sleep(2 * time.Minute) // a device that comes to a member in the minute after a switch gets its route anew
		for _, d := range o.laptops {
			d.use(o.hosts[2])
		}
		o.hosts[0].kill()
		o.hosts[1].kill()
		o.plug(o.pi2, false)
		time.Sleep(5 * time.Minute)
		o.hosts[2].kill()
		o.hosts[2].start()
		time.Sleep(5 * time.Minute)
		o.await(o.pi2, time.Second)
		o.wantSwitches("without a quorum", 1)
	})
}

func TestNoSwitchInLoss(t *testing.T) {
	long(t)
	inOffice(t, 3, func(o *office) {
		rnd := rand.New(rand.NewPCG(o.seed, 56))
		o.dropAlso(func(_, _ netip.Addr) bool { return rnd.IntN(100) < 5 })
		time.Sleep(time.Hour)
		o.wantSwitches("with 5 % loss", 0)

		o.dropAlso(func(from, to netip.Addr) bool {
			isUser := func(u *laptop) bool { return u.addr.Addr() == from || u.addr.Addr() == to }
			return slices.ContainsFunc(o.users, isUser) && rnd.IntN(100) < 30
		})
		o.plug(o.pi1, false)
		o.await(o.pi2, 2*time.Minute)
		o.wantSwitches("while configurations are lost", 1)
	})
}
