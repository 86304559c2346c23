package netadmin

import (
	"bytes"
	"errors"
	"net/netip"
	"reflect"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
)

// sampleSettings has a value for each setting that differs from its default.
var sampleSettings = admin.DeviceSettings{
	Name: "laptop", Authorized: true, Bridge: true, NoAutoAssign: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.77")},
	Tags: []admin.DeviceTag{{ID: 1, Value: 2}}, Capabilities: []uint32{7}, Extra: []byte(`{"a":1}`),
	Note: "=in the basement", WatchSeconds: 600, SharedAddresses: []netip.Addr{netip.MustParseAddr("10.1.0.100")},
}

// TestEveryDeviceSetting sets each setting through the admin API, and moves it to another cluster in a table.
func TestEveryDeviceSetting(t *testing.T) {
	for field, want := range reflect.ValueOf(sampleSettings).Fields() {
		if want.IsZero() {
			t.Fatalf("give %s a value in sampleSettings", field.Name)
		}
		in := func(l *importLab) any {
			d, _ := l.c.view.State().Networks.Device(l.id, fileLaptop)
			return reflect.ValueOf(describeDeviceSettings(d)).FieldByIndex(field.Index).Interface()
		}
		first := newImportLab(t, "10.1.0.0/24")
		setLevel(t, first.c, network.SharedLevel)
		change := admin.DeviceChange{Address: fileLaptop, DeviceSettings: sampleSettings}
		change.Mark(reflect.ValueOf(&change.DeviceSettings).Elem().FieldByIndex(field.Index).Addr().Interface())
		changed, err := first.c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: first.id, Devices: []admin.DeviceChange{change}})
		if err != nil {
			t.Fatalf("%s: %v: see device_settings.go", field.Name, err)
		}
		if got := in(first); !reflect.DeepEqual(got, want.Interface()) {
			t.Errorf("%s is %v after it was set to %v: see device_settings.go", field.Name, got, want)
		}

		if field.Name == "Extra" {
			continue // tables are for people, who do not edit the JSON of front ends
		}
		n, _ := first.c.ShowNetwork(t.Context(), first.id)
		var table bytes.Buffer
		w := devicetable.NewWriter(&table, n)
		if err := errors.Join(w.Write(&changed[0]), w.Flush()); err != nil {
			t.Fatal(err)
		}
		second := newImportLab(t, "10.1.0.0/24")
		setLevel(t, second.c, network.SharedLevel)
		if _, err := second.c.ImportDevices(t.Context(), &admin.DeviceImport{Network: second.id, File: table.Bytes()}); err != nil {
			t.Fatal(err)
		}
		if got := in(second); !reflect.DeepEqual(got, want.Interface()) {
			t.Errorf("a table loses %s: see package devicetable and import_plan.go\n%s", field.Name, &table)
		}
	}
}
