package tcprelay

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestFormerEndpointsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := netip.MustParseAddrPort("192.0.2.1:9993"), netip.MustParseAddrPort("192.0.2.2:9993")
		var f formerPlanets
		want := func(when string, ofFirst, ofSecond destination) {
			t.Helper()
			if a, b := f.destinationOf(1, first), f.destinationOf(1, second); a != ofFirst || b != ofSecond {
				t.Errorf("%s: the destinations are %d and %d, want %d and %d", when, a, b, ofFirst, ofSecond)
			}
		}
		want("without a change", foreign, foreign)
		f.add(planetOf(rootEndpoint, first), time.Now())
		time.Sleep(formerFor / 2)
		f.add(planetOf(rootEndpoint, second), time.Now())
		want("after two changes", elsewhere, elsewhere)
		time.Sleep(formerFor / 2)
		want("a minute after the first", foreign, elsewhere)
	})
}
