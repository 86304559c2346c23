package replica_test

import (
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

// fakeLocator is a locator whose locations can be replaced.
type fakeLocator struct {
	at    atomic.Pointer[geo.Overrides]
	asked atomic.Int64
}

func newFakeLocator(t *testing.T, lines ...string) *fakeLocator {
	a := new(fakeLocator)
	a.set(t, lines...)
	return a
}

func (a *fakeLocator) set(t *testing.T, lines ...string) {
	t.Helper()
	var list []geo.Override
	for _, line := range lines {
		o, err := geo.ParseOverride(line)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, o)
	}
	a.at.Store(geo.NewOverrides(list, "test"))
}

func (a *fakeLocator) Locate(addr netip.Addr) (geo.Place, bool) {
	a.asked.Add(1)
	return a.at.Load().Locate(addr)
}

func withLocator(a *fakeLocator) func(*replica.ProposerOptions) {
	return func(o *replica.ProposerOptions) { o.Locator, o.Member, o.RelocateRate = a, 1, 100 }
}

func where(t *testing.T, c *memoryLog, a vl1.Address) string {
	t.Helper()
	r, ok := c.peer(a)
	if !ok {
		t.Fatalf("peer %v is not known", a)
	}
	return geo.Unit(r.Position).String()
}

func TestWhereAPeerIsGoesWithItsEndpoint(t *testing.T) {
	a := newFakeLocator(t, "192.0.2.0/24 52.37,4.89,100", "198.51.100.0/24 52.09,5.12,100", "203.0.113.0/24 35.68,139.69", "2001:db8::/32 40.71,-74.01")
	withProposer(t, withLocator(a), func(t *testing.T, c *memoryLog, p *replica.Proposer) {
		p.Offer([]fsm.Observation{seen(5, "192.0.2.1:1"), seen(6, "[2001:db8::1]:1"), seen(7, "10.0.0.1:1")})
		pass(time.Second)
		if len(c.taken()) != 1 || where(t, c, 5) != "52.37,4.89" || where(t, c, 6) != "40.71,-74.01" || where(t, c, 7) != "" {
			t.Fatalf("they are at %q, %q, %q", where(t, c, 5), where(t, c, 6), where(t, c, 7))
		}
		if r, _ := c.peer(5); geo.RadiusKm(r.Flags) != 128 {
			t.Errorf("within %d km", geo.RadiusKm(r.Flags))
		}

		asked := a.asked.Load()
		p.Offer([]fsm.Observation{seen(5, "192.0.2.1:1"), seen(7, "10.0.0.1:1")})
		pass(time.Second)
		if a.asked.Load() != asked || len(c.taken()) != 0 {
			t.Error("an unchanged observation caused a lookup or an entry")
		}

		// The IPv4 address determines the location of a dual-stack peer, whichever family came first.
		p.Offer([]fsm.Observation{seen(5, "[2001:db8::1]:1"), seen(6, "203.0.113.1:1")})
		pass(time.Second)
		if where(t, c, 5) != "52.37,4.89" || where(t, c, 6) != "35.68,139.69" {
			t.Errorf("they are at %q, %q", where(t, c, 5), where(t, c, 6))
		}
		c.taken()

		// A move of 35 km within a radius of 100 km is ignored. A move to Tokyo is not.
		pass(time.Hour)
		p.Offer([]fsm.Observation{seen(5, "198.51.100.1:1")})
		pass(time.Second)
		if es := c.taken(); len(es) != 1 || es[0].Command.(fsm.Changes)[0].HasPosition {
			t.Errorf("%+v", es)
		}
		pass(time.Hour)
		p.Offer([]fsm.Observation{seen(5, "203.0.113.9:1")})
		pass(time.Second)
		if where(t, c, 5) != "35.68,139.69" {
			t.Errorf("it is at %q", where(t, c, 5))
		}
		if n := p.Metrics().Located; n != 4 {
			t.Errorf("%d positions proposed", n)
		}
	})
}

func TestAnotherAtlasMovesPeersSlowly(t *testing.T) {
	a := newFakeLocator(t, "192.0.2.0/24 52.37,4.89")
	withProposer(t, withLocator(a), func(t *testing.T, c *memoryLog, p *replica.Proposer) {
		var ss []fsm.Observation
		for i := range vl1.Address(300) {
			ss = append(ss, seen(i+1, "192.0.2.1:1"))
		}
		other := seen(999, "192.0.2.1:1")
		other.Member = 2
		p.Offer(append(ss, other))
		pass(time.Second)
		before, _ := c.peer(7)
		c.taken()

		a.set(t, "192.0.2.0/24 35.68,139.69")
		p.Relocate()
		p.Relocate()
		pass(1050 * time.Millisecond)
		moved := 0
		for i := range vl1.Address(300) {
			if where(t, c, i+1) == "35.68,139.69" {
				moved++
			}
		}
		if moved < 90 || moved > 120 { // 100 a second
			t.Errorf("%d moved in the first second", moved)
		}
		pass(4 * time.Second)
		for i := range vl1.Address(300) {
			if where(t, c, i+1) != "35.68,139.69" {
				t.Fatalf("peer %v is at %q", i+1, where(t, c, i+1))
			}
		}
		if where(t, c, 999) != "52.37,4.89" {
			t.Error("a peer of another member was moved")
		}
		if after, _ := c.peer(7); after.LastSeen != before.LastSeen {
			t.Error("relocation changed LastSeen")
		}
		c.taken()

		p.Relocate() // nothing moved since
		pass(10 * time.Second)
		if n := len(c.taken()); n != 0 {
			t.Errorf("%d entries", n)
		}

		a.set(t) // a peer whose address has no location any more keeps its position
		p.Relocate()
		pass(10 * time.Second)
		if len(c.taken()) != 0 || where(t, c, 7) != "35.68,139.69" {
			t.Errorf("it is at %q", where(t, c, 7))
		}
	})
}

func TestRelocationSurvivesAFailedEntry(t *testing.T) {
	a := newFakeLocator(t, "192.0.2.0/24 52.37,4.89")
	withProposer(t, withLocator(a), func(t *testing.T, c *memoryLog, p *replica.Proposer) {
		p.Offer([]fsm.Observation{seen(5, "192.0.2.1:1")})
		pass(time.Second)
		c.set(func() { c.fail = errors.New("no leader") })
		a.set(t, "192.0.2.0/24 35.68,139.69")
		p.Relocate()
		pass(time.Second)
		c.set(func() { c.fail = nil })
		pass(10 * time.Second)
		if where(t, c, 5) != "35.68,139.69" {
			t.Errorf("it is at %q", where(t, c, 5))
		}
	})
}

// TestLocatedWhilePlacesChange covers a peer that is located with the old data but reaches the log only after the relocation pass. It
// fails without the second pass over the peers.
func TestLocatedWhilePlacesChange(t *testing.T) {
	a := newFakeLocator(t)
	withProposer(t, withLocator(a), func(t *testing.T, c *memoryLog, p *replica.Proposer) {
		p.Relocate()
		pass(time.Second)
		p.Offer([]fsm.Observation{seen(5, "192.0.2.1:1")})
		pass(time.Second)
		a.set(t, "192.0.2.0/24 52.37,4.89") // as if the peer had been located before the pass and applied after it
		if at := where(t, c, 5); at != "" {
			t.Fatalf("it is at %q", at)
		}
		pass(20 * time.Second)
		if at := where(t, c, 5); at != "52.37,4.89" {
			t.Errorf("it is at %q", at)
		}
	})
}
