package link

import (
	"testing"
	"time"
)

func TestRoundTripWhileOnTCP(t *testing.T) {
	const ms = time.Millisecond
	tcp := RTT{Smoothed: 1200 * ms, Min: 900 * ms}
	for _, c := range []struct {
		name    string
		udp     RTT
		wantMin time.Duration
	}{
		{"UDP has never worked", RTT{Loss: 1, Probes: 63}, 900 * ms},
		{"UDP has not been probed", RTT{}, 900 * ms},
		{"UDP loses half of its probes", RTT{Min: 300 * ms, Loss: 0.5, Probes: 63}, 300 * ms},
		{"UDP worked long ago", RTT{Min: 300 * ms, Loss: 1, Probes: 63}, 900 * ms},
		{"UDP takes a longer way", RTT{Min: 1000 * ms, Loss: 0.5, Probes: 63}, 900 * ms},
	} {
		want := RTT{Smoothed: tcp.Smoothed, Min: c.wantMin, Loss: c.udp.Loss, Probes: c.udp.Probes}
		if got := whileOnTCP(c.udp, tcp); got != want {
			t.Errorf("%s: %+v, want %+v", c.name, got, want)
		}
	}
}
