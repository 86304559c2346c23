package fsm_test

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const lan = vl2.NetworkID(0x8056c2e21c000001)

func createLAN() *fsm.Network {
	return &fsm.Network{
		Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkRoutes | network.NetworkPools,
		To: network.Network{
			ID: lan, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}},
			Pools: []network.Pool{{First: netip.MustParseAddr("10.1.0.1"), Last: netip.MustParseAddr("10.1.255.254")}},
		},
	}
}

func authorize(as ...vl1.Address) fsm.Devices {
	var cs network.DeviceChanges
	for _, a := range as {
		cs = append(cs, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: lan, Address: a, Authorized: true}})
	}
	return fsm.Devices{DeviceChanges: cs}
}

// TestNetworksInSnapshots checks that snapshots keep the old version until there is a network, and then contain all networks.
func TestNetworksInSnapshots(t *testing.T) {
	m := filled(t, 10)
	if err := m.View().State().CheckLevel(entry(t, createLAN(), began)); !errors.Is(err, fsm.ErrFeature) || !strings.Contains(err.Error(), "rootctl upgrade finalize") {
		t.Errorf("a network with level 2: %v", err)
	}
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	if formatOf(t, m.FSM) != 4 {
		t.Errorf("version %d without networks", formatOf(t, m.FSM))
	}
	m.must(createLAN())
	const devices = 3000 // more than one block
	for i := range devices / 1000 {
		var as []vl1.Address
		for j := range 1000 {
			as = append(as, vl1.Address(1000*i+j+1))
		}
		m.must(authorize(as...))
	}
	if r := m.do(createLAN()); !errors.Is(r.Err, network.ErrExists) {
		t.Errorf("created twice: %v", r.Err)
	}
	snap := snapshotOf(t, m.FSM)
	other := newFSM(t)
	if err := restore(other, snap); err != nil {
		t.Fatal(err)
	}
	if n, ok := other.View().State().Networks.Network(lan); formatOf(t, m.FSM) != 5 || other.Hash() != m.Hash() || !ok || n.Authorized != devices || !bytes.Equal(snapshotOf(t, other), snap) {
		t.Errorf("version %d: another state comes out of the snapshot: %+v", formatOf(t, m.FSM), n)
	}
	before, contents := m.Hash(), m.View().State().Contents()
	m.must(fsm.Asked{AskedDevices: network.AskedDevices{{Network: lan, Device: vl1.Identity{Address: 77_777}}}})
	if m.View().State().Contents() != contents {
		t.Error("a device that waits changes the contents")
	}
	m.must(authorize(99_999))
	if m.Hash() == before || m.View().State().Contents() == contents {
		t.Error("a new device does not change the state hash and the contents")
	}
	if err := restore(other, snapshotOf(t, m.FSM)); err != nil || other.View().State().Contents() != m.View().State().Contents() {
		t.Errorf("a snapshot has other contents: %v", err)
	}
}
