package cluster

import (
	"net/netip"
	"testing"
)

// A member guesses an address of the family that its link listens on. Otherwise packets to it are lost.
// The test fails if the family of the address follows the listener instead of the setting.
func TestGuessedAddressIsOfTheLinksFamily(t *testing.T) {
	for _, listen := range []string{"0.0.0.0:0", "[::]:0"} {
		p, err := Listen(t.Context(), ThisMachine(), netip.MustParseAddrPort(listen))
		if err != nil {
			t.Skipf("%s: %v", listen, err) // a machine without IPv6
		}
		t.Cleanup(p.Close)
		at, err := netip.ParseAddrPort(p.guessAddress())
		if link := p.udp.LocalAddr(); err != nil || at.Addr().Is4() != link.Addr().Is4() || at.Port() != link.Port() {
			t.Errorf("listening on %s it guesses %v, %v; the link is at %v", listen, at, err, link)
		}
	}
}
