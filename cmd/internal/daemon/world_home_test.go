package daemon

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	homeNetwork   = 1
	homeSockets   = 2
	portsPerStart = 100
	pingEvery     = 500 * time.Millisecond
)

// home is the model of a real client behind a router of its own. It answers pings, and may ping one other home.
type home struct {
	w      *world
	number int
	place  place
	done   chan struct{}

	mu      sync.Mutex // guards what follows
	c       *client.Client
	options client.Options
	starts  uint16 // of the client, after the first
	env     client.Env
	nat     sim.NAT
	outside map[netip.AddrPort]udp.Conn // the sockets of the router
	target  vl1.Address                 // of its pings; 0: none
	lastAt  time.Time                   // of the last answer to a ping
	longest time.Duration               // between two answers
	noIPv6  bool                        // its router drops IPv6
	relayed bool                        // the last answer came through a root
}

// addHomeIn starts a client of a version family behind a NAT.
func (w *world) addHomeIn(city, number int, family string, nat sim.NATKind, v6 bool) *home {
	w.Helper()
	fam, err := client.FamilyByName(family)
	if err != nil {
		w.Fatal(err)
	}
	h := &home{w: w, number: number, done: make(chan struct{}), outside: map[netip.AddrPort]udp.Conn{}}
	options := client.Options{
		Family: fam, Identity: identities(w, identityOfClients+number, 1)[0], Planet: w.leader().cluster.View().State().Planet.World,
		Seed: w.seed, Sockets: [2]int{homeSockets, 0}, Networks: []uint64{homeNetwork}, Jitter: 60, Announces: true,
	}
	h.nat = sim.NAT{Kind: nat, Timeout: natForgets.Milliseconds()}
	for port := range uint16(500) {
		h.nat.Ports = append(h.nat.Ports, 40_000+port)
	}
	var addresses []netip.Addr
	for i := range byte(8) {
		addresses = append(addresses, netip.AddrFrom4([4]byte{w.firstOctet, 200, byte(number), i + 1}))
	}
	h.nat.External = [2]netip.Addr{addresses[0], netip.AddrFrom16([16]byte{0: 0xfd, 1: 200, 14: byte(number), 15: 1})}
	h.place = w.place(city, false, append(addresses, h.nat.External[1])...)
	if v6 {
		options.Sockets[1] = 1
	}
	h.options, h.env.Send, h.env.Deliver = options, h.send, h.deliver
	if h.c, err = client.New(options); err != nil {
		w.Fatal(err)
	}
	w.ending.Go(h.live)
	w.closers = append(w.closers, h.leave)
	return h
}

// do runs f between two events of the client.
func (h *home) do(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.env.Now = time.Now().UnixMilli()
	f()
}

func (h *home) leave() {
	h.do(func() {
		close(h.done)
		for _, conn := range h.outside {
			_ = conn.Close()
		}
	})
}

func (h *home) live() {
	tick := time.NewTicker(pingEvery)
	defer tick.Stop()
	for {
		h.do(func() {
			h.c.Tick(&h.env)
			if h.target != 0 {
				_ = h.c.SendFrame(&h.env, homeNetwork, h.target, []byte("ping")) // fails only for another network
			}
		})
		select {
		case <-h.done:
			return
		case <-tick.C:
		}
	}
}

func (h *home) deliver(c *client.Client, from vl1.Address, hops uint8, data []byte) {
	if string(data) == "ping" {
		_ = c.SendFrame(&h.env, homeNetwork, from, []byte("pong"))
		return
	}
	h.longest, h.lastAt, h.relayed = max(h.longest, time.Since(h.lastAt)), time.Now(), hops > 0
}

func (h *home) send(_ *client.Client, from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	inside := netip.AddrPortFrom(netip.IPv4Unspecified(), h.portOf(from))
	if to.Addr().Is6() {
		inside = netip.AddrPortFrom(netip.IPv6Unspecified(), h.portOf(from))
	}
	outside, _ := h.nat.Out(h.env.Now, inside, to)
	select {
	case <-h.done:
		return
	default:
	}
	conn := h.outside[outside]
	if conn == nil {
		var err error
		if conn, err = h.w.udp.Listen(outside, udp.Options{}); err != nil {
			h.w.Error(err)
			return
		}
		h.outside[outside] = conn
		h.w.ending.Go(func() { h.read(conn) })
	}
	if ttl == 0 && !(h.noIPv6 && to.Addr().Is6()) {
		_, _ = conn.NewSender(1).Write([]udp.Message{{Buf: b, N: len(b), Addr: to}})
	}
}

func (h *home) read(conn udp.Conn) {
	batch, at := []udp.Message{{Buf: make([]byte, vl1.MTU)}}, conn.LocalAddr()
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		for _, m := range batch[:n] {
			h.do(func() {
				local, open := h.nat.In(h.env.Now, at.Port(), at.Addr().Is6(), m.Addr)
				socket := client.Socket(local.Port() % portsPerStart)
				bound := h.portOf(socket) == local.Port()
				if open && bound && !(h.noIPv6 && at.Addr().Is6()) && slices.Contains(h.nat.External[:], at.Addr()) {
					h.c.Receive(&h.env, socket, m.Addr, slices.Clone(m.Buf[:m.N]))
				}
			})
		}
	}
}

// portOf returns the local port of a socket. Only the first one is the same after a restart.
func (h *home) portOf(s client.Socket) uint16 {
	if s == 0 {
		return 0
	}
	return h.starts*portsPerStart + uint16(s)
}

func (h *home) restartClient() {
	h.do(func() {
		h.starts++
		h.options.Seed++
		var err error
		if h.c, err = client.New(h.options); err != nil {
			h.w.Error(err)
		}
	})
}

// restartRouter gives the client other ports of the same address.
func (h *home) restartRouter() { h.do(h.nat.Forget) }

// forgetRoot makes a symmetric NAT forget its mappings for the members of one root.
func (h *home) forgetRoot(root *world) {
	h.do(func() { h.nat.ForgetIf(func(remote netip.AddrPort) bool { return root.owner(remote) != nil }) })
}

// renumber gives the router the next address.
func (h *home) renumber() {
	h.do(func() {
		h.nat.External[0] = h.nat.External[0].Next()
		h.nat.Forget()
	})
}

// renumberIPv4 is the same, but IPv6 goes on.
func (h *home) renumberIPv4() { h.do(func() { h.nat.External[0] = h.nat.External[0].Next() }) }

func (h *home) breakIPv6() { h.do(func() { h.noIPv6 = true }) }

// renumberBack gives the router the address that it had before.
func (h *home) renumberBack() {
	h.do(func() {
		h.nat.External[0] = h.nat.External[0].Prev()
		h.nat.Forget()
	})
}

// changeLAN takes the client to another router.
func (h *home) changeLAN() {
	h.renumber()
	h.do(func() { h.c.ChangeLAN() })
}

func (h *home) ping(other *home) {
	h.do(func() { h.target, h.lastAt = other.c.Address(), time.Now() })
}

// outage returns the longest time without an answer to its pings since the last call, and whether the last answer was relayed.
func (h *home) outage() (longest time.Duration, relayed bool) {
	h.do(func() {
		longest, relayed = max(h.longest, time.Since(h.lastAt)), h.relayed
		h.longest, h.lastAt = 0, time.Now()
	})
	return longest, relayed
}

// describe returns the client's paths to the root and its record, for a failed test.
func (h *home) describe() (text string) {
	var rec table.Record
	h.w.leader().cluster.View().Peer(h.c.Address(), &rec)
	h.do(func() { text = fmt.Sprintf("paths %+v, record %+v", h.c.Paths(h.w.root().Address, h.env.Now), rec) })
	return text
}

// root returns the root that the client relays through.
func (h *home) root() (a vl1.Address) {
	h.do(func() { a = h.c.Upstream(h.env.Now) })
	return a
}

// member returns the member that the client uses, or nil.
func (h *home) member() *host { return h.memberOf(h.w) }

// memberOf is the same for any cluster.
func (h *home) memberOf(w *world) *host {
	var at netip.AddrPort
	h.do(func() { at, _ = h.c.Route(w.root().Address, h.env.Now) })
	return w.owner(at)
}

// timesReset returns how often the client has tested all its paths, because a root has reported another address.
func (h *home) timesReset() (n uint64) {
	h.do(func() { n = h.c.Stats(h.env.Now).Resets })
	return n
}
