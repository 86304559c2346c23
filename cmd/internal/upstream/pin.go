package upstream

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	pinEvery    = 1_000
	maxPins     = 4
	discardPort = 9
)

// followStray handles a packet that did not come directly to the home: the client has lost its path, or has another one.
func (l *loop) followStray(d *device) {
	c := d.agree(l.c.identity(d.strayed))
	if d.strayed = 0; c == nil || l.now-c.pinAt < strayEvery { // it was on its way before the redirect
		return
	}
	c.used = true
	c.unpin()
	if d.main != nil && len(d.main.echoIDs) == 0 && l.now-d.main.answered > checkedFor {
		l.challenge(l.w, d, c, d.main)
	}
}

func (d *device) unpin() {
	for _, c := range d.contacts {
		c.unpin()
	}
}

func (c *contact) unpin() { c.pinned, c.redirected, c.pins = false, false, 0 }

// pin makes a client use only this member, for each identity.
func (l *loop) pin(d *device) (due int64) {
	if d.main != nil && !d.main.sentTo.IsValid() && l.isEndpoint(l.w.Local(d.main.Origin)) {
		d.main.sentTo = l.w.Local(d.main.Origin) // that saves a round trip
	}
	if due = never; d.repinAt > l.now {
		due = d.repinAt
	} else if d.repinAt != 0 {
		d.repinAt = 0
		d.unpin()
	}
	for _, c := range d.contacts {
		if d.main == nil || !c.used || c.pinned {
			continue
		}
		// A HELLO that tells the endpoint does not have to wait for the pause after a NOP.
		provoked := !c.redirected && d.main.sentTo.IsValid() && c.row < maxRow
		if c.pins == 0 || provoked || l.now >= c.pinAt+pinEvery {
			l.tryPin(d, c)
		}
		if !c.pinned {
			due = min(due, c.pinAt+pinEvery)
		}
	}
	return due
}

// isEndpoint reports whether devices send to a local endpoint as it is, without a NAT in front of this member.
func (l *loop) isEndpoint(local netip.AddrPort) bool {
	self, ok := l.state.Member(l.self)
	if r := l.report.Load(); r != nil && r.BehindNAT {
		return false
	}
	return ok && slices.Contains(self.Endpoints, local)
}

func (l *loop) tryPin(d *device, c *contact) {
	at := d.main
	if c.pinned = c.pins == maxPins; c.pinned { // a client that knows the path says no HELLO
		return
	}
	c.pins++
	c.pinAt = l.now
	if c.redirected = at.sentTo.IsValid() && c.mayPush(l.now, 0); !c.redirected {
		l.sendDirect(l.w, d, c, at, l.w.Packet(c.own, d.id.Address, vl1.VerbNop)) // on a new path, the client says HELLO
		return
	}
	p := vl1.AppendPushDirectPaths(l.w.Packet(c.own, d.id.Address, vl1.VerbPushDirectPaths), redirectsTo(at.sentTo)...)
	p.SetHops(1)
	l.w.Seal(at.Origin, &c.key, p)
}

// redirectsTo returns the records that leave a client with only the path to an endpoint, at priority 3. They arrive on that path.
//
// Each redirect adds a path with a priority 2 above that of the path on which it arrived, or 3 if the client lacks that one. It erases
// all lower paths, and those with the same IP address. So the first two records reach at least 5, and erase the path to any earlier home.
// The third one replaces the path itself, so the fourth begins at 3 again. The result is the same however often they arrive.
func redirectsTo(self netip.AddrPort) []vl1.DirectPath {
	here := vl1.DirectPath{Flags: vl1.PathRedirect, Endpoint: self}
	return []vl1.DirectPath{here, here, {Flags: vl1.PathRedirect, Endpoint: netip.AddrPortFrom(self.Addr(), discardPort)}, here}
}
