package netadmin

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// TestLimitsAreThoseOfTheLog keeps the gate from refusing what the log stores. A tag cannot name a constant.
func TestLimitsAreThoseOfTheLog(t *testing.T) {
	for typ, fields := range map[reflect.Type]map[string]int{
		reflect.TypeFor[admin.NetworkSettings](): {
			"Name": vl2.MaxNameLen, "Routes": vl2.MaxRoutes, "GatewayRoutes": vl2.MaxRoutes, "Pools": network.MaxPools, "Rules": vl2.MaxRules,
			"Policy": policy.MaxText, "Tests": network.MaxTests, "Tags": vl2.MaxTags, "ServiceTags": vl2.MaxTags, "Records": network.MaxRecords,
			"Capabilities": vl2.MaxCapabilities, "Services": network.MaxServiceAddresses, "Resolvers": network.MaxResolvers,
			"Relays": vl2.MaxSpecialists,
		},
		reflect.TypeFor[admin.DeviceSettings](): {
			"Name": vl2.MaxNameLen, "Addresses": vl2.MaxAddresses - 2, "Tags": vl2.MaxTags, "Capabilities": vl2.MaxCapabilities,
		},
		reflect.TypeFor[admin.DNS]():               {"Domain": vl2.MaxNameLen, "Servers": vl2.MaxDNSServers},
		reflect.TypeFor[admin.NetworkCapability](): {"Rules": vl2.MaxCapabilityRules},
		reflect.TypeFor[admin.NetworkService]():    {"Addresses": network.MaxServiceAddresses, "Forwards": network.MaxForwards},
		reflect.TypeFor[admin.GatewayRoute]():      {"Through": network.MaxGateways, "Else": network.MaxGateways},
		reflect.TypeFor[admin.NetworksAdoption]():  {"Networks": network.MaxNetworks},
	} {
		for name, want := range fields {
			field, _ := typ.FieldByName(name)
			if got, _, _ := strings.Cut(field.Tag.Get("limit"), ","); got != strconv.Itoa(want) {
				t.Errorf("%s.%s has the limit %q, want %d", typ, name, got, want)
			}
		}
	}
}

func numbered(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestFilesPassTheGate(t *testing.T) {
	svc := newFileAPI(t)
	for text, want := range map[string]string{
		`policy = "everybody reaches everybody # \u001b[2K"`:         "line 2: policy: policy has the control character U+001B in line 1",
		"[devices.0000000001]\nname = \"a\u202eb\"":                  "line 3: devices.0000000001.name: name has the control",
		"rules = '" + numbered(10_000, "tag t%[1]d id %[1]d;") + "'": "line 2: rules: the rules have 177781 bytes, at most 65536",
		numbered(300, "[services.s%d]\ndns = true\n"):                "services has too many entries: at most 30",
		"routes = [" + numbered(200, `"10.%d.0.0/16",`) + "]":        "line 2: routes: routes has too many entries: at most 128",
		"service_tags = [" + numbered(2000, `"%d=1",`) + "]":         "the list has 2000 entries",
		numbered(admin.MaxDeviceChanges+1, "[devices.%d]\n"):         "250001 devices, at most 250000",
	} {
		_, err := svc.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte("name = 'home'\n" + text)})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", text, err, want)
		}
	}
}

func TestTablesPassTheGate(t *testing.T) {
	lab := newImportLab(t, "10.1.0.0/24")
	for row, want := range map[string]string{
		"8a1b2c3d4e,a\u202eb,":                         "name has the control character U+202E",
		"8a1b2c3d4e," + strings.Repeat("x", 200) + ",": "name is too long: at most 127 bytes",
		"8a1b2c3d4e,a," + numbered(300, "fd00::%d "):   "more than 32 IP addresses",
	} {
		_, err := lab.c.ImportDevices(t.Context(), &admin.DeviceImport{Network: lab.id, File: []byte("address,name,ip\n" + row)})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", row, err, want)
		}
	}
}

func TestStoredTextsSurviveFilesAndTables(t *testing.T) {
	svc := newFileAPI(t)
	raiseLevel(t, svc)
	id := applied(t, svc, "name = 'home'", false).ID
	// The service has no gate of its own, so it stores what an earlier release has stored.
	change := &admin.Change{ID: id, Policy: "everybody reaches everybody # \x1b[2K\n"}
	change.Mark(&change.Policy)
	device := admin.DeviceChange{Address: fileLaptop, Name: "a\u202eb"}
	device.Mark(&device.Name)
	if _, err := svc.ChangeNetwork(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	if _, err := svc.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{device}}); err != nil {
		t.Fatal(err)
	}

	edited := strings.NewReplacer("[2K\n", "[2K\n# more\n", "addresses = []", "bridge = true").Replace(exported(t, svc, id))
	if a := applied(t, svc, edited, false); len(a.Differences) != 2 {
		t.Errorf("got %+v, want a change of the policy and one of the device", a.Differences)
	}
	table := []byte("address,name,bridge\n8a1b2c3d4e,a\u202eb,no\n")
	if _, err := svc.ImportDevices(t.Context(), &admin.DeviceImport{Network: id, File: table}); err != nil {
		t.Error(err)
	}
}
