package netadmin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func setDevice(t *testing.T, c *Service, id vl2.NetworkID, a vl1.Address, to admin.DeviceSettings, set ...string) admin.Device {
	t.Helper()
	change := admin.DeviceChange{Address: a, DeviceSettings: to, Set: set}
	changed, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{change}})
	if err != nil {
		t.Fatal(err)
	}
	return changed[0]
}

func TestNamingDoesNotShutOut(t *testing.T) {
	for _, public := range []bool{false, true} {
		c, _ := newAdminAPI(t)
		id := createHome(t, c, public).ID
		if d := setDevice(t, c, id, 0xaa00000001, admin.DeviceSettings{Name: "desk"}, "name"); d.Authorized != public || d.Prepared == public {
			t.Errorf("named in a network with public = %v: authorized = %v, prepared = %v", public, d.Authorized, d.Prepared)
		}
		if !public && setDevice(t, c, id, 0xaa00000001, admin.DeviceSettings{}, "authorized").Prepared {
			t.Error("a device that was shut out is still prepared")
		}
	}
}

func TestDNSNamesDoNotMoveSilently(t *testing.T) {
	c, _ := newAdminAPI(t)
	change := &admin.Change{ID: createHome(t, c, false).ID, Set: []string{"services", "records"}}
	change.Services = []admin.NetworkService{{Name: "dns", DNS: true}}
	expect := func(warnings []string, want string) {
		t.Helper()
		if got := fmt.Sprint(warnings); !strings.Contains(got, want) {
			t.Errorf("warnings %s, want %s", got, want)
		}
	}
	setRecords := func(records ...string) []string {
		change.Records = records
		n, err := c.ChangeNetwork(t.Context(), change)
		if err != nil {
			t.Fatal(err)
		}
		return n.Warnings
	}
	name := func(a vl1.Address, name string) []string {
		return setDevice(t, c, change.ID, a, admin.DeviceSettings{Name: name, Authorized: true}, "name", "authorized").Warnings
	}
	expect(setRecords(), "[]")
	expect(name(0xaa00000001, "old"), "[]")
	expect(name(0xaa00000002, "files"), "[]")
	expect(name(0xaa00000003, "files"), "leads to device aa00000002, not to aa00000003")
	expect(name(0xaa00000001, "Files"), "files.home.zt now leads to aa00000001, no longer to device aa00000002")
	expect(name(0xaa00000003, "dns"), "leads to service dns")
	expect(setRecords("files A 10.1.0.7"), "now leads to a record, no longer to device aa00000001")
	expect(setRecords("files A 10.1.0.8"), "[]")
}
