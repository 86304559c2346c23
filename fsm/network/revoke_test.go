package network

import (
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// revoker changes the devices of one network.
type revoker struct {
	*testing.T
	*Writer
	id vl2.NetworkID
}

func newRevoker(t *testing.T, level uint16) *revoker {
	r := &revoker{t, NewWriter(nil), vl2.MakeNetworkID(1, 1)}
	r.SetLevel(level)
	if err := r.Network(1, 1000, &Change{Op: NetworkCreate, To: Network{ID: r.id}}); err != nil {
		t.Fatal(err)
	}
	return r
}

// apply applies a change at the log time 1000, and returns the threshold in the record of the device.
func (r *revoker) apply(a vl1.Address, c DeviceChange) int64 {
	r.Helper()
	c.To.Network, c.To.Address = r.id, a
	if err := r.Devices(r.index+1, 1000, DeviceChanges{c}); err != nil {
		r.Fatal(err)
	}
	if d, ok := r.Set().Device(r.id, a); ok {
		return d.VoidUntil
	}
	return 0
}

func (r *revoker) authorize(a vl1.Address, yes bool) int64 {
	r.Helper()
	return r.apply(a, DeviceChange{Set: DeviceAuthorized, To: Device{Authorized: yes}})
}

// TestRevokeWhileTimeStandsStill: a device that is authorized again gets a certificate just after its threshold. The next revocation covers
// that, also if the log's time has not advanced. Below level 4, the thresholds stay those of the release before.
func TestRevokeWhileTimeStandsStill(t *testing.T) {
	r := newRevoker(t, HorizonLevel)
	r.authorize(2, true)
	for range 3 {
		issued := max(Horizon(1000), r.authorize(1, true)+1)
		if threshold := r.authorize(1, false); threshold < issued {
			t.Errorf("threshold %d does not cover a certificate of %d", threshold, issued)
		}
	}
	issued := r.authorize(1, true) + 1
	r.apply(1, DeviceChange{Forget: true})
	r.authorize(2, false)
	if threshold := r.authorize(1, true); threshold < issued {
		t.Errorf("a forgotten device returns with threshold %d, but its certificates up to %d are void", threshold, issued)
	}

	before := newRevoker(t, HorizonLevel-1)
	for range 3 {
		before.authorize(1, true)
		if threshold := before.authorize(1, false); threshold != 11_000 {
			t.Errorf("level 3: threshold %d, want 11000", threshold)
		}
	}
}

// TestRevocationsOutlastPartition: from level 4 on, a revocation expires only when all members have had it for long enough.
func TestRevocationsOutlastPartition(t *testing.T) {
	const nextDay = 24 * 3_600_000
	for _, c := range []struct {
		level uint16
		heard int64
		want  int
	}{{HorizonLevel, 500, 1}, {HorizonLevel, nextDay, 0}, {HorizonLevel - 1, 500, 0}} {
		r := newRevoker(t, c.level)
		r.authorize(1, true)
		r.apply(1, DeviceChange{Forget: true})
		r.SetAllHeard(c.heard)
		r.Expire(9, nextDay)
		if got := len(r.Set().Revocations(0)); got != c.want {
			t.Errorf("level %d, all members heard until %d: %d revocations are left, want %d", c.level, c.heard, got, c.want)
		}
	}
}
