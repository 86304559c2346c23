package world

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	homeNetwork = 1
	pingEvery   = 500 * time.Millisecond
)

// home is the model of a real client behind a router of its own. It answers pings, and may ping one other home.
type home struct {
	*homes.Home
	w      *world
	number int
	ctx    context.Context // ends before the members stop

	mu      sync.Mutex    // guards what follows
	target  vl1.Address   // of its pings; 0: none
	lastAt  time.Time     // of the last answer to a ping
	longest time.Duration // between two answers
	relayed bool          // the last answer came through a root
}

// addHomeIn starts a client of a version family behind a NAT.
func (w *world) addHomeIn(city, number int, family string, kind sim.NATKind, v6 bool) *home {
	w.Helper()
	fam, err := client.FamilyByName(family)
	if err != nil {
		w.Fatal(err)
	}
	ctx, cancel := context.WithCancel(w.Context())
	h := &home{w: w, number: number, ctx: ctx}
	options := client.Options{
		Family: fam, Identity: identities(w, identityOfClients+number, 1)[0], Planet: w.leader().Cluster.View().State().Planet.World,
		Sockets: [2]int{2, 0}, Networks: []uint64{homeNetwork}, Jitter: 60, Announces: true,
	}
	if v6 {
		options.Sockets[1] = 1
	}
	nat := sim.NAT{Kind: kind, Timeout: natForgets.Milliseconds()}
	for port := range uint16(500) {
		nat.Ports = append(nat.Ports, 40_000+port)
	}
	var addresses []netip.Addr
	for i := range byte(8) {
		addresses = append(addresses, netip.AddrFrom4([4]byte{w.firstOctet, 200, byte(number), i + 1}))
	}
	nat.External = [2]netip.Addr{addresses[0], netip.AddrFrom16([16]byte{0: 0xfd, 1: 200, 14: byte(number), 15: 1})}
	w.place(city, false, append(addresses, nat.External[1])...)
	h.Home = w.homes.Add(homes.HomeOptions{Client: options, Router: homes.Router{nat, nat}, Deliver: h.deliver})
	h.start()
	w.ending.Go(h.keepPinging)
	w.closers = append(w.closers, cancel, h.Stop)
	return h
}

func (h *home) start() {
	if err := h.Start(0); err != nil {
		h.w.Error(err)
	}
}

func (h *home) keepPinging() {
	for wait.For(h.ctx, pingEvery) {
		h.mu.Lock()
		target := h.target
		h.mu.Unlock()
		if target != 0 {
			// It fails only for another network.
			h.Do(func(c *client.Client, e *client.Env) { _ = c.SendFrame(e, homeNetwork, target, []byte("ping")) })
		}
	}
}

func (h *home) deliver(c *client.Client, e *client.Env, from vl1.Address, hops uint8, data []byte) {
	if string(data) == "ping" {
		_ = c.SendFrame(e, homeNetwork, from, []byte("pong"))
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.longest, h.lastAt, h.relayed = max(h.longest, time.Since(h.lastAt)), time.Now(), hops > 0
}

func (h *home) restartClient() {
	h.Stop()
	h.start()
}

// restartRouter gives the client other ports of the same address.
func (h *home) restartRouter() {
	h.ChangeRouter(func(r *homes.Router) {
		r[0].Forget()
		r[1].Forget()
	})
}

// forgetRoot makes the NAT forget the members of one root.
func (h *home) forgetRoot(root *world) { root.closeNATOf(h.Home) }

// renumber gives the router the next address.
func (h *home) renumber() {
	h.renumberIPv4()
	h.restartRouter()
}

// renumberIPv4 is the same, but IPv6 goes on.
func (h *home) renumberIPv4() {
	h.ChangeRouter(func(r *homes.Router) { r[0].External[0] = r[0].External[0].Next() })
}

// breakIPv6 loses all packets from and to the IPv6 address of the router.
func (h *home) breakIPv6() {
	h.ChangeRouter(func(r *homes.Router) { h.w.unplug(r[1].External[1]) })
}

// renumberBack gives the router the address that it had before.
func (h *home) renumberBack() {
	h.ChangeRouter(func(r *homes.Router) { r[0].External[0] = r[0].External[0].Prev() })
	h.restartRouter()
}

// changeLAN takes the client to another router.
func (h *home) changeLAN() {
	h.renumber()
	h.Do(func(c *client.Client, _ *client.Env) { c.ChangeLAN() })
}

func (h *home) ping(other *home) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.target, h.lastAt = other.Address(), time.Now()
}

// outage returns the longest time without an answer to its pings since the last call, and whether the last answer was relayed.
func (h *home) outage() (longest time.Duration, relayed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	longest = max(h.longest, time.Since(h.lastAt))
	h.longest, h.lastAt = 0, time.Now()
	return longest, h.relayed
}

// describe returns the client's paths to the root and its record, for a failed test.
func (h *home) describe() (text string) {
	var rec table.Record
	h.w.leader().Cluster.View().Peer(h.Address(), &rec)
	h.Inspect(func(c *client.Client, now int64) {
		text = fmt.Sprintf("paths %+v, record %+v", c.Paths(h.w.root().Address, now), rec)
	})
	return text
}

// root returns the root that the client relays through.
func (h *home) root() (a vl1.Address) {
	h.Inspect(func(c *client.Client, now int64) { a = c.Upstream(now) })
	return a
}

// member returns the member that the client uses, or nil.
func (h *home) member() *host { return h.memberOf(h.w) }

// memberOf is the same for any cluster.
func (h *home) memberOf(w *world) *host {
	at, _ := w.routeOf(h.Home)
	return w.owner(at)
}

// timesReset returns how often the client has tested all its paths, because a root has reported another address.
func (h *home) timesReset() (n uint64) {
	h.Inspect(func(c *client.Client, now int64) { n = c.Stats(now).Resets })
	return n
}
