package netadmin

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// fileMember is the member of the cluster that newFileAPI returns.
const fileMember = "fra1"

func newFileAPI(t *testing.T) *Service {
	c, log := newAdminAPI(t)
	up := &fsm.MemberUp{ID: 1, Name: fileMember, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}, Version: "test"}
	if _, err := log.Propose(t.Context(), up); err != nil {
		t.Fatal(err)
	}
	return c
}

const homeFile = `name = "home"
routes = ["10.1.0.0/24"]
records = ["nas A 10.1.0.7"]
rules = '''
tag role
  id 1
  enum 1 person
  enum 2 printer
  enum 3 guest
  default person
;
accept ethertype arp;
drop tseq role guest and dport 9100;
accept;
'''
tests = [
  "laptop reaches printer on tcp/9100; guests do not",
]

[services.dns]
dns = true

[devices.8a1b2c3d4e]
name = "laptop"
authorized = true
addresses = ["10.1.0.2"]

[devices.77aa00bb11]
name = "printer"
authorized = true
addresses = ["10.1.0.1"]
tags = ["role=printer"]
`

const fileLaptop, filePrinter vl1.Address = 0x8a1b2c3d4e, 0x77aa00bb11

// homeWith returns homeFile with pairs of old and new text replaced.
func homeWith(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(homeFile) }

func exported(t *testing.T, c *Service, id vl2.NetworkID) string {
	t.Helper()
	e, err := c.ExportNetwork(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return e.File
}

func applied(t *testing.T, c *Service, file string, prune bool) *admin.AppliedNetwork {
	t.Helper()
	a, err := c.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(file), Prune: prune})
	if err != nil {
		t.Fatalf("%v\n%s", err, file)
	}
	return a
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if absent, negated := strings.CutPrefix(part, "!"); strings.Contains(text, absent) == negated {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func TestShortFileMakesAWorkingNetwork(t *testing.T) {
	c := newFileAPI(t)
	file := homeFile + "[devices.0000000003]\nauthorized = true\n[devices.0000000004]\nname = 'later'\n"
	a := applied(t, c, file, false)
	wantParts(t, exported(t, c, a.ID), `pools = ["10.1.0.0-10.1.0.255"]`, `assign = ["ipv4"]`, `dns_domain = "home.zt"`,
		"[services.dns]\naddresses = [\"10.1.0.3\"]", `dns_servers = ["10.1.0.3"]`, "authorized = true\naddresses = [\"10.1.0.4\"]",
		"name = \"later\"\nauthorized = false\nprepared = true")
	wantParts(t, fmt.Sprint(a.Effects), "0000000004 are not authorized")
	for _, prune := range []bool{false, true} {
		before := c.view.State().Index
		if again := applied(t, c, file, prune); again.Applied || again.ID != a.ID || c.view.State().Index != before {
			t.Errorf("the second run with prune %t: %+v", prune, again)
		}
	}
}

func TestWhatAFileDoesNotNameStays(t *testing.T) {
	c := newFileAPI(t)
	more := "mtu = 1400\n" + homeWith(`"nas A 10.1.0.7"`, `"nas A 10.1.0.6", "www CNAME nas"`,
		`name = "laptop"`, "name = \"laptop\"\nbridge = true") +
		"[services.web]\nforwards = ['192.0.2.1:80']\n[devices.0000000003]\nauthorized = true\n"
	id := applied(t, c, more, false).ID
	asked := network.AskedDevices{{Network: id, Device: vl1.Identity{Address: 9}}}
	if _, err := c.log.Change(t.Context(), "ask", fsm.Asked{AskedDevices: asked}); err != nil {
		t.Fatal(err)
	}
	a := applied(t, c, homeFile, false)
	wantParts(t, exported(t, c, id), "mtu = 1400", "www CNAME", "10.1.0.7", "!10.1.0.6", "bridge",
		"services.web", "0000000003", "!0000000009")
	const want = "{Settings:[mtu] Services:[web] Records:1 Devices:1 DeviceSettings:1}"
	if got := fmt.Sprintf("%+v", a.NotInFile); got != want {
		t.Errorf("not in the file: %s, want %s", got, want)
	}
	applied(t, c, homeFile, true)
	wantParts(t, exported(t, c, id), "mtu = 2800", "!www CNAME", "!bridge", "!services.web", "!0000000003", `dns_domain = "home.zt"`)
	nets := c.view.State().Networks
	if revoked := nets.Revocations(0); len(revoked) != 1 || revoked[0].Device != 3 {
		t.Errorf("revocations after pruning device 3: %+v", revoked)
	}
	if d, ok := nets.Device(id, 9); !ok || !d.Pending() {
		t.Errorf("the waiting device after pruning: %+v", d)
	}
}

// TestFileKeepsAssignedAddress: the device would prefer 10.1.0.2, which becomes free.
func TestFileKeepsAssignedAddress(t *testing.T) {
	c := newFileAPI(t)
	const third = "[devices.0000000002]\nauthorized = true\naddresses = []"
	id := applied(t, c, homeFile, false).ID
	applied(t, c, homeFile+third, false)
	assigned := c.deviceIn(c.view.State(), id, 2).Addresses
	applied(t, c, homeWith("10.1.0.2", "10.1.0.22")+third, true)
	if now := c.deviceIn(c.view.State(), id, 2).Addresses; len(now) != 1 || now[0] != assigned[0] {
		t.Errorf("the device had %v, and now has %v", assigned, now)
	}
}

// TestFileSwapsAndRenumbers: single commands would refuse each of these changes.
func TestFileSwapsAndRenumbers(t *testing.T) {
	c := newFileAPI(t)
	id := applied(t, c, homeFile, false).ID
	silent := homeWith("2 printer", "3 printer", "3 guest", "2 guest", `tags = ["role=printer"]`, "bridge = true")
	_, err := c.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(silent)})
	wantParts(t, fmt.Sprint(err), "role=printer (2), which would become guest")
	applied(t, c, homeWith(`"10.1.0.2"`, `"10.1.0.3"`, `"10.1.0.1"`, `"10.1.0.2"`, "dns = true", "dns = true\naddresses = ['10.1.0.1']",
		"2 printer", "3 printer", "3 guest", "2 guest"), false)
	d := c.deviceIn(c.view.State(), id, filePrinter)
	if fmt.Sprint(d.Addresses, d.Tags, d.NoAutoAssign) != "[10.1.0.2] [{1 3}] false" {
		t.Errorf("the printer: %+v", d)
	}
	wantParts(t, exported(t, c, id), `dns_servers = ["10.1.0.1"]`)
	if revoked := c.view.State().Networks.Revocations(0); len(revoked) > 0 {
		t.Errorf("revocations: %+v", revoked)
	}
}

func TestRefusedFileChangesNothing(t *testing.T) {
	c := newFileAPI(t)
	applied(t, c, homeFile, false)
	before := c.view.State().Networks
	for _, tc := range []struct{ file, want string }{
		{homeWith("routes", "rotues"), "line 2: rotues: unknown key; did you mean routes?"},
		{homeWith("tags =", "Tags ="), "line 32: devices.77aa00bb11.Tags: unknown key; did you mean tags?"},
		{homeFile + "mtu = 1400", "line 33: devices.77aa00bb11.mtu: unknown key; it is a key of the network: move it above"},
		{homeWith("[services.", "[service."), "line 20: service: unknown key; did you mean services?"},
		{homeWith("[devices.8a1b2c3d4e]", "[devices.laptop]"), `line 23: devices.laptop: "laptop" is not the address of a device`},
		{homeWith("77aa00bb11", "8A1B2C3D4E"), "the file has this device already"},
		{homeWith("77aa00bb11", "8a1b2c3d4e"), "line 28: "},
		{"name = 'home'\n[[devices]]\naddress = '8a1b2c3d4e'", "line 2: devices: write a table for each"},
		{homeWith(`"10.1.0.0/24"`, "\n'10.1.0.0/24',\n'10.2.0.0/33'"), `line 4: routes: route "10.2.0.0/33"`},
		{homeWith("dport", "dprot"), `line 13: rules: "dprot" is not a match`},
		{homeWith("role=printer", "role=scanner"), `line 32: devices.77aa00bb11.tags: tag role has no value "scanner"`},
		{homeWith("nas A", "nas AA"), `line 3: records: record "nas AA`},
		{"mtu = 1.400\n" + homeFile, "line 1: mtu: a number with a point or an exponent is not a whole number from 1280 to 10000"},
		{"public = 'maybe'\n" + homeFile, `line 1: public: "maybe" is not true or false`},
		{"id = 123456\n" + homeFile, "line 1: id: 123456 is not the ID of a network"},
		{"id = 'aaaaaaaaaa000001'\n" + homeFile, "the cluster is not the controller of network aaaaaaaaaa000001"},
		{"id = '000000'\n" + homeFile, "is already called home"},
		{homeWith(`"laptop"`, "“laptop”"), "the line has typographic quotes"},
		{homeWith("dns = ", "dns\u00a0= "), "the line has the invisible character U+00A0"},
		{homeWith(`["10.1.0.2"]`, "10.1.0.2"), "texts and addresses need quotes"},
		{"```toml\n" + homeFile + "```", "remove the lines of Markdown"},
		{"name: home", "not JSON or YAML"},
		{"name = 'caf\xe9'", "save it as UTF-8"},
		{"# nothing\n", "the file names no network"},
		{"a = " + strings.Repeat("[", 1_000_000), "brackets are open"},
		{"name = 'home'\nrules = ''", "line 2: rules: there are no rules"},
		{"name = 'home'\nroutes = ['10.1.0.0/24']", "pruning would open the network"},
		{"mtu = 1400\n" + homeWith("10.1.0.2", "10.1.0.1"), "address 10.1.0.1: device 77aa00bb11"},
		{"public = true\n" + homeWith("true\naddresses", "false\naddresses"), "the network is public"},
		{homeWith("reaches", "raeches"), `line 17: tests: test "laptop raeches printer`},
		{homeWith("drop tseq", "accept tseq"), `line 17: tests: test "laptop reaches printer on tcp/9100; guests do not" fails`},
		{homeWith(`name = "laptop"`, `name = "notebook"`), "no device, service or value of a tag is called laptop"},
	} {
		_, err := c.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(tc.file), Prune: true})
		if !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want a refusal with %q", err, tc.want)
		}
		if c.view.State().Networks != before {
			t.Fatalf("the file for %q has changed something", tc.want)
		}
	}
}

func TestFileAsPeopleSaveIt(t *testing.T) {
	c := newFileAPI(t)
	applied(t, c, homeFile, false)
	crlf := homeWith("\n", "\r\n")
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+crlf)))
	for name, file := range map[string]string{
		"BOM": "\ufeff" + homeFile, "CRLF": crlf, "CR": homeWith("\n", "\r"), "UTF-16": string(wide),
		"no last line end": strings.TrimSpace(homeFile),
		"upper case":       homeWith("8a1b2c3d4e", "8A1B2C3D4E", "role=printer", "Role=Printer"),
		"quoted values":    "mtu = '2800'\n" + homeWith("= true", `= "Yes"`),
		"items, not lists": homeWith(`["`, `"`, `"]`, `"`),
		"host bits":        homeWith("10.1.0.0/24", "10.1.0.1/24"),
	} {
		if a := applied(t, c, file, true); a.Applied {
			t.Errorf("%s: %+v", name, a.Differences)
		}
	}
}

func TestChangeAfterTheDryRunIsNoticed(t *testing.T) {
	for name, tc := range map[string]struct {
		other   string
		refused bool
	}{
		"a setting":         {"mtu = 1500\n" + homeFile, true},
		"a device":          {homeWith("10.1.0.2", "10.1.0.22"), true},
		"an unnamed device": {homeFile + "[devices.0000000003]\nauthorized = true", false},
	} {
		c := newFileAPI(t)
		applied(t, c, homeFile, false)
		q := &admin.NetworkFile{File: []byte("broadcast = false\n" + homeFile), DryRun: true}
		shown, err := c.ApplyNetwork(t.Context(), q)
		if err != nil || shown.Applied || len(shown.Differences) != 1 {
			t.Fatalf("dry run: %+v, %v", shown, err)
		}
		applied(t, c, tc.other, false)
		q.DryRun, q.Plan = false, shown.Plan
		if _, err = c.ApplyNetwork(t.Context(), q); errors.Is(err, admin.ErrRefused) != tc.refused {
			t.Errorf("%s changed in between: %v", name, err)
		}
	}
}

// TestFileDoesNotUndoADeauthorization: the device is shut out while the commands of the file are on their way to the log.
func TestFileDoesNotUndoADeauthorization(t *testing.T) {
	c, log := newAdminAPI(t)
	id := applied(t, c, "name = 'home'\n[devices.8a1b2c3d4e]\nauthorized = true", false).ID
	q := &admin.NetworkFile{File: []byte("name = 'home'\n[devices.8a1b2c3d4e]\nauthorized = true\nbridge = true"), DryRun: true}
	shown, err := c.ApplyNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	q.DryRun, q.Plan = false, shown.Plan
	log.Entered, log.Proceed = make(chan struct{}), make(chan struct{})
	done := make(chan error)
	go func() { _, err := c.ApplyNetwork(t.Context(), q); done <- err }()
	<-log.Entered
	out := network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: fileLaptop}}}
	if _, err := log.Propose(t.Context(), fsm.Devices{DeviceChanges: out}); err != nil {
		t.Fatal(err)
	}
	close(log.Proceed)
	if err := <-done; !errors.Is(err, admin.ErrRefused) || c.deviceIn(c.view.State(), id, fileLaptop).Authorized {
		t.Errorf("apply: %v; the device: %+v", err, c.deviceIn(c.view.State(), id, fileLaptop))
	}
}

func TestFileFitsAnotherRoot(t *testing.T) {
	first, second := newFileAPI(t), newFileAPI(t)
	second.self.Address++
	id := applied(t, first, homeFile, false).ID
	file := exported(t, first, id)
	other := applied(t, second, file, false).ID
	if other.Controller() != second.self.Address || exported(t, second, other) != file {
		t.Errorf("network %s:\n%s\nwant:\n%s", other, exported(t, second, other), file)
	}
}

// TestFileOfAFrontEndsNetwork: front ends store compiled rules, and tags without names.
func TestFileOfAFrontEndsNetwork(t *testing.T) {
	c := newFileAPI(t)
	id := applied(t, c, "name = 'home'\n[devices.8a1b2c3d4e]\ntags = ['1000=5']\ncapabilities = ['3']", false).ID
	change, err := admin.ParseRules([]byte(`{"tags": [{"id": 1000, "default": 0}],
		"capabilities": [{"id": 3, "rules": [{"type": "ACTION_ACCEPT"}]}],
		"rules": [{"type": "MATCH_TAGS_EQUAL", "id": 1000, "value": 5}, {"type": "ACTION_ACCEPT"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	change.ID, change.RulesSource = id, "drop; # out of date"
	if _, err := c.changeNetwork(t.Context(), change, fromFrontEnd); err != nil {
		t.Fatal(err)
	}
	file, empty := exported(t, c, id), newFileAPI(t)
	wantParts(t, file, "accept teq tag1000 5;", `tags = ["tag1000=5"]`, `capabilities = ["cap3"]`, "!out of date")
	if a := applied(t, c, file, true); a.Applied {
		t.Errorf("its own file changes it: %+v", a.Differences)
	}
	if applied(t, empty, file, false); exported(t, empty, id) != file {
		t.Errorf("second export:\n%s\nwant:\n%s", exported(t, empty, id), file)
	}
}

func TestTestsGuardEveryWayIn(t *testing.T) {
	c := newFileAPI(t)
	id := applied(t, c, homeFile, false).ID
	setRules := func(from origin, pairs ...string) error {
		change, err := admin.ParseRules([]byte(strings.Split(homeWith(pairs...), "'''")[1]))
		if err != nil {
			t.Fatal(err)
		}
		change.ID = id
		_, err = c.changeNetwork(t.Context(), change, from)
		return err
	}
	for _, from := range []origin{fromOperator, fromFrontEnd} {
		wantParts(t, fmt.Sprint(setRules(from, "tseq role guest and ", "")),
			"tcp/9100 from laptop to printer is dropped (sender: drop in line")
		if err := setRules(from, "accept;", "drop dport 23; accept;"); err != nil {
			t.Errorf("rules that keep the tests: %v", err)
		}
	}
	failing := &admin.Change{ID: id, Set: []string{"tests"}}
	failing.Tests = []string{"laptop cannot reach printer on icmp"}
	if _, err := c.ChangeNetwork(t.Context(), failing); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("a new test that fails: %v", err)
	}

	out := admin.DeviceChange{Address: fileLaptop, Set: []string{"authorized"}}
	before := c.view.State().Networks
	if _, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{out}}); err != nil {
		t.Fatalf("a test keeps a device in: %v", err)
	}
	wantParts(t, fmt.Sprint(effectsBetween(before, c.view.State().Networks)), "fails: laptop is not authorized")
	if err := setRules(fromOperator, "accept;", "drop dport 25; accept;"); err != nil {
		t.Errorf("a test that fails already holds up other rules: %v", err)
	}
}

// BenchmarkApplyFile creates a network with 100,000 devices.
func BenchmarkApplyFile(b *testing.B) {
	var file strings.Builder
	file.WriteString(homeWith("10.1.0.0/24", "10.0.0.0/8"))
	ip := netip.MustParseAddr("10.2.0.0")
	for i := range vl1.Address(100_000) {
		ip = ip.Next()
		fmt.Fprintf(&file, "[devices.%s]\nname = 'd%d'\nauthorized = true\naddresses = ['%s']\ntags = ['role=guest']\n", i+1, int(i), ip)
	}
	for b.Loop() {
		_, log := logtest.New(b)
		c := newService(b, log)
		if _, err := c.ApplyNetwork(b.Context(), &admin.NetworkFile{File: []byte(file.String())}); err != nil {
			b.Fatal(err)
		}
	}
}

// effectsBetween returns the effects of a change of one network.
func effectsBetween(before, after *network.Set) []admin.Effect {
	return effectsOf(before, after, changesBetween(before, after, before.DeltaTo(after))[0])
}
