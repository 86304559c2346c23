package homes

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
)

// HomeOptions describe a home. Its functions may be nil. They run while all homes are locked, so they must not call a [Home].
type HomeOptions struct {
	Client client.Options // without DualStack
	Router Router
	Relay  netip.AddrPort // the TCP relay, for a client that has one

	// Beside is a home whose LAN and IPv4 NAT this one shares. nil: it has its own.
	Beside *Home
	// PushesLocal makes the client tell its peers the addresses of its machine, as real clients do.
	// An idle crowd has no peers, and saves that.
	PushesLocal bool
	// ForgetsPeers makes the client start without the peers that it has saved.
	ForgetsPeers bool
	// RelayBacksOff is for a relay whose kernel doubles the pause between two retransmissions without a limit.
	RelayBacksOff bool

	Deliver func(c *client.Client, e *client.Env, from vl1.Address, hops uint8, frame []byte)
	Notice  func(client.Notice)
	Trace   func(isSent bool, at netip.AddrPort, p vl1.Packet)
	Leaves  func(from netip.AddrPort) // is called before a datagram leaves the router

	DeliverMulticast func(c *client.Client, e *client.Env, from vl1.Address, frame []byte)
}

// Router has a NAT for each address family. [Homes.Add] gives both their addresses, unless the first has some.
type Router [2]sim.NAT

// Linux returns a model of the lab's router of a kind. It lets in only answers, also for IPv6.
func (hs *Homes) Linux(kind internet.NAT) Router {
	const unanswered, answered = 30_000, 180_000 // ms
	firewall := sim.NAT{Kind: sim.PortRestricted, KeepsPorts: true, Timeout: unanswered, Answered: answered}
	if kind == internet.Forgetful {
		firewall.Answered = unanswered
	}
	if kind == internet.Ordinary {
		firewall.Ports = hs.shuffled // for a second machine with the same port
		return Router{firewall, firewall}
	}
	nat := firewall
	nat.Kind, nat.KeepsPorts, nat.Ports = sim.Symmetric, false, hs.shuffled
	if kind == internet.Counting {
		nat.Ports = hs.ascending
	}
	return Router{nat, firewall}
}

// Home is a machine with a client, behind a router.
type Home struct {
	homes    *Homes
	number   int
	isPlaced bool  // it has chosen its addresses
	first    *Home // of its LAN; that one has the IPv4 NAT
	host     byte  // the last byte of its address there

	// homes.mu guards the rest.
	o         HomeOptions
	client    *client.Client
	isRunning bool
	isAsleep  bool
	ports     [mostSockets]uint16 // all but the first differ with each start
	beside    []*Home             // the others in its LAN, if it is the first
	tickAt    int64               // ms; 0: no tick is scheduled
	tunnel    *tunnel
}

const (
	firstPort   = 9993
	mostSockets = 3 // of each address family
)

// Add adds a home whose client does not run yet. Homes are numbered from 0, in this order.
func (hs *Homes) Add(o HomeOptions) *Home {
	hs.lock()
	defer hs.mu.Unlock()
	h := &Home{homes: hs, number: len(hs.all), o: o}
	h.joinLAN(o.Beside)
	external := o.Router[0].External
	h.isPlaced = external[0].IsValid()
	if !h.isPlaced {
		external = addresses(h.number)
	}
	for family := range h.o.Router {
		nat := &h.o.Router[family]
		nat.External = external
		if len(nat.Ports) > 0 {
			nat.First = hs.random.IntN(len(nat.Ports))
		}
	}
	h.notePlace()
	hs.all = append(hs.all, h)
	return h
}

func (h *Home) notePlace() {
	if h.isPlaced {
		h.homes.placed[h.o.Router[0].External[0]] = h
		h.homes.placed[h.o.Router[1].External[1]] = h
	}
}

// Address returns the address of the client.
func (h *Home) Address() vl1.Address { return h.o.Client.Identity.Address }

// Start starts the client after a delay, with what it has saved.
func (h *Home) Start(after time.Duration) error {
	hs := h.homes
	hs.lock()
	defer hs.mu.Unlock()
	o := h.o.Client
	o.Seed = hs.random.Uint64()
	if h.client != nil {
		o.Planet, o.Saved = h.client.Planet(), h.client.Save()
		if h.o.ForgetsPeers {
			o.Saved = o.Saved.WithoutPeers()
		}
	}
	const lowest, ports = 20_000, 45_500 // as OneService::_getRandomPort chooses
	h.ports[0] = firstPort
	for i := 1; i < max(o.Sockets[0], o.Sockets[1]); i++ {
		h.ports[i] = uint16(lowest + hs.random.IntN(ports))
	}
	if h.o.PushesLocal {
		o.Local = h.localEndpoints()
	}
	c, err := client.New(o)
	if err != nil {
		return err
	}
	c.SetLabel(h.number)
	h.client, h.isRunning = c, true
	h.scheduleTick(hs.env.Now + after.Milliseconds())
	return nil
}

// Stop stops the client.
func (h *Home) Stop() {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	h.isRunning = false
	h.closeTunnel()
}

// Do calls f with the client, unless that is stopped or asleep.
func (h *Home) Do(f func(*client.Client, *client.Env)) {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	if h.isActive() {
		f(h.client, &h.homes.env)
		h.keepTicking()
	}
}

// Inspect calls f with the client that has run last, which must not be changed.
func (h *Home) Inspect(f func(c *client.Client, now int64)) {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	f(h.client, h.homes.env.Now)
}

// InspectAll is [Home.Inspect] for all homes, in the order of their numbers.
func (hs *Homes) InspectAll(f func(number int, c *client.Client, now int64)) {
	hs.lock()
	defer hs.mu.Unlock()
	for number, h := range hs.all {
		f(number, h.client, hs.env.Now)
	}
}

// ChangeRouter calls f with the router.
func (h *Home) ChangeRouter(f func(*Router)) {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	f(&h.o.Router)
	h.notePlace()
}

// PublicIPv4 returns the present address of the router.
func (h *Home) PublicIPv4() (a netip.Addr) {
	h.first.ChangeRouter(func(r *Router) { a = r[0].External[0] })
	return a
}

// Renumber gives the router its next IPv4 address, which ends all connections of that family.
func (h *Home) Renumber() {
	h.first.ChangeRouter(func(r *Router) {
		b := r[0].External[0].As4()
		b[3] = b[3]%250 + 1
		r[0].External[0] = netip.AddrFrom4(b)
		h.forgetIPv4()
	})
}

// RestartRouter makes the router forget all connections.
func (h *Home) RestartRouter() {
	h.first.ChangeRouter(func(*Router) {
		h.forgetIPv4()
		for _, other := range h.lan() {
			other.o.Router[1].Forget()
		}
	})
}

func (h *Home) forgetIPv4() {
	h.first.o.Router[0].Forget()
	for _, other := range h.lan() {
		other.closeTunnel()
	}
}

// Move takes the machine to another LAN.
func (h *Home) Move() {
	h.Renumber()
	h.Do(func(c *client.Client, _ *client.Env) { c.ChangeLAN() })
}

// Suspend puts the machine to sleep, or wakes it.
func (h *Home) Suspend(asleep bool) {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	h.isAsleep = asleep
	if h.isActive() {
		h.scheduleTick(h.homes.env.Now)
		h.awaitRetransmission()
		h.readTunnel()
	}
}

func (h *Home) isActive() bool { return h.isRunning && !h.isAsleep }

func (h *Home) scheduleTick(ms int64) {
	h.tickAt = ms
	h.homes.schedule.add(time.UnixMilli(ms), event{ticks: h})
}

// keepTicking schedules a tick if the client needs one before the next. A client that has not had its first tick is still starting.
func (h *Home) keepTicking() {
	next := min(h.client.Next(), h.homes.env.Now+horizon/2) // in low-bandwidth mode, it lies beyond the horizon
	if next != 0 && (h.tickAt == 0 || next < h.tickAt) {
		h.scheduleTick(next)
	}
}

func (h *Home) tick() {
	now := h.homes.env.Now
	switch {
	case !h.isActive():
		h.tickAt = 0
	case now >= h.tickAt:
		h.tickAt = 0
		h.client.Tick(&h.homes.env)
		h.keepTicking()
	case h.client.Next() == 0: // its start lies beyond the horizon
		h.scheduleTick(h.tickAt)
	}
}
