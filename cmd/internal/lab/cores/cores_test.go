package cores_test

import (
	"math"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// A socket gets 100,000 datagrams in a second. That is the work of 0.35 cores.
func TestOverloadDropsDatagrams(t *testing.T) {
	const sent = 100_000
	for name, c := range map[string]struct {
		cores     float64
		otherWork time.Duration
		frozen    bool
		wantShare float64 // that is read
	}{
		"enough cores":                 {cores: 1, wantShare: 1},
		"half of the cores":            {cores: 0.175, wantShare: 0.5},
		"other work takes the half":    {cores: 1, otherWork: 500 * time.Millisecond, wantShare: 0.5},
		"more cores do that work, too": {cores: 100, otherWork: 500 * time.Millisecond, wantShare: 1},
		"frozen":                       {cores: 1, frozen: true, wantShare: 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, machine := udptest.NewNetwork(), cores.New(c.cores)
				from, to := netip.MustParseAddrPort("192.0.2.1:1"), netip.MustParseAddrPort("192.0.2.2:2")
				socket, err := network.Listen(to, udp.Options{})
				if err != nil {
					t.Fatal(err)
				}
				machine.Spend(c.otherWork)
				machine.Freeze(c.frozen)
				go func() {
					batch := []udp.Message{{Buf: make([]byte, 1)}}
					for served, err := machine.Serve(socket), error(nil); err == nil; {
						_, err = served.Read(batch)
					}
				}()
				for range 1000 {
					for range sent / 1000 {
						network.Inject(from, to, []byte{0})
					}
					time.Sleep(time.Millisecond)
				}
				if got := 1 - float64(socket.Stats().Overflowed)/sent; math.Abs(got-c.wantShare) > 0.02 {
					t.Errorf("%.3f of the datagrams were read, want %v", got, c.wantShare)
				}
				_ = socket.Close()
				machine.Freeze(false)
				time.Sleep(time.Second) // the reader may wait for the cores
			})
		})
	}
}
