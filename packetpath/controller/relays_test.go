package controller

import (
	"encoding/hex"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
)

func changeSettings(w *network.Writer, nowMS int64, set network.Fields, to network.Network) error {
	return w.Network(w.Set().Changed()+1, nowMS, &network.Change{Set: set, To: to})
}

// TestRelaysInConfiguration: relays follow the bridges in the list of specialists, and a node with both roles has one entry.
func TestRelaysInConfiguration(t *testing.T) {
	self := logtest.Identity(t)
	set, id, to := lan(t, self, 3)
	w := network.NewWriter(set)
	changeFirst(t, w, id, 2, 9000, network.DeviceChange{Set: network.DeviceBridge, To: network.Device{Bridge: true}})
	if err := changeSettings(w, 9000, network.NetworkRelays, network.Network{ID: id, Relays: []vl1.Address{0x1122334455, 2}}); err != nil {
		t.Fatal(err)
	}
	n, _ := w.Set().Network(id)
	got, _ := configuration(n, to, to.time, self).Bytes("S")
	if want := "0000020000000001" + "0000120000000002" + "0000101122334455"; hex.EncodeToString(got) != want {
		t.Errorf("specialists: %x, want %s", got, want)
	}
	for _, relays := range [][]vl1.Address{{5, 5}, {0}, {0xff00000001}} {
		if changeSettings(w, 9000, network.NetworkRelays, network.Network{ID: id, Relays: relays}) == nil {
			t.Errorf("relays %v are accepted", relays)
		}
	}
}

// TestLargerWindowRevokesAgain: a larger window makes old certificates valid again, so their revocations must return.
func TestLargerWindowRevokesAgain(t *testing.T) {
	set, id, _ := lan(t, logtest.Identity(t), 3)
	w, list := network.NewWriter(set), shutOut{}
	at := func(nowMS int64) *fsm.State {
		return &fsm.State{Time: nowMS, Networks: w.Set(), Members: []fsm.Member{{Up: 1, LastReport: nowMS}}}
	}
	changeFirst(t, w, id, 2, 9000, network.DeviceChange{Set: network.DeviceAuthorized})
	changeFirst(t, w, id, 1, 9000, network.DeviceChange{Forget: true})
	list.update(set, at(9000))
	list.expire(at(10_000))
	if list.expire(at(hourMS)); len(list) != 0 {
		t.Fatalf("revocations after an hour: %v, want none", list[id].byDevice)
	}
	set = w.Set()
	if err := changeSettings(w, hourMS, network.NetworkWindow, network.Network{ID: id, Window: network.MaxWindow}); err != nil {
		t.Fatal(err)
	}
	if list.update(set, at(hourMS)); list[id] == nil || len(list[id].byDevice) != 2 {
		t.Errorf("revocations in the larger window: %v, want those of the deauthorized and the forgotten device", list[id])
	}
}
