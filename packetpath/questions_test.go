package packetpath_test

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

func TestOnlyRootsGetAnswers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.answers = bytes.ToUpper
		l.nodes[0].stop()
		l.nodes[0].start(nil)
		bob, stranger := l.client(1, "192.0.2.7:40000"), l.client(2, "192.0.2.8:40000")
		w := &vl1.World{Type: vl1.WorldPlanet, ID: 1, Timestamp: 1, UpdateKey: l.signs.Public(), Roots: []vl1.Root{
			{Identity: l.self.Identity, Endpoints: []netip.AddrPort{rootV4}},
			{Identity: bob.id.Identity, Endpoints: []netip.AddrPort{otherRoot}},
		}}
		w.Sign(l.signs)
		l.apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		ask := func(c *client) uint64 { return c.attach().send(append(c.packet(vl1.VerbUserMessage), "well?"...)) }
		if got := bob.ok(vl1.VerbUserMessage, ask(bob)); string(got) != "WELL?" {
			t.Errorf("answer %q", got)
		}
		ask(stranger)
		stranger.silence()
	})
}
