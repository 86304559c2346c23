package rollout

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// A busy member needs seconds to validate a new identity. A member that does not answer must not slow down every later probe.
func TestOnlyTheFirstHelloWaitsLong(t *testing.T) {
	id, err := vl1.NewHasher().Generate()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &Prober{Client: probe.New(func(netip.AddrPort) (net.Conn, error) {
			here, silent := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, silent) }()
			return here, nil
		})}
		c.Client.UseIdentity(id)
		for _, want := range []time.Duration{10 * time.Second, 3 * time.Second} {
			began := time.Now()
			_, err := c.hello(t.Context(), id.Identity, netip.MustParseAddrPort("127.0.0.1:9993"))
			if took := time.Since(began).Round(time.Second); !errors.Is(err, probe.ErrSilent) || took != want {
				t.Errorf("%v after %v, want silence for %v", err, took, want)
			}
		}
	})
}
