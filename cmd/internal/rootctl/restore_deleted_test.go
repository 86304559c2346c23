package rootctl

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func TestDevicesOutOfADeletedNetwork(t *testing.T) {
	const home, office vl2.NetworkID = 1, 2
	device := func(in vl2.NetworkID, action, field, after string) admin.ChangedObject {
		fields := []admin.FieldChange{{Field: field, After: after}}
		return admin.ChangedObject{Kind: admin.ObjectDevice, Action: action, ID: "a", Network: in, Fields: fields}
	}
	type change []admin.ChangedObject
	var (
		block     = change{device(home, admin.RecordChanged, network.FieldState, "blocked")}
		authorize = change{device(home, admin.RecordChanged, network.FieldState, "authorized")}
		rename    = change{device(home, admin.RecordChanged, network.FieldName, "nas")}
		forget    = change{device(home, admin.RecordRemoved, network.FieldState, "")}
		elsewhere = change{device(office, admin.RecordChanged, network.FieldState, "blocked")}
		deletion  = change{forget[0], {Kind: admin.ObjectNetwork, Action: admin.RecordRemoved, Network: home}}
	)
	for _, c := range []struct {
		name    string
		changes []change // one in each second
		since   int64
		want    []bool // for each deleted network: whether the device is out
	}{
		{"no deletion", []change{block}, 0, nil},
		{"only the deletion", []change{deletion}, 0, []bool{false}},
		{"blocked", []change{block, deletion}, 0, []bool{true}},
		{"forgotten", []change{forget, deletion}, 0, []bool{true}},
		{"blocked and renamed", []change{block, rename, deletion}, 0, []bool{true}},
		{"authorized again", []change{block, authorize, deletion}, 0, []bool{false}},
		{"blocked before the backup", []change{block, deletion}, 1, []bool{false}},
		{"blocked in another network", []change{elsewhere, deletion}, 0, []bool{false}},
		{"deleted twice", []change{block, deletion, rename, deletion}, 0, []bool{true}},
	} {
		var records []admin.ChangeRecord
		for i, objects := range c.changes {
			record := admin.ChangeRecord{At: time.Unix(int64(i), 0), Details: &admin.ChangeDetails{Objects: objects}}
			records = append([]admin.ChangeRecord{record}, records...)
		}
		var got []bool
		for _, n := range deletedNetworksOf(records, time.Unix(c.since, 0)) {
			got = append(got, n.isOut["a"])
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}
