package world

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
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
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/gateway"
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
	// modelLag is how much later than a device the model may learn that a gateway has failed or returned.
	modelLag = 200 * time.Millisecond

	historyTime = "15:04:05.000"
)

// deliveryModel knows what each device should have, and why it may get a push. It records each configuration that arrives.
type deliveryModel struct {
	*office
	rnd  *rand.Rand
	loss atomic.Int32 // percent, for users
	// hasLooked passes a value to a goroutine that waits, each time that the model has read the gateways from the leader.
	hasLooked chan struct{}

	mu            sync.Mutex // guards the following
	mtu           uint64
	via           map[netip.Prefix]netip.Addr
	switched      map[netip.Prefix][]time.Time
	failures      []time.Time             // at which a spare gateway has failed or returned, or the last one has failed
	routingEvents []time.Time             // switches, and changes in the health of a gateway
	moves         map[*laptop][]time.Time // to another member, by the model or in the log
	causes        []*pushCause
	pushes        []*configPush
	arrivals      []arrival
	lostAnswers   map[*laptop][]time.Time // when datagrams of a user were dropped
	heldMTU       map[*laptop]uint64
	history       []string
}

func newDeliveryModel(o *office) *deliveryModel {
	m := &deliveryModel{
		office: o, rnd: rand.New(rand.NewPCG(o.seed, 69)), mtu: vl2.DefaultMTU,
		via:      map[netip.Prefix]netip.Addr{officeSubnet.Target: {}, behindGateways: o.addressOf(o.pi1)},
		switched: map[netip.Prefix][]time.Time{}, lostAnswers: map[*laptop][]time.Time{}, heldMTU: map[*laptop]uint64{},
		moves: map[*laptop][]time.Time{}, hasLooked: make(chan struct{}),
	}
	losses := rand.New(rand.NewPCG(o.seed, 70))
	o.dropAlso(func(from, to netip.Addr) bool {
		i := slices.IndexFunc(o.users, func(u *laptop) bool { return u.addr.Addr() == from || u.addr.Addr() == to })
		isLost := i >= 0 && losses.Int32N(100) < m.loss.Load()
		if isLost && o.users[i].addr.Addr() == from {
			m.noteLostAnswer(o.users[i])
		}
		return isLost
	})
	for _, u := range o.users {
		u.mu.Lock()
		u.watch = func(config vl2.Dictionary, from netip.Addr, isPush bool) { m.record(u, config, from, isPush) }
		u.mu.Unlock()
	}
	o.ending.Go(func() { m.followGateways(o.ctx) })
	o.ending.Go(func() { m.followAttachments(o.ctx) })
	return m
}

func (o *office) addressOf(d *laptop) netip.Addr {
	stored, _ := o.leader().Cluster.View().State().Networks.Device(o.id, d.id.Address)
	return stored.Addresses[0]
}

func (m *deliveryModel) noteLostAnswer(u *laptop) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lostAnswers[u] = append(m.lostAnswers[u], time.Now())
}

// note adds an event to the history.
func (m *deliveryModel) note(event string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.history = append(m.history, time.Now().Format(historyTime)+" "+event)
}

func (m *deliveryModel) setVia(target netip.Prefix, via netip.Addr) {
	m.note(fmt.Sprint(target, " via ", via))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.via[target], m.switched[target] = via, append(m.switched[target], time.Now())
	m.routingEvents = append(m.routingEvents, time.Now())
}

func (m *deliveryModel) noteFailed(spares gateway.AddressList) {
	m.note(fmt.Sprint("of the spare gateways, these have failed: ", spares.Addresses()))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failures = append(m.failures, time.Now())
}

// followGateways takes the gateway of the LAN and the health of both from the leader.
func (m *deliveryModel) followGateways(ctx context.Context) {
	var lastHealth string
	var lastFailed gateway.AddressList
	for last := m.addressOf(m.pi1); wait.For(ctx, modelLag); {
		for _, h := range m.hosts {
			running := h.running()
			if running == nil || !running.Cluster.IsLeader() {
				continue
			}
			binding := running.Networks.Bindings(m.id, m.users[0].id.Address)[0]
			if binding.Failed != lastFailed {
				m.noteFailed(binding.Failed)
				lastFailed = binding.Failed
			}
			next := m.addresses[string(m.id.MAC(binding.Gateway))]
			if next != last {
				m.setVia(behindGateways, next)
				last = next
			}
			gateways := running.Networks.Admin().Gateways()
			if health := gateways[0].State + ", " + gateways[1].State; health != lastHealth {
				m.note("the gateways are " + health)
				m.mu.Lock()
				m.routingEvents = append(m.routingEvents, time.Now())
				if health == "down, down" { // no switch follows, but a member that has just got a device cannot tell what that holds
					m.failures = append(m.failures, time.Now())
				}
				m.mu.Unlock()
				lastHealth = health
			}
		}
		select {
		case m.hasLooked <- struct{}{}:
		default:
		}
	}
}

// followAttachments notes the moves that the members make by themselves, as when a standby takes a device whose packets are lost.
func (m *deliveryModel) followAttachments(ctx context.Context) {
	last := map[*laptop]table.MemberID{}
	for wait.For(ctx, modelLag) {
		state := m.stateOfLeader()
		for _, u := range m.users {
			var rec table.Record
			if state == nil || !state.PeerKeyless(u.id.Address, &rec) {
				continue
			}
			member, isAttached := state.Attached(&rec, false)
			if isAttached && member != last[u] {
				m.noteMove(u, "is logged at "+state.MemberName(member))
				last[u] = member
			}
		}
	}
}

// stateOfLeader returns nil while no member leads.
func (m *deliveryModel) stateOfLeader() *fsm.State {
	for _, h := range m.hosts {
		if running := h.running(); running != nil && running.Cluster.IsLeader() {
			return running.Cluster.View().State()
		}
	}
	return nil
}

func (m *deliveryModel) noteMove(u *laptop, what string) {
	m.note(fmt.Sprint("device ", u.n, " ", what))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moves[u] = append(m.moves[u], time.Now())
}

// arrival is a configuration that a device has got.
type arrival struct {
	at     time.Time
	device *laptop
	from   netip.Addr
	isPush bool
	lost   []netip.Prefix // routes that it has taken away, although they were right

	isInterim bool // it lacks a route that the device should have
}

// record is called with the lock of the device held.
func (m *deliveryModel) record(u *laptop, config vl2.Dictionary, from netip.Addr, isPush bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.heldMTU[u] = config.Uint("mtu")
	a := arrival{at: time.Now(), device: u, from: from, isPush: isPush}
	next := kernelRoutes{via: u.routes.via}
	next.configure(config)
	for target := range m.via {
		_, hasRoute := next.via[target]
		a.isInterim = a.isInterim || !hasRoute
	}
	// A request names its routes only by a digest. So a member cannot tell which of them are stale, and removes all.
	namesStaleRoutes := !isPush && !maps.Equal(m.resolve(u), m.via)
	for target, via := range u.routes.via {
		_, stays := next.via[target]
		if !stays && via == m.via[target] && !namesStaleRoutes {
			a.lost = append(a.lost, target)
		}
		if !stays && u.routes.isNextHop(via) {
			m.Errorf("%s: device %d loses its route to %s, although it has a next hop", a.at.Format(historyTime), u.n, target)
		}
	}
	m.arrivals = append(m.arrivals, a)
}

func (m *deliveryModel) judgeLostRoutes() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.arrivals {
		for _, target := range a.lost {
			if !follows(m.switched[target], a.at, switchWithin) {
				at := a.at.Format(historyTime)
				m.Errorf("%s: device %d loses its route to %s, although its gateway has not changed", at, a.device.n, target)
			}
		}
	}
}

// changeFor makes a change that is a reason for a push to some devices.
func (m *deliveryModel) changeFor(reason string, c fsm.Command, devices ...*laptop) {
	began := time.Now()
	m.change(c)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, u := range devices {
		m.causes = append(m.causes, &pushCause{reason, u, began, time.Now()})
	}
}

func (m *deliveryModel) changeNetwork(set network.Fields, to network.Network) {
	to.ID = m.id
	m.changeFor("network", &fsm.Network{Set: set, To: to}, m.users...)
}

func (m *deliveryModel) changeMTU() {
	mtu := 1300 + m.rnd.Uint64N(1000)
	m.note(fmt.Sprint("MTU ", mtu))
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
		m.note(fmt.Sprint("device ", u.n, " is renamed"))
		to := network.Device{Network: m.id, Address: u.id.Address, Name: fmt.Sprint("name", m.rnd.Uint32())}
		m.changeFor("device", fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceName, To: to}}}, u)
	case 4:
		out := m.rnd.IntN(3)
		m.note(fmt.Sprint("of the gateways, only number ", out, " is unplugged"))
		m.plug(m.pi1, out != 1)
		m.plug(m.pi2, out != 2)
	case 5, 6:
		m.restart(h)
	case 7, 8, 9:
		m.noteMove(u, "moves to "+h.name)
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
		m.note(fmt.Sprint("device ", u.n, " wakes up"))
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
	<-m.hasLooked // what a leader has found out since the last look would stay unknown until the next one is elected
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
// device ends with the right configuration. None gets a push whose reason is not true, loses a route whose gateway stays, or
// loses a next hop.
func TestDeliveryAgainstModel(t *testing.T) {
	long(t)
	for i := range *worldDeliveries {
		seed := *worldSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inEmptyWorld(t, seed, runDeliveryModel)
		})
	}
}

func runDeliveryModel(w *world) {
	var model atomic.Pointer[deliveryModel] // nil until the office is there
	for _, city := range []int{amsterdam, frankfurt, paris} {
		h := w.addHost(city)
		h.prepare = func(by *incarnation) {
			by.simulation.Log = slog.New(pushLog{by.simulation.Log.Handler(), func(values map[string]string) {
				if m := model.Load(); m != nil {
					m.recordPush(h, by, values)
				}
			}})
		}
		h.start()
		w.until(h.name+" is up", time.Minute, func() bool { return h.running().Cluster.Epoch() != 0 })
	}
	w.settle()
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	m := newDeliveryModel(w.lan(ctx).office())
	model.Store(m)
	defer m.logHistory()
	m.changeExit()
	for range 4 {
		m.round()
	}
	m.judgeLostRoutes()
	w.Logf("reasons of pushes: %v", m.judgePushes())
}

func (m *deliveryModel) round() {
	pauses := []time.Duration{0, 0, 200 * time.Millisecond, 2 * time.Second, 10 * time.Second, 80 * time.Second, 3 * time.Minute}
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
		o.change(&fsm.Network{Set: network.NetworkMTU, To: network.Network{ID: o.id, MTU: 1400}})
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
		for _, u := range o.users {
			u.mu.Lock()
			if !u.routes.isNextHop(u.routes.via[behindGateways]) {
				o.Errorf("device %d has no next hop: %v", u.n, u.routes.via)
			}
			u.mu.Unlock()
		}
	})
}
