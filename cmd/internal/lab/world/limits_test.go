package world

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// sendNewIdentities sends HELLOs without a valid key from n unknown devices behind one address, and returns that address.
func (f *twoRoots) sendNewIdentities(h *host, n int) netip.Addr {
	f.Helper()
	office := netip.MustParseAddrPort("10.2.9.9:9993")
	f.place(0, false, office.Addr())
	conn, err := f.udp.Listen(office, udp.Options{})
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	sender := conn.NewSender(1)
	for i := range n {
		hello := vl1.Hello{Protocol: vl1.MinProtocol, Identity: vl1.Identity{Address: vl1.Address(0x1000 + i)}}
		p := vl1.NewPacket(nil, uint64(i), f.root().Address, hello.Identity.Address, vl1.VerbHello)
		p = vl1.AppendHello(p, &hello, new(vl1.Key))
		if _, err := sender.Write([]udp.Message{{Buf: p, N: len(p), Addr: h.endpoints()[0]}}); err != nil {
			f.Fatal(err)
		}
	}
	return office.Addr()
}

func TestLimitShowsInTheStatusAndGoes(t *testing.T) {
	inFleet(t, 1, []int{0}, []int{0}, 1, func(f *twoRoots) {
		h := f.hosts[0]
		notices := func() string {
			c := h.adminClient()
			defer c.Close()
			s, err := c.Status(f.Context())
			if err != nil {
				t.Fatal(err)
			}
			return strings.Join(s.Notices, "\n")
		}
		source := f.sendNewIdentities(h, 2*h.running().cfg.Limits.NewIdentityBurst)
		want := "too many new devices from " + source.String() + "; raise limits.new_identity_rate"
		f.until("the status names the limit", time.Second, func() bool { return strings.Contains(notices(), want) })
		wait.For(f.Context(), time.Minute)
		if text := notices(); strings.Contains(text, "limit") {
			t.Errorf("a minute later, the status says %q", text)
		}
	})
}
