package fsm_test

import (
	"encoding/binary"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestNetworksScale measures 10,000 networks with ROOTD_SCALE_DEVICES devices, a tenth of them in one network:
// `make long NAME=scale-networks DEVICES=1000000`.
func TestNetworksScale(t *testing.T) {
	devices, err := strconv.Atoi(os.Getenv("ROOTD_SCALE_DEVICES"))
	if err != nil {
		t.Skip("ROOTD_SCALE_DEVICES is not set: make long NAME=scale-networks")
	}
	m := newMachine(t)
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	const networks = 10_000
	id := func(n int) vl2.NetworkID { return vl2.MakeNetworkID(0xa11ce, uint32(n)) }
	began := time.Now()
	for n := range networks {
		m.must(&fsm.Network{
			Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkPools,
			To: network.Network{
				ID: id(n), Name: "net" + strconv.Itoa(n), AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}},
				Pools: []network.Pool{{First: netip.MustParseAddr("10.0.0.1"), Last: netip.MustParseAddr("10.255.255.254")}},
			},
		})
	}
	t.Logf("%d networks created, each in %v", networks, (time.Since(began) / networks).Round(time.Microsecond/10))

	before := heap()
	identity := func(i int) vl1.Identity {
		h := uint64(i+1) * 0x9e3779b97f4a7c15
		d := vl1.Identity{Address: vl1.Address(h>>25) | 1<<20}
		binary.BigEndian.PutUint64(d.Key[:], h)
		return d
	}
	in := func(i int) vl2.NetworkID {
		if i%10 == 0 {
			return id(0)
		}
		return id(1 + i/10%(networks-1))
	}
	var asked, authorized appliedTimes
	for i := 0; i < devices; i += network.MaxDeviceChanges {
		var as network.AskedDevices
		var cs network.DeviceChanges
		for j := i; j < min(devices, i+network.MaxDeviceChanges); j++ {
			d := identity(j)
			as = append(as, network.Asked{Network: in(j), Device: d})
			cs = append(cs, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: in(j), Address: d.Address, Authorized: true}})
		}
		asked.add(m.timed(fsm.Asked{AskedDevices: as}))
		authorized.add(m.timed(fsm.Devices{DeviceChanges: cs}))
	}
	nets := m.View().State().Networks
	_, known := nets.Len()
	t.Logf("%d devices asked: %s", known, &asked)
	t.Logf("and were authorized: %s", &authorized)
	began = time.Now()
	used := heap()
	t.Logf("%d bytes a device; the collector takes %v", (used-before)/uint64(known), time.Since(began)/2)

	m.now += 60_000
	wall, _ := m.timed(&fsm.Set{Key: "voters", Value: "3"})
	t.Logf("what expires is looked for once a minute: %v", wall)
	began = time.Now()
	m.View().State().Hash()
	t.Logf("hash of the state: %v", time.Since(began))
	live := &traffic{m: m, peers: known}
	path := filepath.Join(t.TempDir(), "state")
	live.saveFile(t, path)
	target := newFSM(t)
	began = time.Now()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := target.Restore(file); err != nil {
		t.Fatal(err)
	}
	t.Logf("restored in %v", time.Since(began))
	if target.View().State().Hash() != m.View().State().Hash() {
		t.Error("another state was restored")
	}
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}
