package packetpath_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestOnlyAPairThatKeepsRelayingIsIntroducedByBothMembers(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		a, b := l.pair(forms["v4"])
		a.raw(frame(a, b, 0))
		time.Sleep(time.Second)
		b.raw(frame(b, a, 0))
		want := []netip.AddrPort{a.addr}
		if _, introduced := b.reports(); !slices.Equal(introduced, want) {
			t.Errorf("after a packet and its answer, the receiver is introduced to %v, want %v once", introduced, a.addr)
		}

		time.Sleep(time.Second)
		b.raw(frame(b, a, 0))
		if _, introduced := b.reports(); !slices.Equal(introduced, want) {
			t.Errorf("after seconds without a direct path, it is introduced to %v, want %v again", introduced, a.addr)
		}
	})
}
