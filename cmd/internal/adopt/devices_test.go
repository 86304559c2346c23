package adopt

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

const testNetwork = "controller.d/network/8056c2e21c000001"

// readHome reads a home directory with one network. The keys of devices are addresses, or paths of other files.
func readHome(t *testing.T, network string, devices map[string]string) (admin.Adopted, error) {
	t.Helper()
	dir := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(testNetwork+".json", network)
	for name, text := range devices {
		if !strings.Contains(name, "/") {
			name = testNetwork + "/member/" + name + ".json"
		}
		write(name, text)
	}
	all, err := Home{dir}.Networks()
	if err != nil {
		return admin.Adopted{}, err
	}
	return all[0], nil
}

func TestLiveDeviceKeepsItsAddress(t *testing.T) {
	for _, c := range []struct {
		retired, live string
		met           bool
	}{
		{`"authorized": false, "lastAuthorizedTime": 9, "identity": "x"`, `"authorized": true`, false},
		{`"authorized": true, "lastAuthorizedTime": 9`, `"authorized": true, "identity": "x"`, false},
		{`"authorized": true, "lastAuthorizedTime": 9`, `"authorized": true, "lastAuthorizedTime": 10`, false},
		{`"authorized": true, "lastAuthorizedTime": 9`, `"authorized": true, "lastAuthorizedTime": 8`, true},
	} {
		for _, order := range [][2]string{{"1100000001", "2200000002"}, {"2200000002", "1100000001"}} {
			retired, live, address := order[0], order[1], `{"ipAssignments": ["10.5.0.99"], %s}`
			files := map[string]string{retired: fmt.Sprintf(address, c.retired), live: fmt.Sprintf(address, c.live)}
			if c.met {
				files["peers.d/"+live+".peer"] = ""
			}
			n, err := readHome(t, `{"rules": []}`, files)
			if err != nil || len(n.Devices) != 2 || len(n.Warnings) != 1 || !strings.Contains(n.Warnings[0], live+" keeps it") {
				t.Fatalf("%v: %+v, %v; want a warning that %s keeps it", files, n, err, live)
			}
			for _, d := range n.Devices {
				if has := len(d.Addresses) > 0; has != (d.Address.String() == live) {
					t.Errorf("%v: device %s has %v", files, d.Address, d.Addresses)
				}
			}
		}
	}
}

func TestSettingsAreTakenOver(t *testing.T) {
	n, err := readHome(t, "\ufeff"+`{"rules": [], "multicastLimit": 0, "certificateTimeoutWindowSize": 3600000, "relays": ["AA00000001"],
		"authTokens": [null], "ssoEnabled": false, "rulesSource": "", "dns": []}`, nil)
	extra := string(n.Extra) // fmt prints an empty json.RawMessage as null
	got := fmt.Sprintf("%v %d %d %v %s%v %v", n.Set, n.MulticastLimit, n.CertificateWindowSeconds, n.Relays, extra, n.Warnings, err)
	if want := "[broadcast certificate_window_seconds multicast_limit relays rules] 0 3600 [aa00000001] [] <nil>"; got != want {
		t.Errorf("adopted: %s\nwant:    %s", got, want)
	}
}

func TestDevicesKeepTheirState(t *testing.T) {
	const undecided = `{"authorized": false, "lastAuthorizedTime": 0, "name": "new"}`
	n, err := readHome(t, `{"rules": []}`, map[string]string{
		"1100000001": undecided,
		"1100000002": `{"authorized": false, "lastAuthorizedTime": 5, "lastDeauthorizedTime": 6}`,
		"1100000003": `{"authorized": false, "tags": [[1, 2]]}`,
	})
	if err != nil || len(n.Devices) != 3 {
		t.Fatalf("devices: %+v, %v; want three", n.Devices, err)
	}
	if slices.Contains(n.Devices[0].Set, "authorized") || !slices.Contains(n.Devices[1].Set, "authorized") || len(n.Devices[2].Tags) != 1 {
		t.Errorf("devices: %+v; want one that is prepared, one that is shut out, and one with a tag", n.Devices)
	}
	if n, err = readHome(t, `{"private": false}`, map[string]string{"1100000001": undecided}); err != nil || !n.Devices[0].Authorized {
		t.Errorf("a new device of a public network: %+v, %v; want it authorized", n.Devices, err)
	}
}

func TestWhatIsNotTakenOverIsNamed(t *testing.T) {
	const in = `{"authorized": true}`
	for _, c := range []struct{ network, device, want string }{
		{`"ssoEnabled": true`, in, "single sign-on"},
		{`"authTokens": {"secret": 0}`, in, "authTokens have no effect"},
		{`"rulesSource": "accept;"`, in, "not their text"},
		{`"certificateTimeoutWindowSize": 3600`, in, "the window is 5m0s"},
		{`"relays": ["1122334455", "x"]`, in, "1 of 2 relays left out"},
		{`"dns": {"servers": ["dns.lan"]}`, in, "1 of 1 DNS servers left out"},
		{`"capabilities": [{"id": 7, "default": true}]`, in, "capability 7 is a default"},
		{`"private": false`, `{"authorized": false, "lastDeauthorizedTime": 6}`, "a blocked device gets no configuration"},
		{`"name": ""`, `{"authorized": true, "ipAssignments": ["10.1"]}`, "1 of 1 IP addresses left out"},
		{`"name": ""`, `{"authorized": true, "remoteTraceTarget": "1122334455"}`, "remoteTraceTarget"},
		{`"rules": null`, in, "rules is not a list"},
		{`"rules": [{"type": "ACTION_PRIORITY"}]`, in, "rule 1: zerotier-one skips ACTION_PRIORITY"},
		{`"name": ""} {"name": ""`, in, "is damaged"},
		{`"name": ""`, "null", "is damaged"},
	} {
		n, err := readHome(t, `{"rules": [], `+c.network+"}", map[string]string{"1100000001": c.device})
		if got := fmt.Sprint(n.Warnings, err); !strings.Contains(got, c.want) || len(n.Warnings) > 1 {
			t.Errorf("network %s, device %s: %s; want only %q", c.network, c.device, got, c.want)
		}
	}
}

func TestMissingNamesAreReported(t *testing.T) {
	for device, isReported := range map[string]bool{
		`{"authorized": true}`:                true,
		`{"authorized": true, "name": "nas"}`: false,
		`{"authorized": false}`:               false,
	} {
		n, err := readHome(t, `{"rules": []}`, map[string]string{"1100000001": device})
		if err != nil {
			t.Fatal(err)
		}
		if got := NamesWarning([]admin.Adopted{n}); strings.Contains(got, n.ID.String()) != isReported {
			t.Errorf("device %s: the warning is %q", device, got)
		}
	}
}
