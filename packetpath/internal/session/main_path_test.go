package session

import (
	"net/netip"
	"testing"
)

// The target of a handoff may still relay to a port that the client had before its restart. The log names the present one.
func TestRelaysUseTheMainPath(t *testing.T) {
	const (
		oldPort, newPort = "192.0.2.8:40001", "192.0.2.8:9993"
		otherFamily      = "[2001:db8::8]:9993"
	)
	for _, c := range []struct {
		name        string
		inUse       string
		isConfirmed bool
		want        string
	}{
		{"another port", oldPort, true, newPort},
		{"the new port has not answered", oldPort, false, oldPort},
		{"relays use the other family", otherFamily, true, otherFamily},
	} {
		var s Session
		inUse, main := s.add(Origin{Addr: netip.MustParseAddrPort(c.inUse)}), s.add(Origin{Addr: netip.MustParseAddrPort(newPort)})
		inUse.Confirmed.Store(true)
		s.choose()
		main.Confirmed.Store(c.isConfirmed)

		s.SetMain(s.LatestFrom(main.Addr))
		if got := s.Route(0).Addr.String(); got != c.want {
			t.Errorf("%s: relays go to %s, want %s", c.name, got, c.want)
		}
	}
}
