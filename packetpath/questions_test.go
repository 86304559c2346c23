package packetpath_test

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

func TestOnlyRootsGetAnswers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.connect = func(r *packetpath.Root) { r.SetAnswers(bytes.ToUpper) }
		l.nodes[0].Stop()
		l.nodes[0].Start(nil, l.connect)
		bob, stranger := l.client(1, "192.0.2.7:40000"), l.client(2, "192.0.2.8:40000")
		w := &vl1.World{Type: vl1.WorldPlanet, ID: 1, Timestamp: 1, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{
			{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}},
			{Identity: bob.ID.Identity, Endpoints: []netip.AddrPort{otherRoot}},
		}}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		ask := func(c *client) uint64 { return c.attach().send(append(c.Packet(vl1.VerbUserMessage), "well?"...)) }
		if got := bob.ok(vl1.VerbUserMessage, ask(bob)); string(got) != "WELL?" {
			t.Errorf("answer %q", got)
		}
		ask(stranger)
		stranger.silence()
	})
}
