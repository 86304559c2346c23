package cluster

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/udp"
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
		serves := func(c udp.Conn) bool {
			return at.Addr().Is4() == c.LocalAddr().Addr().Is4() && at.Port() == c.LocalAddr().Port()
		}
		if err != nil || !slices.ContainsFunc(p.sockets(), serves) {
			t.Errorf("listening on %s it guesses %v, %v, where the link has no socket", listen, at, err)
		}
	}
}
