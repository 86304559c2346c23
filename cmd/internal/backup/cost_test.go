package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// TestCostOfADay measures the requests to a bucket and the bytes that they carry. The busy day is an hour of renamed devices, times 24.
func TestCostOfADay(t *testing.T) {
	if testing.Short() {
		t.Skip("makes 72,000 changes")
	}
	inRig(t, func(r *rig) {
		r.every, r.forgets = NewPolicy(nil).Every, true
		r.startAndWait()
		measure := func(what string, perDay, most int, run func()) {
			r.disk.set(func() { r.disk.requests, r.disk.written, r.disk.read = 0, 0, 0 })
			run()
			r.disk.set(func() {
				requests := perDay * r.disk.requests
				r.Logf("%s: %d requests, %d kB written, %d kB read", what, requests, perDay*r.disk.written/1000, perDay*r.disk.read/1000)
				if requests > most {
					r.Errorf("%s: more than %d requests", what, most)
				}
			})
		}
		measure("idle", 1, 500, func() { r.pass(day) })
		measure("20 changes a second", 24, 300_000, func() {
			for i := range 20 * 3600 {
				to := network.Device{Network: lan, Address: vl1.Address(1 + i%100), Authorized: true, Name: fmt.Sprint("n", i)}
				r.do(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceName, To: to}}})
				r.pass(50 * time.Millisecond)
			}
		})
	})
}
