package client

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// peerEntry is a peer in a client's list. It has a copy of the address, so that a search need not follow the pointers.
type peerEntry struct {
	addr vl1.Address
	*peer
}

// peer is another node, root or not, with its key and its path table. The fields that every packet needs come first, as in a Client.
type peer struct {
	slots               []slot
	lastReceive         int64 // any authentic packet, direct or relayed
	lastNontrivial      int64 // frames and network configuration
	lastTrusted         int64
	lastPushOut         int64
	root                bool // in the planet or a moon
	proto, major, minor uint8
	revision            uint16
	again               repetition

	key vl1.Key

	id           vl1.Identity
	lastVisit    int64 // time of the last full ping
	lastWhoisAsk int64
	lastEcho     int64
	lastPushIn   int64
	pushes       int
	tried        []attempt // unknown paths that got a HELLO recently

	preferred [2]netip.AddrPort // family 1.2.4: redirect target, per address family
}

type attempt struct {
	p  *path
	at int64
}

// best returns the path that packets to the peer take: the one with the lowest quality divided by priority. The later entry wins a tie.
func (r *peer) best(now int64, expired bool) *path {
	var p *path
	lowest := int64(1<<31 - 1)
	for i := range r.slots {
		s := &r.slots[i]
		if !expired && now-s.learned >= pathExpiry {
			continue
		}
		q := s.p.quality(now) / int64(s.priority)
		if q <= lowest {
			lowest, p = q, s.p
		}
	}
	return p
}

func familyOf(ap netip.AddrPort) int {
	if ap.Addr().Is4() {
		return 0
	}
	return 1
}

// relayQuality ranks roots; lower is better. It is the latency of the chosen path, multiplied by a factor that grows by one for every 61 s
// of silence.
func (r *peer) relayQuality(now int64, chosen *path) uint32 {
	silent := now - r.lastReceive
	if silent >= peerTimeout {
		return ^uint32(0)
	}
	l := uint32(unknownLatency)
	if chosen != nil && chosen.latency != 0 {
		l = chosen.latency
	}
	return l * (uint32(silent/(fullPingPeriod+1000)) + 1)
}

// echoes reports whether the peer understands ECHO. It returns false while the version of the peer is unknown.
func (r *peer) echoes() bool {
	return r.proto >= 5 && !(r.major == 1 && r.minor == 1 && r.revision == 0)
}

// has reports whether an unexpired path to the endpoint is known.
func (r *peer) has(now int64, ap netip.AddrPort) bool {
	return slices.ContainsFunc(r.slots, func(s slot) bool { return now-s.learned < pathExpiry && s.p.addr == ap })
}

// admitPush limits pushes. Each push within the window of the last one counts, even if it was refused. Only the first few of such a row are
// obeyed.
func (r *peer) admitPush(f *Family, now int64) bool {
	if now-r.lastPushIn <= f.PushWindow {
		r.pushes++
	} else {
		r.pushes = 0
	}
	r.lastPushIn = now
	return r.pushes < f.PushLimit
}

// drop removes entry i and keeps the order of the rest.
func (r *peer) drop(i int) {
	r.slots[i].p.refs--
	r.slots = slices.Delete(r.slots, i, i+1)
}

// dropFunc removes the entries for which f returns true.
func (r *peer) dropFunc(f func(slot) bool) {
	for i, s := range slices.Backward(r.slots) {
		if f(s) {
			r.drop(i)
		}
	}
}

// set writes entry i, or appends it.
func (r *peer) set(i int, p *path, now int64, priority int32) {
	p.refs++
	s := slot{p: p, learned: now, priority: priority}
	if i == len(r.slots) {
		r.slots = append(r.slots, s)
		return
	}
	r.slots[i].p.refs--
	r.slots[i] = s
}

// redirect applies a redirect that arrived on the path from. It removes all paths below the new priority and all paths to the target's IP,
// and appends the target.
func (r *peer) redirect(f *Family, from, to *path, now int64) {
	if f.Redirect == RedirectPrefer {
		r.preferred[familyOf(to.addr)] = to.addr
		return
	}
	priority := int32(1)
	if i := slices.IndexFunc(r.slots, func(s slot) bool { return s.p == from }); i >= 0 {
		priority = r.slots[i].priority
	}
	priority += 2
	r.dropFunc(func(s slot) bool { return s.priority < priority || sameNet(s.p.addr, to.addr) })
	if len(r.slots) < f.MaxPaths {
		r.set(len(r.slots), to, now, priority)
	}
}

// Socket is the index of one of the client's UDP sockets: those for IPv4 first, then those for IPv6.
type Socket uint8

// path is a local socket and a remote endpoint. All peers that are reached through it share it, because any datagram shows that a path is
// alive.
type path struct {
	addr     netip.AddrPort
	sock     Socket
	scope    vl1.Scope
	latency  uint32 // ms, of OK(HELLO)s that came with hops 0; unknownLatency before the first
	refs     int32  // path tables that hold it
	lastIn   int64  // any datagram
	lastOut  int64
	lastEcho int64 // answered ECHO request
}

func (p *path) alive(now int64) bool { return now-p.lastIn < aliveWindow }

// quality is lower for better paths. For a dead path, a constant and its age are added to the latency. The age is capped at 140 s, so among
// paths that are dead for longer, the one with the lower latency wins.
func (p *path) quality(now int64) int64 {
	age := min(now-p.lastIn, 10*heartbeat)
	q := int64(p.latency)
	if age >= aliveWindow {
		q += unknownLatency + age
	}
	return q * int64(maxScope-p.scope+1)
}

func (p *path) updateLatency(ms uint32) {
	if p.latency < unknownLatency {
		ms = (p.latency + ms) / 2
	}
	p.latency = ms
}

// maxScope is the number of the highest scope, private addresses.
const maxScope = vl1.ScopePrivate

type slot struct {
	p        *path
	learned  int64 // last authentic packet of the peer on the path with hops 0, or when a redirect set it
	priority int32
}

// sameIP compares addresses without ports.
func sameIP(a, b netip.AddrPort) bool { return a.Addr() == b.Addr() }

// sameNet compares IPv4 addresses, or the first 64 bits of IPv6 addresses.
func sameNet(a, b netip.AddrPort) bool {
	x, y := a.Addr(), b.Addr()
	if x.Is4() || y.Is4() {
		return x == y
	}
	x16, y16 := x.As16(), y.As16()
	return [8]byte(x16[:8]) == [8]byte(y16[:8])
}

// usable reports whether a client accepts the address family and the scope of an endpoint.
func usable(ap netip.AddrPort, loopback bool) bool {
	a := ap.Addr()
	switch vl1.ScopeOf(a) {
	case vl1.ScopePrivate, vl1.ScopePseudoPrivate, vl1.ScopeShared, vl1.ScopeGlobal:
		if a.Is6() {
			b := a.As16()
			return [4]byte(b[:4]) != [4]byte{0x20, 0x01, 0x04, 0x70} // tunnels that real clients refuse
		}
		return true
	case vl1.ScopeLoopback:
		return loopback
	}
	return false
}
