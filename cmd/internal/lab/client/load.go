package client

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file has the shortcuts of the load generator: repeated frames, prefetching, and peers without a WHOIS or a key agreement.
//
// Repeated frames save CPU time. A root does not read what it relays, so it has the same work with them as with new frames. With
// [Options.Repeats], a client keeps the last encrypted frame to each peer, and [Client.Repeat] sends it again on the current path. The
// client also keeps the last frame from each peer, and does not decrypt a packet that differs from it only in the hop count.
//
// A repeated frame affects paths, timers, counters and notices like a new one.

// repetition holds the last frames to and from a peer.
type repetition struct {
	sent vl1.Packet // armored
	got  vl1.Packet // armored
	open vl1.Packet // got, decrypted
}

// Repeat sends the last frame to a peer again. It returns false if there is no such frame, or no route to the peer.
func (c *Client) Repeat(e *Env, to vl1.Address) bool {
	r := c.peer(to)
	if r == nil || len(r.again.sent) == 0 {
		return false
	}
	via := c.route(e.Now, r)
	if via == nil {
		return false
	}
	c.stats.FramesSent++
	c.emitPacket(e, via, r.again.sent)
	return true
}

func (c *Client) keepSent(pkt vl1.Packet) {
	if r := c.peer(pkt.Dest()); c.repeats && r != nil && len(pkt) <= vl1.MTU {
		r.again.sent = append(r.again.sent[:0], pkt...)
	}
}

// decrypt verifies and decrypts a packet in place. It skips the work if the packet repeats the last frame.
func (c *Client) decrypt(e *Env, r *peer, pkt vl1.Packet) (vl1.Packet, error) {
	e.Repeated = false
	if !c.repeats || len(pkt) > vl1.MTU {
		return pkt, vl1.Dearmor(pkt, &r.key)
	}
	a := &r.again
	if sameButHops(pkt, a.got) {
		e.Repeated = true
		a.open.SetHops(pkt.Hops())
		return a.open, nil
	}
	armored := append(e.armored[:0], pkt...)
	if err := vl1.Dearmor(pkt, &r.key); err != nil {
		return nil, err
	}
	if pkt.Verb() == vl1.VerbFrame && !pkt.Compressed() {
		a.got, a.open = append(a.got[:0], armored...), append(a.open[:0], pkt...)
	}
	return pkt, nil
}

// sameButHops compares two packets as they are on the wire.
func sameButHops(p, q vl1.Packet) bool {
	const flags = 18 // the byte that holds the hops
	return len(p) == len(q) && p[flags]-p.Hops() == q[flags]-q.Hops() &&
		bytes.Equal(p[:flags], q[:flags]) && bytes.Equal(p[flags+1:], q[flags+1:])
}

// isServer reports whether a node is a root or a controller of the client.
func (c *Client) isServer(a vl1.Address) bool {
	return c.rootEntry(a) != nil || slices.ContainsFunc(c.networks, func(id uint64) bool { return vl2.NetworkID(id).Controller() == a })
}

// madeUpKey returns the key of two clients with [Options.SkipsAgreements].
func madeUpKey(a, b *vl1.PublicKey) (key vl1.Key) {
	for i := range key {
		key[i] = a[i] + b[i]
	}
	return key
}

// WarmSteps is the number of steps of [Client.Warm].
const WarmSteps = 5

// Warm prefetches memory for the next packet of the client. Each step follows the pointers that the previous step loaded. Run one step for
// all clients before the next, so that their cache misses overlap. The result only keeps the compiler from removing the reads.
func (c *Client) Warm(step int) (n int) {
	if step == 0 {
		return int(c.addr) + int(c.stats.SentPackets) + int(c.nextTick)
	}
	if step == 1 && c.recent != nil {
		n += int(c.recent.lastIn)
	}
	for _, r := range c.peers[:min(len(c.peers), warmPeers)] {
		switch step {
		case 1:
			n += int(r.addr)
		case 2:
			n += int(r.lastReceive) + len(r.again.sent) + len(r.again.open)
		case 3:
			if len(r.slots) > 0 {
				n += int(r.slots[0].learned)
			}
			for _, b := range [2]vl1.Packet{r.again.sent, r.again.got} {
				if len(b) > 128 {
					n += int(b[0]) + int(b[64]) + int(b[128])
				}
			}
		case 4:
			if len(r.slots) > 0 {
				n += int(r.slots[0].p.lastIn)
			}
		}
	}
	return n
}

// warmPeers is how many peers Warm reads: the root, and one or two partners.
const warmPeers = 3

// Meet adds a peer without a WHOIS. A valid endpoint becomes a path from the first socket. Benchmarks use it to skip the setup.
func (c *Client) Meet(e *Env, id vl1.Identity, at netip.AddrPort) error {
	r := c.addPeer(id)
	if r == nil {
		return fmt.Errorf("client %v: no key with %v", c.addr, id.Address)
	}
	r.lastReceive = e.Now
	if at.IsValid() {
		p := c.path(0, at)
		p.lastIn = e.Now
		r.set(len(r.slots), p, e.Now, 1)
	}
	return nil
}
