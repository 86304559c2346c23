package controller

import (
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestRangesOfTheTable(t *testing.T) {
	var table deviceTable
	var all []deviceKey
	for id := range vl2.NetworkID(4) {
		for a := range vl1.Address(300) {
			all = append(all, deviceKey{2*id + 1, 2*a + 100*vl1.Address(id)})
			table.get(all[len(all)-1])
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		id, first := vl2.NetworkID(random.IntN(9)), vl1.Address(random.IntN(1000))
		last := first + vl1.Address(random.IntN(2)*random.IntN(1000))
		want := slices.DeleteFunc(slices.Clone(all), func(k deviceKey) bool {
			return (id != allNetworks && k.network != id) || k.device < first || k.device > last
		})
		var got []deviceKey
		for k := range table.between(id, first, last) {
			got = append(got, k)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("network %d, %d to %d: %d devices, want %d", id, first, last, len(got), len(want))
		}
	}
}

func TestLimitsFollowTheMemory(t *testing.T) {
	const devices, signaturesEach = 2_500_000, 6
	if large := (deviceTable{memory: 16 << 30}); large.maxDevices() < devices || large.maxAllSignatures() < devices*signaturesEach {
		t.Errorf("16 GiB hold %d devices and %d signatures", large.maxDevices(), large.maxAllSignatures())
	}
	small := deviceTable{memory: 10 * memoryPerDevice}
	for a := range vl1.Address(20) {
		small.get(deviceKey{1, a})
	}
	if small.tree.Len() != 10 {
		t.Errorf("the table has %d devices, want 10", small.tree.Len())
	}
}

// An importer may have numbered its devices, so an answer cannot rely on addresses that are spread evenly.
func TestAnswersContinueWhereTheyEnd(t *testing.T) {
	c := withLog(t)
	if _, err := c.log.Propose(t.Context(), &fsm.Set{Key: "feature_level", Value: strconv.Itoa(flaggedSeenLevel)}); err != nil {
		t.Fatal(err)
	}
	for id, devices := range map[vl2.NetworkID]int{1: flaggedSeen.most(), 2: 2*flaggedSeen.most() + 1} {
		for i := range vl1.Address(devices) {
			c.devices.get(deviceKey{id, i + 1}).asked.Store(1)
		}
		n := &network.Entry{Network: &network.Network{ID: id}, Devices: devices}
		if seen, _ := c.presence.Seen(t.Context(), n, 0, lastAddress); len(seen) != devices {
			t.Errorf("%d of %d devices are seen", len(seen), devices)
		}
	}
}

// BenchmarkIdleDevice measures what the controller keeps of a device with an address and no tags.
func BenchmarkIdleDevice(b *testing.B) {
	const devices = 20_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		c := lone(b, new(time.Duration))
		c.self = withLog(b).self
		set, id, to := lan(b, c.self, 1)
		n, _ := set.Network(id)
		plain, entry, record := *n.Network, *n, *to.record
		plain.Tags, plain.Capabilities, record.Tags, record.Capabilities = nil, nil, nil, nil
		entry.Network, to.record = &plain, &record
		before := heap()
		for range devices {
			q := &packetpath.NetworkRequest{Source: netip.MustParseAddr("192.0.2.1"), Direct: true}
			q.Network, q.Time, q.System, q.Device.Address = id, 1, "linux/x86_64", vl1.Address(rand.Uint32())
			seen := c.devices.asked(q, 1)
			c.configure(&entry, to, seen, 0, c.self)
			c.noteAnswer(q, seen, to.time)
		}
		b.ReportMetric((heap()-before)/devices, "B/device")
		runtime.KeepAlive(c)
	}
}
