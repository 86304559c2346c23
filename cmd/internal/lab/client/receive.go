package client

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Receive handles one datagram that arrived on a socket. It may change b.
func (c *Client) Receive(e *Env, s Socket, from netip.AddrPort, b []byte) {
	if c.unbound || (c.tunnel != nil && c.tunnel.mode == OnlyTCP) {
		return
	}
	if c.tunnel != nil {
		c.noteUDP(e, from, b)
	}
	c.receive(e, s, from, b)
}

func (c *Client) receive(e *Env, s Socket, from netip.AddrPort, b []byte) {
	p := c.path(s, from)
	p.lastIn = e.Now // any datagram shows that the path is alive
	if len(b) < vl1.MinDatagram {
		return
	}
	if vl1.IsFragment(b) {
		if f := vl1.Fragment(b); f.Dest() == c.addr {
			c.process(e, p, c.assembler().Fragment(f, from.Addr(), e.Now))
		}
		return
	}
	pkt, err := vl1.ParsePacket(b)
	if err != nil || pkt.Dest() != c.addr || pkt.Source() == c.addr {
		return
	}
	if pkt.Fragmented() {
		c.process(e, p, c.assembler().Head(pkt, from.Addr(), e.Now))
		return
	}
	c.process(e, p, pkt)
}

func (c *Client) assembler() *vl1.Assembler {
	if c.frags == nil {
		c.frags = vl1.NewAssembler(8, 8)
	}
	return c.frags
}

// process handles a whole packet. pkt is nil while fragments are missing.
func (c *Client) process(e *Env, p *path, pkt vl1.Packet) {
	if pkt == nil || pkt.Suite() == vl1.SuiteNone {
		return
	}
	if pkt.Suite() == vl1.SuitePoly1305 && pkt.Verb() == vl1.VerbHello {
		e.trace(c, false, p.addr, pkt)
		c.onHello(e, p, pkt)
		return
	}
	r := c.recall(e, pkt.Source())
	if r == nil {
		c.waitFor(e, p, pkt)
		return
	}
	pkt, err := c.decrypt(e, r, pkt)
	if err != nil {
		c.stats.BadMAC++
		return
	}
	pkt, err = vl1.Decompress(pkt, e.unpack[:])
	if err != nil {
		return
	}
	e.trace(c, false, p.addr, pkt)
	if r.root {
		c.endWait(e.Now)
	}
	switch v := pkt.Verb(); v {
	case vl1.VerbOK:
		c.onOK(e, p, r, pkt)
	case vl1.VerbError:
		if m, err := vl1.DecodeError(pkt); err == nil {
			if m.InRe == vl1.VerbNetworkConfigRequest && m.Code != vl1.ErrorNeedMembership {
				e.notice(c, Notice{Kind: Denied, Peer: r.id.Address, Value: int64(m.Code)})
			}
			if m.Code == vl1.ErrorNeedMembership && c.joined != nil {
				c.showCredentials(e, r.id.Address, credentialsAsked)
			}
			c.heard(e, p, r, pkt.Hops(), v)
		}
	case vl1.VerbEcho:
		if c.fam.Ancient {
			c.heard(e, p, r, pkt.Hops(), v)
		} else {
			c.onEcho(e, p, r, pkt)
		}
	case vl1.VerbRendezvous:
		c.onRendezvous(e, p, r, pkt)
	case vl1.VerbPushDirectPaths:
		c.onPush(e, p, r, pkt)
	case vl1.VerbNetworkConfig:
		if c.joined != nil {
			c.onConfig(e, r, pkt, pkt.Payload())
		} else if chunk, ok := decodeChunk(pkt, pkt.Payload()); ok {
			c.noteHeld(chunk)
		}
		c.confirmConfig(e, p, r, pkt)
		c.heard(e, p, r, pkt.Hops(), v)
	case vl1.VerbFrame:
		c.onFrame(e, p, r, pkt)
	case vl1.VerbMulticastFrame:
		c.onMulticast(e, p, r, pkt)
	case vl1.VerbNetworkCredentials:
		if c.joined != nil {
			c.onCredentials(e, p, r, pkt)
		} else {
			c.heard(e, p, r, pkt.Hops(), v)
		}
	case vl1.VerbWhois:
		c.onWhois(e, p, r, pkt)
	case vl1.VerbHello: // a HELLO inside an encrypted packet
		c.onHello(e, p, pkt)
	default:
		c.heard(e, p, r, pkt.Hops(), v)
	}
}

// heard records an authentic packet: the peer is alive. With hops 0 the path is alive, too. An unknown path is learned or probed.
func (c *Client) heard(e *Env, p *path, r *peer, hops uint8, v vl1.Verb) {
	r.lastReceive = e.Now
	switch v {
	case vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbNetworkConfigRequest, vl1.VerbNetworkConfig, vl1.VerbMulticastFrame:
		r.lastNontrivial = e.Now
	}
	if hops == 0 && !r.knows(c.fam, p, e.Now) && c.allowed(r, p.addr) {
		c.learn(e, p, r, v)
	}
	if e.Now-r.lastTrusted < trustMemory {
		c.pushPaths(e, p, r, hops)
	}
}

// onHello answers a HELLO of another node. Its identity is learned without the memory-hard check.
func (c *Client) onHello(e *Env, p *path, pkt vl1.Packet) {
	proto, id, err := vl1.PeekHello(pkt)
	if err != nil || proto < 4 || id.Address != pkt.Source() {
		return
	}
	r := c.recall(e, id.Address)
	if r != nil && r.id != id {
		return
	}
	fresh := r == nil
	if fresh {
		if !c.mayValidate(p.addr.Addr(), e.Now) {
			return
		}
		if r = c.addPeer(id); r == nil {
			return
		}
	}
	var h vl1.Hello
	if vl1.Dearmor(pkt, &r.key) != nil || vl1.DecodeHello(pkt, &r.key, &h) != nil {
		c.stats.BadMAC++
		if fresh {
			c.peers = c.peers[:len(c.peers)-1]
		}
		return
	}
	if r.root {
		c.endWait(e.Now)
	}
	if h.SentTo.IsValid() && pkt.Hops() == 0 {
		c.seen(e, r, p, h.SentTo)
	}
	ok := vl1.OKHello{
		Clock: h.Clock, Protocol: c.fam.Protocol, Major: c.fam.Major, Minor: c.fam.Minor, Revision: c.fam.Revision, SeenAt: p.addr,
	}
	if h.HasPlanet && h.PlanetID == c.planet.ID && h.PlanetTimestamp < c.planet.Timestamp {
		ok.Worlds = c.planet.AppendBinary(nil) // for any peer, root or not
	}
	c.reply(e, p, r, vl1.AppendOKHello(c.begin(e, id.Address, vl1.VerbOK), pkt.ID(), &ok))
	r.proto, r.major, r.minor, r.revision = h.Protocol, h.Major, h.Minor, h.Revision
	c.heard(e, p, r, pkt.Hops(), vl1.VerbHello)
	if fresh {
		c.resolved(e, r)
	}
}

// mayValidate applies [Options.IdentityPause].
func (c *Client) mayValidate(from netip.Addr, now int64) bool {
	if c.identityPause == 0 {
		return true
	}
	source := netip.PrefixFrom(from, 24).Masked()
	if from.Is6() {
		source = netip.PrefixFrom(from, 48).Masked()
	}
	if now-c.validatedAt[source] < c.identityPause {
		return false
	}
	if c.validatedAt == nil {
		c.validatedAt = map[netip.Prefix]int64{}
	}
	c.validatedAt[source] = now
	return true
}

// onOK handles the answer to a request. It ignores an OK that the client does not expect.
func (c *Client) onOK(e *Env, p *path, r *peer, pkt vl1.Packet) {
	verb, re, body, err := vl1.DecodeOK(pkt)
	if err != nil || !c.expected(re) {
		return
	}
	c.stats.OKs++
	switch verb {
	case vl1.VerbHello:
		var ok vl1.OKHello
		if vl1.DecodeOKHello(body, &ok) != nil || ok.Protocol < 4 || c.takeWorlds(r, ok.Worlds) != nil {
			return
		}
		if pkt.Hops() == 0 {
			ms := uint32(min(max(e.Now-int64(ok.Clock), 0), unknownLatency))
			p.updateLatency(ms)
			e.notice(c, Notice{Kind: Answered, Peer: r.id.Address, At: p.addr, Value: int64(ms)})
		}
		r.proto, r.major, r.minor, r.revision = ok.Protocol, ok.Major, ok.Minor, ok.Revision
		if ok.SeenAt.IsValid() && pkt.Hops() == 0 {
			c.seen(e, r, p, ok.SeenAt)
		}
	case vl1.VerbWhois:
		if r.root {
			id, err := vl1.DecodeOKWhois(body)
			if err != nil {
				return
			}
			if id.Address == c.addr {
				c.answer = Answer{From: p.addr, At: e.Now}
			}
			if known := c.addPeer(id); known != nil {
				c.resolved(e, known)
			}
		}
	case vl1.VerbNetworkConfigRequest:
		c.onConfig(e, r, pkt, body)
	case vl1.VerbMulticastGather:
		c.onGathered(e, body)
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbOK)
}

// onEcho answers an ECHO, within the rate limit of the family.
func (c *Client) onEcho(e *Env, p *path, r *peer, pkt vl1.Packet) {
	switch c.fam.Echo {
	case EchoPerPeer:
		if e.Now-r.lastEcho < 1000 {
			return
		}
		r.lastEcho = e.Now
	case EchoPerPath:
		if e.Now-p.lastEcho < 1000/6 {
			return
		}
		p.lastEcho = e.Now
	}
	c.reply(e, p, r, vl1.AppendOKEcho(c.begin(e, r.id.Address, vl1.VerbOK), pkt.ID(), pkt.Payload()))
	c.heard(e, p, r, pkt.Hops(), vl1.VerbEcho)
}

// onRendezvous contacts a known peer at the endpoint that a root named. The peer may be the root itself.
func (c *Client) onRendezvous(e *Env, p *path, r *peer, pkt vl1.Packet) {
	c.stats.Rendezvous++
	m, err := vl1.DecodeRendezvous(pkt)
	if with := c.recall(e, m.Peer); err == nil && r.root && with != nil {
		if c.allowed(with, m.Endpoint) {
			junk := binary.LittleEndian.AppendUint32(nil, uint32(c.rng.Uint64()))
			c.emit(e, p.sock, m.Endpoint, 2, junk) // opens the client's NAT; the low TTL keeps it from arriving
			c.contact(e, with, p.sock, m.Endpoint, false)
		} else {
			e.notice(c, Notice{Kind: EndpointRefused, Peer: m.Peer, At: m.Endpoint})
		}
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbRendezvous)
}

// onPush handles PUSH_DIRECT_PATHS, whether it came directly or was relayed.
func (c *Client) onPush(e *Env, p *path, r *peer, pkt vl1.Packet) {
	defer c.heard(e, p, r, pkt.Hops(), vl1.VerbPushDirectPaths)
	if !r.admitPush(c.fam, e.Now) {
		e.notice(c, Notice{Kind: PushRefused, Peer: r.id.Address})
		return
	}
	var perScope [maxScope + 1][2]int
	e.pushed, _ = vl1.DecodePushDirectPaths(pkt, e.pushed[:0]) // entries before a malformed one are used
	for _, rec := range e.pushed {
		ap := rec.Endpoint
		redirect := rec.Flags&vl1.PathRedirect != 0 && c.fam.Redirect != RedirectIgnored
		switch {
		case rec.Flags&vl1.PathForget != 0 || !redirect && r.has(e.Now, ap):
		case !c.allowed(r, ap):
			e.notice(c, Notice{Kind: EndpointRefused, Peer: r.id.Address, At: ap})
		case redirect:
			c.redirect(e, p, r, ap)
		default:
			if n := &perScope[vl1.ScopeOf(ap.Addr())][familyOf(ap)]; *n < pushesPerScope {
				*n++
				c.contact(e, r, anySocket, ap, false)
			}
		}
	}
}

const pushesPerScope = 8

func (c *Client) redirect(e *Env, from *path, r *peer, ap netip.AddrPort) {
	to := c.path(from.sock, ap)
	if c.fam.Redirect == RedirectPrefer {
		c.contact(e, r, anySocket, ap, false)
	} else {
		c.contact(e, r, from.sock, ap, true)
	}
	r.redirect(c.fam, from, to, e.Now)
	c.stats.Redirects++
	prio := int64(0)
	if n := len(r.slots); n > 0 {
		prio = int64(r.slots[n-1].priority)
	}
	e.notice(c, Notice{Kind: Redirected, Peer: r.id.Address, At: ap, Value: prio})
}

// onWhois answers for known identities, at most ten times a second for each peer.
func (c *Client) onWhois(e *Env, p *path, r *peer, pkt vl1.Packet) {
	if e.Now-r.lastWhoisAsk >= 100 {
		r.lastWhoisAsk = e.Now
		if list, err := vl1.DecodeWhois(pkt); err == nil {
			a := list.At(0)
			id, known := c.id.Identity, a == c.addr
			if q := c.peer(a); q != nil {
				id, known = q.id, true
			}
			if known {
				c.reply(e, p, r, vl1.AppendOKWhois(c.begin(e, r.id.Address, vl1.VerbOK), pkt.ID(), &id))
			}
		}
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbWhois)
}
