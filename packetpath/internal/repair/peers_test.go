package repair

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/recovery"
)

func TestWhichDeviceIsAHub(t *testing.T) {
	for name, c := range map[string]struct {
		devices, partners int
		device            network.Device
		wantPause         int64 // 0: it is none
	}{
		"any in a small network":          {devices: 64, wantPause: recovery.RetryAfter},
		"one whose partners are known":    {devices: 65, partners: 16},
		"one that has had more":           {devices: 1_000, partners: 17, wantPause: busyPause},
		"the same in a very large one":    {devices: 50_000, partners: 17},
		"one that many of those have met": {devices: 50_000, partners: 800, wantPause: busyPause},
		"a bridge":                        {devices: 50_000, device: network.Device{Bridge: true}, wantPause: recovery.RetryAfter},
		"a watched device": {
			devices: 50_000, device: network.Device{Authorized: true, WatchSeconds: 60}, wantPause: recovery.RetryAfter,
		},
	} {
		pause, isHub := pauseFor(&network.Entry{Network: &network.Network{}, Authorized: c.devices}, &c.device, c.partners)
		if isHub != (c.wantPause != 0) || (isHub && pause != c.wantPause) {
			t.Errorf("%s: hub is %t, with a pause of %d ms; want %d", name, isHub, pause, c.wantPause)
		}
	}
}
