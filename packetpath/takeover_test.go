package packetpath_test

import (
	"testing"
	"time"
)

func TestClientWithoutARoundTripIsMadeToSendAHello(t *testing.T) {
	for _, c := range []struct {
		name                     string
		hasNewPort, hasKeepalive bool
		redirects                int
	}{
		{name: "its HELLO was answered on its path"},
		{name: "it has come after the reset", hasNewPort: true, hasKeepalive: true},
		{name: "it stays with the dead root", hasNewPort: true, redirects: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				device := started(l.clientAt(0, 1, "192.0.2.7:40000"))
				if c.hasNewPort {
					device = &probedClient{client: device.roam("192.0.2.7:40001")}
				}
				device.live(10 * time.Second)
				l.root.SweepForFailedRoot()
				device.live(time.Second)
				if c.hasKeepalive {
					device.liveWithPulse(20 * time.Second)
				} else {
					device.live(20 * time.Second)
				}
				if len(device.redirects) != c.redirects {
					t.Errorf("redirected to %v, want %d times", device.redirects, c.redirects)
				}
			})
		})
	}
}
