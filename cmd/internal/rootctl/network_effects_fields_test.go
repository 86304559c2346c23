package rootctl

import (
	"io"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// setToSample gives a field a value that is not its default.
func setToSample(v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.MustParseAddr("10.0.0.1")))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.CanUint():
		v.SetUint(60)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setToSample(v.Index(0))
	case v.Kind() == reflect.Struct && v.Field(0).CanSet():
		setToSample(v.Field(0))
	}
}

// A dry run compares what the admin API has answered, because a server of an earlier release sends no differences.
func TestDryRunShowsEverySetting(t *testing.T) {
	const onlyOfFrontEnds = "Extra" // no command with --dry-run changes it
	for field := range reflect.TypeFor[admin.NetworkSettings]().Fields() {
		var after admin.Network
		setToSample(reflect.ValueOf(&after.NetworkSettings).Elem().FieldByIndex(field.Index))
		if e := (&env{stdout: io.Discard}); !e.printNetworkDiff(&admin.Network{}, &after) && field.Name != onlyOfFrontEnds {
			t.Errorf("a dry run hides a change of a network's %s: see printNetworkDiff", field.Name)
		}
	}
	n := &admin.Network{}
	unchanged := deviceSummary(n, &admin.Device{})
	for field := range reflect.TypeFor[admin.DeviceSettings]().Fields() {
		var after admin.Device
		setToSample(reflect.ValueOf(&after.DeviceSettings).Elem().FieldByIndex(field.Index))
		if deviceSummary(n, &after) == unchanged && field.Name != onlyOfFrontEnds {
			t.Errorf("a dry run hides a change of a device's %s: see deviceSummary", field.Name)
		}
	}
	if deviceSummary(n, &admin.Device{Until: time.Unix(1, 0)}) == unchanged {
		t.Error("a dry run hides the end of an access")
	}
}
