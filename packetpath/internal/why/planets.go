package why

import (
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// acrossPlanets returns the device with the foreign planet and the one with the cluster's own, or nil twice if both have the same.
func (d *diagnosis) acrossPlanets() (foreign, own *Party) {
	switch {
	case (d.Sender.Upstream == nil) == (d.receiver.Upstream == nil):
		return nil, nil
	case d.Sender.Upstream != nil:
		return d.Sender, d.receiver
	}
	return d.receiver, d.Sender
}

func (d *diagnosis) isJoined() bool {
	_, own := d.acrossPlanets()
	return own != nil && d.seen.Pairs != nil && slices.Contains(d.seen.Pairs.Joined, own.Address)
}

func (d *diagnosis) notePlanets() {
	if foreign, own := d.acrossPlanets(); d.isJoined() {
		d.pass("planet", "%s has the upstream's planet, and %s has this root's; server %s has joined them", foreign, own, foreign.Upstream.Member)
	}
}

// unjoined returns why two devices of different planets do not know each other, or nil.
func (d *diagnosis) unjoined() *cause {
	foreign, own := d.acrossPlanets()
	if foreign == nil || (d.isJoined() && foreign.Upstream.Endpoint.IsValid()) {
		return nil
	}
	c, pairs := &cause{kind: admin.CausePlanet, at: foreign}, d.seen.Pairs
	switch {
	case pairs == nil:
		c.finding = fmt.Sprintf("%s has another planet than %s, and the cluster joins planets only from feature level 8 on", foreign, own)
		c.hint, c.command = "finish the upgrade", "rootctl upgrade finalize"
	case !foreign.Upstream.Endpoint.IsValid():
		c.finding = fmt.Sprintf("%s has another planet than %s, and reaches the servers only through its own roots", foreign, own)
		c.hint = "it needs a direct path to a server: allow UDP in its network, or forward the UDP port to a server behind a router"
	case slices.Contains(pairs.Waiting, own.Address):
		c.finding = fmt.Sprintf("%s has another planet, and has not taken the identity of %s yet", foreign, own)
		c.hint = "a phone takes one new identity in 10 s; ask again"
	case slices.Contains(pairs.Called, own.Address):
		c.finding = fmt.Sprintf("%s has another planet, and %s has not answered the call to contact it", foreign, own)
		c.hint = fmt.Sprintf("ask again; if this stays, wait ten minutes, in which %s forgets its old contact, or restart ZeroTier there", own)
	default:
		c.finding = fmt.Sprintf("%s has another planet, and server %s has not joined it with %s", foreign, foreign.Upstream.Member, own)
		c.hint = "ask again; a server joins a device with at most 256 others at a time: see docs/upstream.md"
	}
	return c
}
