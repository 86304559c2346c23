package reach

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

func TestMeans(t *testing.T) {
	n := &network.Network{
		Services: []network.Service{{Name: "dns"}},
		Tags: []network.Tag{
			{ID: 1, Name: "role", HasDefault: true, Default: 2, Values: []network.TagValue{{Value: 1, Name: "admin"}, {Value: 2, Name: "guest"}}},
			{ID: 2, Name: "may", Values: []network.TagValue{{Value: 1, Flag: true, Name: "print"}, {Value: 2, Flag: true, Name: "scan"}}},
		},
	}
	laptop := &network.Device{
		Address: 0x1122334455, Name: "Ann's  Laptop", Tags: []vl2.Tag{{ID: 1, Value: 1}, {ID: 2, Value: 3}},
		Grants: []network.Grant{{}, {Kind: network.FromSignIn, Groups: []string{"company/Staff"}}},
	}
	for _, tc := range []struct {
		word   string
		device *network.Device
		want   bool
	}{
		{"ann's laptop", laptop, true},
		{"1122334455", laptop, true},
		{"Admins", laptop, true},
		{"role=admin", laptop, true},
		{"guests", laptop, false},
		{"guests", &network.Device{}, true},
		{"scan", laptop, true},
		{"group=company/Staff", laptop, true},
		{"group=company/staff", laptop, false},
		{"everybody", laptop, true},
		{"role=boss", laptop, false},
		{"", &network.Device{}, false},
		// No device gains anything by the name that it takes.
		{"admins", &network.Device{Name: "admins"}, false},
		{"1122334455", &network.Device{Name: "1122334455"}, false},
		{"group=staff", &network.Device{Name: "group=staff"}, false},
		{"dns", &network.Device{Name: "dns"}, false},
	} {
		if got := Means(n, tc.word, tc.device); got != tc.want {
			t.Errorf("%q means %q: %t, want %t", tc.word, tc.device.Name, got, tc.want)
		}
	}
}
