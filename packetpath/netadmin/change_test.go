package netadmin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func newAdminAPI(t *testing.T) (*Service, *logtest.Log) {
	t.Helper()
	_, l := logtest.New(t)
	return newService(t, l), l
}

func createHome(t *testing.T, c *Service, public bool) *admin.Network {
	t.Helper()
	q, err := admin.NewNetwork("home", "10.1.0.0/16", public, nil)
	if err != nil {
		t.Fatal(err)
	}
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestEverySettingRoundTrips fails for a field of [admin.NetworkSettings] that has no row in networkSettings, or no value here.
func TestEverySettingRoundTrips(t *testing.T) {
	c, _ := newAdminAPI(t)
	setLevel(t, c, network.SplitDNSLevel)
	change := &admin.Change{
		Name: "home", Public: true, Broadcast: true, MTU: 1400, MulticastLimit: 7,
		Assign: admin.Assign{IPv4: true, IPv6: true, RFC4193: true, SixPlane: true},
		Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.1.0.0/24")}},
		Pools:  []admin.AddressPool{admin.WholePool(netip.MustParsePrefix("10.1.0.0/24"))},
		DNS:    admin.DNS{Domain: "home.arpa", Servers: []netip.Addr{netip.MustParseAddr("10.1.0.53")}},
		Rules:  vl2.AcceptAll(), RulesSource: "accept;", Tests: []string{"everybody reaches dns on udp/53"},
		Tags:         []admin.NetworkTag{{ID: 1, Name: "team", Default: new(uint32(2)), Values: []admin.TagValue{{Name: "lab", Value: 2}}}},
		Capabilities: []admin.NetworkCapability{{ID: 1, Name: "admin", Default: true, Rules: vl2.AcceptAll()}},
		Services: []admin.NetworkService{
			{Name: "dns", DNS: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}, Forwards: []admin.ServiceForward{}},
		},
		GatewayRoutes: []admin.GatewayRoute{{
			Target: admin.Internet, Through: []string{"aa00000001"}, Else: []string{"aa00000002"}, For: []string{"lab"},
		}},
		ServiceTags: []admin.DeviceTag{{ID: 1, Value: 3}},
		Records:     []string{"nas A 10.1.0.7"}, Resolvers: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.53:53")},
		SuffixResolvers: []admin.SuffixResolver{{Suffix: "corp.test", Address: netip.MustParseAddrPort("192.0.2.54:53")}}, SharedDomain: true,
		SystemResolvers:          true,
		CertificateWindowSeconds: 600, Relays: []vl1.Address{7},
		TraceTarget: 5, TraceLevel: 1, Extra: json.RawMessage(`{"a":1}`),
		Watches: []admin.TagWatch{{Tag: admin.DeviceTag{ID: 1, Value: 2}, Seconds: 600}},
	}
	for field, value := range reflect.ValueOf(&change.NetworkSettings).Elem().Fields() {
		if field.Name == "Policy" {
			continue // it excludes rules: see TestPolicyInFile
		}
		if change.Mark(value.Addr().Interface()); value.IsZero() {
			t.Errorf("the test has no value for %s", field.Name)
		}
	}
	n, err := c.CreateNetwork(t.Context(), change)
	if err != nil {
		t.Fatal(err)
	}
	addresses := cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}, netip.AddrPort{})
	if diff := cmp.Diff(change.NetworkSettings, n.NetworkSettings, addresses, cmp.AllowUnexported(vl2.Rule{})); diff != "" {
		t.Errorf("settings (-sent +stored):\n%s", diff)
	}
}

// atOnce lets all changes read the state before the log gets any of them.
func atOnce(l *logtest.Log, changes ...func()) {
	l.Entered, l.Proceed = make(chan struct{}, 100), make(chan struct{})
	var wg sync.WaitGroup
	for _, change := range changes {
		wg.Go(change)
	}
	for range changes {
		<-l.Entered
	}
	close(l.Proceed)
	wg.Wait()
	l.Entered = nil
}

func TestFrontEndsDoNotUndoEachOther(t *testing.T) {
	l, s := newFrontEndAPI(t)
	post := func(path, body string) func() {
		return func() {
			if status, answer := request(t, s, http.MethodPost, path, body); status != http.StatusOK {
				t.Errorf("POST %s: %d %s", body, status, answer)
			}
		}
	}
	atOnce(l, post(frontEndNetwork, `{"name": "a"}`), post(frontEndNetwork, `{"mtu": 1400}`)) // both create it
	bodies := []string{
		`"v4AssignMode":{"zt":true}`, `"v6AssignMode":{"6plane":false,"rfc4193":true,"zt":false}`, `"remoteTraceLevel":2`,
		`"remoteTraceTarget":"1122334455"`, `"description":"x"`, `"room":"y"`, `"tags":[{"default":null,"id":7}]`,
	}
	changes := []func(){post(frontEndDevice, `{"description": "printer"}`), post(frontEndDevice, `{"room": "hall"}`)}
	for _, body := range bodies {
		changes = append(changes, post(frontEndNetwork, "{"+body+"}"))
	}
	atOnce(l, changes...)
	_, n := request(t, s, http.MethodGet, frontEndNetwork, "")
	_, d := request(t, s, http.MethodGet, frontEndDevice, "")
	for _, want := range append(bodies, `"name":"a"`, `"mtu":1400`, `"description":"printer"`, `"room":"hall"`) {
		if !strings.Contains(n+d, want) {
			t.Errorf("%s is lost:\n%s\n%s", want, n, d)
		}
	}
}

func TestOneOfTwoGetsTheName(t *testing.T) {
	c, l := newAdminAPI(t)
	var errs [2]error
	create := func(i int) func() {
		return func() {
			q, _ := admin.NewNetwork("home", "none", false, nil)
			_, errs[i] = c.CreateNetwork(t.Context(), q)
		}
	}
	atOnce(l, create(0), create(1))
	all, _ := c.Networks(t.Context())
	if err := errors.Join(errs[:]...); len(all) != 1 || !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), all[0].ID.String()) {
		t.Errorf("%d networks, errors %v; want one network, and a refusal with its ID", len(all), err)
	}
}

// TestServiceFollowsConcurrentRoutes: whichever of the two changes is first, the service ends with an address that the routes cover.
func TestServiceFollowsConcurrentRoutes(t *testing.T) {
	c, l := newAdminAPI(t)
	id, subnet := createHome(t, c, false).ID, netip.MustParsePrefix("10.2.0.0/24")
	routes, services := &admin.Change{ID: id}, &admin.Change{ID: id}
	routes.Routes, services.Services = []admin.NetworkRoute{{Target: subnet}}, []admin.NetworkService{{Name: "dns", DNS: true}}
	routes.Mark(&routes.Routes)
	services.Mark(&services.Services)
	change := func(q *admin.Change) func() {
		return func() {
			if _, err := c.ChangeNetwork(t.Context(), q); err != nil {
				t.Errorf("change of %v: %v", q.Set, err)
			}
		}
	}
	atOnce(l, change(routes), change(services))
	if n, _ := c.ShowNetwork(t.Context(), id); len(n.Services) != 1 || !subnet.Contains(n.Services[0].Addresses[0]) {
		t.Errorf("services %v, want one in %s", n.Services, subnet)
	}
}

func TestFrontEndsGetRefusalsInsteadOfCuts(t *testing.T) {
	l, s := newFrontEndAPI(t)
	request(t, s, http.MethodPost, frontEndNetwork, `{"half": "`+strings.Repeat("x", 9000)+`"}`)
	request(t, s, http.MethodPost, frontEndNetwork+"/member/6677889900", `{"ipAssignments": ["10.1.0.5"]}`)
	list := func(n int, format string) string {
		all := make([]string, n)
		for i := range all {
			all[i] = fmt.Sprintf(format, i+1)
		}
		return "[" + strings.Join(all, ",") + "]"
	}
	before := l.Machine.View().State().Contents()
	for _, c := range []struct{ path, body, want string }{
		{frontEndNetwork, `"name": "` + strings.Repeat("ä", 64) + `"`, "at most 127"},
		{frontEndNetwork, `"routes": ` + list(129, `{"target": "10.%d.0.0/16"}`), "at most 128"},
		{frontEndNetwork, `"ipAssignmentPools": ` + list(65, `{"ipRangeStart": "10.%[1]d.0.1", "ipRangeEnd": "10.%[1]d.0.9"}`), "at most 64"},
		{frontEndNetwork, `"dns": {"servers": ` + list(5, `"10.0.0.%d"`) + `}`, "at most 4"},
		{frontEndNetwork, `"huge": "` + strings.Repeat("x", 20_000) + `"`, "at most 16384"},
		{frontEndNetwork, `"other half": "` + strings.Repeat("x", 9000) + `"`, "at most 16384"},
		{frontEndDevice, `"ipAssignments": ` + list(31, `"10.2.0.%d"`), "at most 30"},
		{frontEndDevice, `"tags": ` + list(129, `[%d, 1]`), "at most 128"},
		{frontEndDevice, `"capabilities": ` + list(129, `%d`), "at most 128"},
		{frontEndDevice, `"ipAssignments": ["10.1.0.5", "10.1.0.6"]`, "device 6677889900"},
	} {
		status, answer := request(t, s, http.MethodPost, c.path, `{"authorized": true, `+c.body+"}")
		if status != http.StatusBadRequest || !strings.Contains(answer, c.want) {
			t.Errorf("%.60s: %d %.200s, want 400 with %q", c.body, status, answer, c.want)
		}
	}
	if l.Machine.View().State().Contents() != before {
		t.Error("a refused request has changed something")
	}
}

func TestPublicNetworkKeepsNobodyOut(t *testing.T) {
	c, _ := newAdminAPI(t)
	q := &admin.DeviceChanges{Network: createHome(t, c, true).ID, Devices: []admin.DeviceChange{{Address: 1, Set: []string{"authorized"}}}}
	if _, err := c.ChangeDevices(t.Context(), q); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), "public") {
		t.Errorf("an operator deauthorizes: %v, want a refusal that names the cause", err)
	}
	if all, err := (&FrontEnds{Service: c}).ChangeDevices(t.Context(), q); err != nil || !all[0].NotKeptOut {
		t.Errorf("a front end deauthorizes: %+v, %v; want a device that is not kept out", all, err)
	}
}

func TestOldRevisionOfADeviceIsRefused(t *testing.T) {
	c, _ := newAdminAPI(t)
	q := &admin.DeviceChanges{Network: createHome(t, c, false).ID, Devices: []admin.DeviceChange{{Address: 1, Set: []string{"name"}}}}
	for i, step := range []struct {
		revision uint64
		want     error
	}{{0, nil}, {1, nil}, {1, admin.ErrRefused}} {
		q.Devices[0].Revision, q.Devices[0].Name = step.revision, fmt.Sprint(i)
		if _, err := c.ChangeDevices(t.Context(), q); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v, want %v", i, err, step.want)
		}
	}
}

// TestAdoptionIsWhole: the dry run and the real run agree, and a mistake in the last device leaves nothing behind.
func TestAdoptionIsWhole(t *testing.T) {
	c, l := newAdminAPI(t)
	q := &admin.NetworksAdoption{Networks: make([]admin.Adopted, 2)}
	for i := range q.Networks {
		n := &q.Networks[i]
		n.ID, n.Name, n.Set = vl2.MakeNetworkID(c.self.Address, uint32(i+1)), "twin", []string{"name"}
		for a := range vl1.Address(1500) {
			settings := admin.DeviceSettings{Name: strings.Repeat("n", 127)}
			n.Devices = append(n.Devices, admin.DeviceChange{Address: a + 1, Set: []string{"name"}, DeviceSettings: settings})
		}
	}
	adopt := func(dryRun bool, want error, wantDevices int) []vl2.NetworkID {
		t.Helper()
		q.DryRun = dryRun
		existing, err := c.AdoptNetworks(t.Context(), q)
		if _, devices := l.Machine.View().State().Networks.Len(); !errors.Is(err, want) || devices != wantDevices {
			t.Fatalf("dry run %v: %v, %d devices; want %v, %d", dryRun, err, devices, want, wantDevices)
		}
		return existing
	}
	last := &q.Networks[1].Devices[1499]
	last.Name += "n"
	adopt(true, admin.ErrRefused, 0)
	adopt(false, admin.ErrRefused, 0)
	last.Name = "short"
	adopt(true, nil, 0)
	adopt(false, nil, 3000)
	if existing := adopt(false, nil, 3000); !slices.Equal(existing, []vl2.NetworkID{q.Networks[0].ID, q.Networks[1].ID}) {
		t.Errorf("second run: %v exist, want both", existing)
	}
}

// TestCommandsFitIntoEntries: clusters below feature level 4 take the commands of a change one by one.
func TestCommandsFitIntoEntries(t *testing.T) {
	var all []admin.DeviceChange
	for a := range vl1.Address(2500) {
		settings := admin.DeviceSettings{Name: strings.Repeat("n", int(a)/20), Extra: fmt.Appendf(nil, `{"a":%q}`, strings.Repeat("x", int(a)/10))}
		all = append(all, admin.DeviceChange{Address: a + 1, Set: []string{"name", "extra"}, DeviceSettings: settings})
	}
	changes, _, err := logDevices(1, all)
	if err != nil {
		t.Fatal(err)
	}
	devices := 0
	for _, command := range deviceCommands(changes, nil) {
		if _, err := fsm.Encode(command); err != nil {
			t.Error(err)
		}
		devices += len(command.(fsm.Devices).DeviceChanges)
	}
	if devices != len(all) {
		t.Errorf("the commands have %d devices, want %d", devices, len(all))
	}
}
