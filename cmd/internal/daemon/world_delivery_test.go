package daemon

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

var worldDeliveries = flag.Uint64("world.deliveries", 8, "seeds of TestDeliveryAgainstModel")

var (
	officeSubnet = vl2.Route{Target: netip.MustParsePrefix("10.20.0.0/16")}
	internet     = netip.MustParsePrefix("0.0.0.0/0")
)

const (
	// switchWithin is how long after a change of its gateway a device may lose the route: a member that does not know its routes switches
	// it for 66 s, and may do so when the last push of that time arrives.
	switchWithin = 75 * time.Second
	// pushWithin is how long after its cause a push may come: it may wait for a request, and is then retried.
	pushWithin = 3 * time.Minute
	// renewalRetries is how long a member repeats a renewal that the device has not confirmed.
	renewalRetries = 40 * time.Second
	// modelLag is how much later than a device the model may learn that a gateway has failed or returned.
	modelLag = 200 * time.Millisecond
)

// deliveryModel knows what each device should have, and why it may get a push. It records each configuration that arrives.
type deliveryModel struct {
	*office
	rnd  *rand.Rand
	loss atomic.Int32 // percent, for users

	mu        sync.Mutex // guards the following
	mtu       uint64
	via       map[netip.Prefix]netip.Addr
	switched  map[netip.Prefix][]time.Time
	causes    map[*laptop][]time.Time
	restarted time.Time             // when the last restart of a member began
	renewals  map[*laptop]time.Time // when old certificates were last replaced
	arrivals  []arrival
	heldMTU   map[*laptop]uint64
	history   []string
}

func newDeliveryModel(o *office) *deliveryModel {
	m := &deliveryModel{
		office: o, rnd: rand.New(rand.NewPCG(o.seed, 69)), mtu: vl2.DefaultMTU,
		via:      map[netip.Prefix]netip.Addr{officeSubnet.Target: {}, behindGateways: o.addressOf(o.pi1)},
		switched: map[netip.Prefix][]time.Time{}, causes: map[*laptop][]time.Time{}, heldMTU: map[*laptop]uint64{},
		renewals: map[*laptop]time.Time{},
	}
	losses := rand.New(rand.NewPCG(o.seed, 70))
	o.dropAlso(func(from, to netip.Addr) bool {
		isUser := func(u *laptop) bool { return u.addr.Addr() == from || u.addr.Addr() == to }
		return slices.ContainsFunc(o.users, isUser) && losses.Int32N(100) < m.loss.Load()
	})
	m.changeExit()
	for _, u := range o.users {
		u.mu.Lock()
		u.watch = func(config vl2.Dictionary, isPush bool) { m.record(u, config, isPush) }
		u.mu.Unlock()
	}
	o.ending.Go(func() { m.followGateways(o.ctx) })
	return m
}

func (o *office) addressOf(d *laptop) netip.Addr {
	stored, _ := o.leader().cluster.View().State().Networks.Device(o.id, d.id.Address)
	return stored.Addresses[0]
}

// note adds an event to the history. It is a cause of pushes for the given devices.
func (m *deliveryModel) note(event string, concerns ...*laptop) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.history = append(m.history, time.Now().Format(time.TimeOnly)+" "+event)
	for _, u := range concerns {
		m.causes[u] = append(m.causes[u], time.Now())
	}
}

func (m *deliveryModel) setVia(target netip.Prefix, via netip.Addr) {
	m.note(fmt.Sprint(target, " via ", via), m.users...)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.via[target], m.switched[target] = via, append(m.switched[target], time.Now())
}

// followGateways takes the gateway of the LAN from the leader.
func (m *deliveryModel) followGateways(ctx context.Context) {
	for last := m.addressOf(m.pi1); wait.For(ctx, modelLag); {
		for _, h := range m.hosts {
			running := h.running()
			if running == nil || !running.cluster.IsLeader() {
				continue
			}
			chosen := running.networks.Bindings(m.id, m.users[0].id.Address)[0].Gateway
			next := m.addresses[string(m.id.MAC(chosen))]
			if next != last {
				m.setVia(behindGateways, next)
				last = next
			}
		}
	}
}

// arrival is a configuration that a device has got.
type arrival struct {
	at     time.Time
	device *laptop
	isPush bool
	lost   []netip.Prefix // routes that it has taken away, although they were right

	isRenewal bool // of certificates that have become old, or a retry of that
}

// record is called with the lock of the device held.
func (m *deliveryModel) record(u *laptop, config vl2.Dictionary, isPush bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.heldMTU[u] = config.Uint("mtu")
	a := arrival{at: time.Now(), device: u, isPush: isPush}
	if m.isDueForRenewal(u) { // the answer to a request may also overtake such a push
		m.renewals[u] = a.at
	}
	a.isRenewal = a.at.Sub(m.renewals[u]) <= renewalRetries
	next := kernelRoutes{via: u.routes.via}
	next.configure(config)
	// A request names its routes only by a digest. So a member cannot tell which of them are stale, and removes all.
	namesStaleRoutes := !isPush && !maps.Equal(m.resolve(u), m.via)
	for target, via := range u.routes.via {
		_, stays := next.via[target]
		if !stays && via == m.via[target] && !namesStaleRoutes {
			a.lost = append(a.lost, target)
		}
		if !stays && u.routes.isNextHop(via) {
			m.Errorf("%s: device %d loses its route to %s, although it has a next hop", a.at.Format(time.TimeOnly), u.n, target)
		}
	}
	m.arrivals = append(m.arrivals, a)
}

// isDueForRenewal reports whether a member may call a device, and find its certificates old. A member calls the devices that have not
// asked it: after a restart or a failover, or if requests were lost.
func (m *deliveryModel) isDueForRenewal(u *laptop) bool {
	isOld := time.Now().UnixMilli()-u.issued > u.window*3/16 // the shortest time for which a member uses a certificate
	return isOld && (time.Since(m.restarted) <= pushWithin || time.Since(u.last) > time.Minute)
}

func (m *deliveryModel) judgeArrivals() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.arrivals {
		follows := func(causes []time.Time, within time.Duration) bool {
			return slices.ContainsFunc(causes, func(cause time.Time) bool { return a.at.Sub(cause) >= -modelLag && a.at.Sub(cause) <= within })
		}
		at := a.at.Format(time.TimeOnly)
		if a.isPush && !a.isRenewal && !follows(m.causes[a.device], pushWithin) {
			m.Errorf("%s: device %d gets a push without a reason", at, a.device.n)
		}
		for _, target := range a.lost {
			if !follows(m.switched[target], switchWithin) {
				m.Errorf("%s: device %d loses its route to %s, although its gateway has not changed", at, a.device.n, target)
			}
		}
	}
	m.arrivals = nil
}

func (m *deliveryModel) changeNetwork(set network.Fields, to network.Network) {
	to.ID = m.id
	m.change(&fsm.Network{Change: network.Change{Set: set, To: to}})
}

func (m *deliveryModel) changeMTU() {
	mtu := 1300 + m.rnd.Uint64N(1000)
	m.note(fmt.Sprint("MTU ", mtu), m.users...)
	m.mu.Lock()
	m.mtu = mtu
	m.mu.Unlock()
	m.changeNetwork(network.NetworkMTU, network.Network{MTU: uint16(mtu)})
}

func (m *deliveryModel) changeExit() {
	via := netip.AddrFrom4([4]byte{10, 20, 9, byte(1 + m.rnd.IntN(3))})
	m.setVia(internet, via)
	m.changeNetwork(network.NetworkRoutes, network.Network{Routes: []vl2.Route{officeSubnet, {Target: internet, Via: via}}})
}

// step makes one random thing happen.
func (m *deliveryModel) step() {
	u, h := m.users[m.rnd.IntN(len(m.users))], m.hosts[m.rnd.IntN(len(m.hosts))]
	switch m.rnd.IntN(12) {
	case 0, 1:
		m.changeMTU()
	case 2:
		m.changeExit()
	case 3:
		m.note(fmt.Sprint("device ", u.n, " is renamed"), u)
		to := network.Device{Network: m.id, Address: u.id.Address, Name: fmt.Sprint("name", m.rnd.Uint32())}
		m.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceName, To: to}}})
	case 4:
		out := m.rnd.IntN(3)
		m.note(fmt.Sprint("of the gateways, only number ", out, " is unplugged"))
		m.plug(m.pi1, out != 1)
		m.plug(m.pi2, out != 2)
	case 5, 6:
		m.restart(h)
	case 7, 8, 9:
		m.note(fmt.Sprint("device ", u.n, " moves to ", h.name))
		u.use(h)
	case 10:
		m.loss.Store([]int32{0, 0, 10, 30}[m.rnd.IntN(4)])
		m.note(fmt.Sprint("loss ", m.loss.Load(), " %"))
	case 11:
		m.note(fmt.Sprint("device ", u.n, " sleeps"))
		m.plug(u, false)
		time.Sleep(time.Duration(m.rnd.IntN(90)) * time.Second)
		m.changeExit()
		time.Sleep(time.Duration(m.rnd.IntN(90)) * time.Second)
		m.note(fmt.Sprint("device ", u.n, " wakes up"), u)
		m.plug(u, true)
	}
}

// restart kills a member, and starts it again. The gateways use another one meanwhile, as real clients do.
func (m *deliveryModel) restart(h *host) {
	m.note(h.name + " restarts")
	other := m.hosts[(slices.Index(m.hosts, h)+1)%len(m.hosts)]
	for _, g := range []*laptop{m.pi1, m.pi2} {
		g.use(other)
	}
	time.Sleep(time.Second)
	m.mu.Lock()
	m.restarted = time.Now()
	m.mu.Unlock()
	h.kill()
	time.Sleep(time.Duration(m.rnd.IntN(70)) * time.Second)
	h.start()
	m.settle()
	for _, u := range m.users {
		u.ask(askHello, nil)
	}
}

// isUpToDate reports whether every user has the settings and the routes of the model.
func (m *deliveryModel) isUpToDate() bool {
	return !slices.ContainsFunc(m.users, func(u *laptop) bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.heldMTU[u] != m.mtu || !maps.Equal(m.resolve(u), m.via)
	})
}

// TestDeliveryAgainstModel changes a network while packets are lost, members restart, and devices sleep or change their member. Each
// device ends with the right configuration. None gets a push without a reason, loses a route whose gateway stays, or loses a next hop.
func TestDeliveryAgainstModel(t *testing.T) {
	long(t)
	for i := range *worldDeliveries {
		seed := *worldSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, seed, 3, []int{amsterdam, frankfurt, paris}, func(w *world) {
				ctx, cancel := context.WithCancel(w.Context())
				w.closers = append(w.closers, cancel)
				m := newDeliveryModel(w.lan(ctx).office())
				defer m.logHistory()
				for range 4 {
					m.round()
				}
			})
		})
	}
}

func (m *deliveryModel) round() {
	pauses := []time.Duration{0, 0, 200 * time.Millisecond, 2 * time.Second, 10 * time.Second, 80 * time.Second, pushWithin}
	for range 12 {
		m.step()
		time.Sleep(pauses[m.rnd.IntN(len(pauses))])
	}
	m.loss.Store(0)
	m.note("no more loss")
	time.Sleep(2 * time.Minute)
	m.until("every device has the right configuration", 10*time.Second, m.isUpToDate)
	m.changeMTU()
	m.until("a change reaches every device by a push", 2*time.Second, m.isUpToDate)
	m.judgeArrivals()
}

func (m *deliveryModel) logHistory() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Failed() {
		for _, line := range m.history {
			m.Log(line)
		}
	}
}

// TestUnknownRoutesStay: a change that has nothing to do with gateways takes no route from a device that is new at its member.
func TestUnknownRoutesStay(t *testing.T) {
	inOffice(t, 1, func(o *office) {
		time.Sleep(2 * time.Minute)
		o.hosts[0].kill()
		o.hosts[0].start()
		o.settle()
		for _, d := range o.laptops {
			d.ask(askHello, nil)
		}
		time.Sleep(time.Second)
		o.change(&fsm.Network{Change: network.Change{Set: network.NetworkMTU, To: network.Network{ID: o.id, MTU: 1400}}})
		changed := time.Now()
		o.until("all devices have the change", 8*time.Second, func() bool {
			return !slices.ContainsFunc(o.users, func(u *laptop) bool {
				u.mu.Lock()
				defer u.mu.Unlock()
				return u.last.Before(changed)
			})
		})
		time.Sleep(2 * time.Minute)
		o.wantSwitches("after a restart and a change", 0)
		u := o.users[1]
		u.mu.Lock()
		defer u.mu.Unlock()
		if !u.routes.isNextHop(u.routes.via[behindGateways]) {
			o.Errorf("a Linux device has no next hop: %v", u.routes.via)
		}
	})
}
