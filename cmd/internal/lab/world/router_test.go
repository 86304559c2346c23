package world

import (
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// TestUpstreamNewAddress: the router of the only member gets a new address. Devices reach services again within seconds, and then directly.
func TestUpstreamNewAddress(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		r := g.hosts[0].putBehindRouter()
		g.arrive(false)
		idle := time.Now()
		time.Sleep(time.Minute)
		hellos := g.roots[0].since(idle, func(d *received) bool { return d.verb == vl1.VerbHello })
		if len(hellos) > 2 {
			g.Errorf("without devices, a root got %d HELLOs of two identities in a minute", len(hellos))
		}
		s := g.stock(paris).join(g.id).join(g.adopted)
		for range 3 {
			s.findsService(g.id, 10*time.Second)
			time.Sleep(40 * time.Second) // a client takes only eight pushes in a row
			r.renumber()
			g.logEvent("the service answers after %v", s.findsService(g.id, 5*time.Second))
			time.Sleep(2 * time.Second)
			began := time.Now()
			s.enters(g.adopted, time.Second)
			s.findsService(g.id, time.Second)
			if n := g.relayedFor(s, began); n > 0 {
				g.Errorf("%d packets still cross a foreign root", n)
			}
		}
	})
}
