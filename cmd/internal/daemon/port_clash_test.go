package daemon

import (
	"net/netip"
	"strings"
	"testing"
)

func TestPortClashes(t *testing.T) {
	for port, want := range map[uint16]string{0: "", 9993: "", 9994: "http.listen", 9995: "cluster.listen", 9996: "console.listen"} {
		c := DefaultConfig()
		c.Listen = []netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), port)}
		if got, _, _ := strings.Cut(strings.Join(c.Warnings(), "\n"), " "); got != want {
			t.Errorf("UDP port %d: Warnings() = %q, want a clash with %q", port, c.Warnings(), want)
		}
		if c.Frontends.Listen = nil; len(c.Warnings()) > 0 {
			t.Errorf("UDP port %d without the API: Warnings() = %q, want none", port, c.Warnings())
		}
	}
}
