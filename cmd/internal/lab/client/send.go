package client

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// anySocket sends from every socket of the destination's address family.
const anySocket = Socket(0xff)

// begin starts a packet in the scratch space of e.
func (c *Client) begin(e *Env, dst vl1.Address, v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(e.build[:0], c.rng.Uint64(), dst, c.addr, v)
}

func (c *Client) suite(r *peer) vl1.Suite {
	if c.fam.AES && r.proto >= 12 && (r.root || !c.skips) {
		return vl1.SuiteAES
	}
	return vl1.SuiteSalsa
}

// emit hands one datagram to the caller. A datagram for a socket of the other address family is lost, as it is in
// real clients.
func (c *Client) emit(e *Env, s Socket, to netip.AddrPort, ttl uint8, b []byte) {
	if c.tunnel != nil {
		c.sendThroughTunnel(e, to, b)
		if c.tunnel.mode == OnlyTCP {
			return
		}
	}
	if c.unbound {
		return
	}
	n4, n := Socket(c.sockets[0]), Socket(c.sockets[0]+c.sockets[1])
	first, last := Socket(0), n4
	if familyOf(to) == 1 && !c.dual {
		first, last = n4, n
	}
	if s != anySocket {
		if s < first || s >= last {
			return
		}
		first, last = s, s+1
	}
	for ; first < last; first++ {
		c.stats.SentPackets++
		e.Send(c, first, to, ttl, b)
	}
}

// emitPacket sends an armored packet on one path, in pieces if it is large.
func (c *Client) emitPacket(e *Env, p *path, pkt vl1.Packet) {
	p.lastOut = e.Now
	if len(pkt) <= vl1.MTU {
		c.emit(e, p.sock, p.addr, 0, pkt)
		return
	}
	_ = vl1.Split(pkt, vl1.MTU, func(b []byte) { c.emit(e, p.sock, p.addr, 0, b) }) // a packet that is too large is dropped
}

// seal armors a packet for a peer and remembers its ID if an OK is expected.
func (c *Client) seal(pkt vl1.Packet, r *peer, expect bool) {
	pkt.SetFragmented(len(pkt) > vl1.MTU)
	vl1.Armor(pkt, &r.key, c.suite(r))
	if expect {
		c.expect(pkt.ID())
	}
}

// expect makes an OK for the packet ID acceptable. Real clients remember the upper half of several thousand IDs; the model remembers only
// the latest.
func (c *Client) expect(id uint64) {
	kept := replies + repliesOfAPeer*max(0, len(c.peers)-len(c.planet.Roots))
	c.asked = append(c.asked[max(0, len(c.asked)+1-kept):], uint32(id>>32))
}

func (c *Client) expected(id uint64) bool {
	for _, asked := range slices.Backward(c.asked) {
		if asked == uint32(id>>32) {
			return true
		}
	}
	return false
}

func (c *Client) hello(e *Env, r *peer, s Socket, to netip.AddrPort) {
	h := vl1.Hello{
		Protocol: c.fam.Protocol, Major: c.fam.Major, Minor: c.fam.Minor, Revision: c.fam.Revision,
		Clock: uint64(e.Now), Identity: c.id.Identity, SentTo: to,
	}
	if c.fam.HelloTail {
		h.HasPlanet, h.PlanetID, h.PlanetTimestamp = true, c.planet.ID, c.planet.Timestamp
	}
	pkt := vl1.AppendHello(c.begin(e, r.id.Address, vl1.VerbHello), &h, &r.key)
	e.trace(c, true, to, pkt)
	vl1.Armor(pkt, &r.key, vl1.SuitePoly1305)
	c.expect(pkt.ID())
	c.stats.Hellos++
	if r.root {
		c.startWait(e.Now)
	}
	if c.fam.HelloEverywhere && !c.lowBandwidth { // node/Peer.cpp:456
		s = anySocket
	}
	c.emit(e, s, to, 0, pkt)
}

// contact sends an ECHO, or a HELLO if full is set or the peer does not know ECHO.
func (c *Client) contact(e *Env, r *peer, s Socket, to netip.AddrPort, full bool) {
	if full || c.fam.Ancient || !r.echoes() {
		c.hello(e, r, s, to)
		return
	}
	pkt := c.begin(e, r.id.Address, vl1.VerbEcho)
	e.trace(c, true, to, pkt)
	c.seal(pkt, r, true)
	c.stats.Echoes++
	if r.root {
		c.startWait(e.Now)
	}
	c.emit(e, s, to, 0, pkt)
}

// reply sends a packet to a peer over the path on which its request came.
func (c *Client) reply(e *Env, p *path, r *peer, pkt vl1.Packet) {
	e.trace(c, true, p.addr, pkt)
	c.seal(pkt, r, false)
	c.emitPacket(e, p, pkt)
}

// send armors and sends a packet, and returns true. If the destination is unknown, it queues the packet and returns false.
func (c *Client) send(e *Env, pkt vl1.Packet, expect bool) bool {
	if pkt.Dest() == c.addr {
		return false
	}
	if c.trySend(e, pkt, expect) {
		return true
	}
	c.armQueueTimer(e)
	if len(c.txQueue) >= queueLength {
		c.txQueue = slices.Delete(c.txQueue, 0, 1)
	}
	dst := pkt.Dest()
	c.txQueue = append(c.txQueue, queued{at: e.Now, expect: expect, pkt: slices.Clone(pkt)})
	if c.peer(dst) == nil {
		c.requestWhois(e, dst)
	}
	return false
}

// trySend sends a packet by the route of its destination, if its identity and a path are known.
func (c *Client) trySend(e *Env, pkt vl1.Packet, expect bool) bool {
	r := c.recall(e, pkt.Dest())
	if r == nil {
		return false
	}
	via := c.route(e.Now, r)
	if via == nil {
		return false
	}
	e.trace(c, true, via.addr, pkt)
	c.seal(pkt, r, expect)
	c.emitPacket(e, via, pkt)
	return true
}

// route returns the path that packets to a peer take now: its best path, else that of the best root, else an expired one, else nil.
func (c *Client) route(now int64, r *peer) *path {
	if p := r.best(now, false); p != nil {
		return p
	}
	if _, p := c.upstreamPath(now); p != nil {
		return p
	}
	return r.best(now, true)
}
