package adopt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestNetworks reads records as zerotier-one 1.14.1 stores them, with some that it skips or that contradict each other.
func TestNetworks(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, "controller.d", "network", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const id = "8056c2e21c000001"
	write(id+".json", `{"capabilities":[{"default":true,"id":1,"rules":[{"type":"ACTION_ACCEPT"}]}],"dns":{"domain":"lan","servers":["10.147.17.1"]},"enableBroadcast":true,"id":"`+id+`",
		"ipAssignmentPools":[{"ipRangeEnd":"10.147.17.254","ipRangeStart":"10.147.17.1"},{"ipRangeEnd":"10.1.1.1","ipRangeStart":"10.1.1.9"}],"mtu":2800,"multicastLimit":32,"name":"office","private":true,
		"routes":[{"target":"10.147.17.3/24","via":null},{"target":"192.168.7.0/24","via":"10.147.17.9"}],"rules":[{"etherType":2048,"not":true,"or":false,"type":"MATCH_ETHERTYPE"},{"type":"ACTION_DROP"},{"type":"ACTION_ACCEPT"}],
		"tags":[{"default":5,"id":7}],"ui":{"colour":"red"},"v4AssignMode":{"zt":true},"v6AssignMode":{"6plane":true,"rfc4193":false,"zt":false}}`)
	write(id+"/member/89e92ceee5.json", `{"activeBridge":true,"address":"89e92ceee5","authorized":true,"capabilities":[1],"ipAssignments":["10.147.17.41","10.147.17.41/24"],"name":"router","tags":[[7,9]]}`)
	write(id+"/member/1122334455.json", `{"authorized":true,"ipAssignments":["10.147.17.8"]}`)
	write(id+"/member/1122334466.json", `{"authorized":true,"ipAssignments":["10.147.17.8"]}`)
	write(id+"/member/1122334477.json", `{"authorized":false,"ipAssignments":[]}`)
	write(id+"/member/1122334488.json", `{"authorized":false,"identity":"1122334488:0:00"}`)
	all, err := (Home{dir}).Networks()
	if err != nil || len(all) != 1 {
		t.Fatalf("%v: %+v", err, all)
	}
	n := all[0]
	if n.Name != "office" || n.Public || !n.Assign.SixPlane || len(n.Rules) != 3 || len(n.Routes) != 2 || n.Routes[0].Target.String() != "10.147.17.0/24" || len(n.Pools) != 1 ||
		n.DNS.Domain != "lan" || *n.Tags[0].Default != 5 || len(n.Capabilities[0].Rules) != 1 || string(n.Extra) != `{"ui":{"colour":"red"}}` {
		t.Errorf("%+v", n.NetworkSettings)
	}
	if len(n.Devices) != 4 || !n.Devices[2].Waiting || n.Devices[2].Identity == "" { // an unauthorized device is imported as waiting only if it has an identity
		t.Fatalf("%+v", n.Devices)
	}
	if d := n.Devices[3]; !d.Bridge || d.Name != "router" || len(d.Addresses) != 1 || d.Tags[0].Value != 9 || d.Capabilities[0] != 1 {
		t.Errorf("%+v", d)
	}
	if w := strings.Join(n.Warnings, "\n"); !strings.Contains(w, "1122334455 and 1122334466 both have 10.147.17.8") || !strings.Contains(w, "address pool") {
		t.Errorf("warnings: %s", w)
	}
	write("8056c2e21c000002.json", `{"name":`)
	if _, err := (Home{dir}).Networks(); err == nil || !strings.Contains(err.Error(), "8056c2e21c000002.json is damaged") {
		t.Errorf("truncated file: %v", err)
	}
}
