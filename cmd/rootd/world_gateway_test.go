package main

import (
	"context"
	"encoding/binary"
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

var behindGateways = netip.MustParsePrefix("192.168.7.0/24")

// kernelRoutes are the routes of a device. As in clients, a target that it has already keeps its gateway.
type kernelRoutes struct {
	via  map[netip.Prefix]netip.Addr
	lost int // how often the route to behindGateways has gone; it does so at each switch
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
	k.via = next
}

// office has two gateways and three other devices. Each member serves some.
type office struct {
	*lan
	pi1, pi2 *laptop
	users    []*laptop

	mu        sync.Mutex // guards unplugged
	unplugged map[netip.Addr]bool
}

func (l *lan) office() *office {
	l.Helper()
	o := &office{lan: l, unplugged: map[netip.Addr]bool{}}
	join := func(n int) *laptop {
		d := l.device(l.hosts[n%len(l.hosts)], false)
		d.hasStandby = true
		joined, _ := l.joinAs(d)
		return joined
	}
	o.pi1, o.pi2, o.users = join(0), join(1), []*laptop{join(0), join(1), join(2)}
	route := network.GatewayRoute{Target: behindGateways, Through: []vl1.Address{o.pi1.id.Address, o.pi2.id.Address}}
	l.change(&fsm.Network{Change: network.Change{
		Set: network.NetworkGatewayRoutes, To: network.Network{ID: l.id, GatewayRoutes: []network.GatewayRoute{route}},
	}})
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
	d, _ := o.users[0].at.running().cluster.View().State().Networks.Device(o.id, gateway.id.Address)
	o.until("all devices use "+d.Addresses[0].String(), limit, func() bool {
		return !slices.ContainsFunc(o.users, func(u *laptop) bool {
			u.mu.Lock()
			defer u.mu.Unlock()
			return u.routes.via[behindGateways] != d.Addresses[0]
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
		for r := range o.users[0].at.running().cluster.View().State().AuditRecords() {
			o.Log(time.UnixMilli(r.Time).UTC(), r.What)
		}
	}
}

func (o *office) stateOf(d *laptop) string {
	for _, g := range o.leader().networks.Gateways() {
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
		o.await(o.pi1, 8*time.Minute+10*time.Second)
		time.Sleep(10 * time.Second)
		o.wantSwitches("after it has stayed well", 1)
		r.got("/all device.gateway_up")

		o.pi1.device.mu.Lock()
		o.pi1.joined = nil // it runs on, but has left the network
		o.pi1.device.mu.Unlock()
		o.await(o.pi2, 20*time.Second)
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
		cut := func(isCut bool) {
			for _, other := range o.hosts {
				if other != member {
					o.cut(member, other, isCut)
					o.cut(other, member, isCut)
				}
			}
		}
		heal := func(when string) {
			time.Sleep(time.Minute)
			o.dropAlso(func(_, _ netip.Addr) bool { return false })
			cut(false)
			o.settle()
			time.Sleep(2 * time.Minute)
			o.wantSwitches(when, 0)
			if state := o.stateOf(o.pi1); state != admin.GatewayUp {
				o.Errorf("%s: the gateway is %s", when, state)
			}
		}
		o.dropAlso(deaf)
		heal("cut off from its devices")
		cut(true)
		heal("cut off from the other members")
		cut(true)
		o.dropAlso(deaf)
		heal("cut off from all")
	})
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
		o.dropAlso(func(_, _ netip.Addr) bool { return rnd.IntN(100) < 2 })
		time.Sleep(10 * time.Minute)
		o.wantSwitches("with 2 % loss", 0)

		o.dropAlso(func(from, to netip.Addr) bool {
			isUser := func(u *laptop) bool { return u.addr.Addr() == from || u.addr.Addr() == to }
			return slices.ContainsFunc(o.users, isUser) && rnd.IntN(100) < 30
		})
		o.plug(o.pi1, false)
		o.await(o.pi2, 2*time.Minute)
		o.wantSwitches("while configurations are lost", 1)
	})
}
