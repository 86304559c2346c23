package upstream

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// A home router gets a new address without notice. Devices and foreign roots then send to the old one: devices for four minutes, a
// zerotier-one root for 19 s. The speaker learns the new address only from the answer to a HELLO. It then redirects the roots, and invites
// its devices through them.

// checkAddressEvery is the pause between two HELLOs that look for a new address. The roots take turns.
const checkAddressEvery = 3_000

// checkAddress makes a HELLO due while devices depend on the address of a NAT.
func (l *loop) checkAddress() {
	s := l.speaking
	if !s.behindNAT || l.homed.Load() == 0 || l.now < s.checkAt {
		return
	}
	var next *talk
	for _, t := range s.talks {
		usable := t.identity == l.c.identities[0] && t.seenAt.Addr().Is4() && !t.collided
		if usable && (next == nil || t.checksBefore(next)) {
			next = t
		}
	}
	if next != nil {
		next.due, s.checkAt = l.now, l.now+checkAddressEvery
	}
}

// followEndpoints makes all HELLOs due when the log has other endpoints of this member. Without a NAT, that is how a new address shows.
func (l *loop) followEndpoints() {
	s := l.speaking
	self, ok := l.state.Member(l.self)
	if !ok || slices.Equal(self.Endpoints, s.endpoints) {
		return
	}
	s.endpoints = self.Endpoints
	for _, t := range s.talks {
		t.due = min(t.due, l.now)
	}
}

// checksBefore orders the talks for [loop.checkAddress]: those that answer first, then the one that has waited longest.
func (t *talk) checksBefore(other *talk) bool {
	if t.answers() != other.answers() {
		return t.answers()
	}
	return t.sent < other.sent
}

// noteSeenAt takes the endpoint at which a root sees the speaker. Each talk has its own, because a NAT may use another port for each root.
func (l *loop) noteSeenAt(t *talk, seen netip.AddrPort) {
	if !seen.IsValid() {
		return
	}
	before, expected := t.seenAt, t.renumbered
	t.seenAt, t.renumbered = seen, false
	if !before.Addr().Is4() || !seen.Addr().Is4() || seen.Addr() == before.Addr() {
		return
	}
	redirect := l.w.Packet(t.identity.Address, t.root.Identity.Address, vl1.VerbPushDirectPaths)
	l.sendToRoot(t, vl1.AppendPushDirectPaths(redirect, redirectsTo(seen)...))
	if expected {
		return
	}
	l.log.Info("the public address has changed; calling the devices of the foreign planet", "address", seen.String())
	for _, other := range l.speaking.talks {
		if other != t && other.seenAt.Addr() == before.Addr() {
			other.due, other.renumbered = l.now, true
		}
	}
	for _, d := range l.schedule {
		l.callBack(d, vl1.ScopeOf(seen.Addr()))
		d.due = min(d.due, l.now) // keeps the order of the heap
	}
}

// callBack invites a device whose direct path has ended with the old address. Paths within the LAN have another scope, and stay.
func (l *loop) callBack(d *device, outside vl1.Scope) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.Home != l.self {
		return
	}
	if d.main != nil {
		ip := d.main.Endpoint().Addr()
		if !ip.Is4() || vl1.ScopeOf(ip) != outside {
			return
		}
		d.lostPath = d.main.Origin
	}
	if d.lostPath.Endpoint().IsValid() {
		l.resend(d)
		d.paths, d.main = nil, nil
		d.unpin()
		l.invite(d, len(invitePauses), l.now)
	}
}

// reopenNAT lets the answer to an invitation in, if the device is still at the endpoint of its lost path.
func (l *loop) reopenNAT(d *device, c *contact) {
	if !d.lostPath.Endpoint().IsValid() {
		return
	}
	p := l.w.Packet(c.own, d.id.Address, vl1.VerbNop)
	p.SetHops(1)
	l.w.Seal(d.lostPath, &c.key, p)
}
