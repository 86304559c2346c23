package netadmin

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestHistories in package admission has the rules in all combinations. These tests have what its model does not know.

func TestOnlyFrontEndsGiveANetworkTheNameOfAnother(t *testing.T) {
	c, _ := newAdminAPI(t)
	home := createHome(t, c, false)
	named := func(number uint32, name string) admin.Change {
		id := vl2.MakeNetworkID(c.self.Address, number)
		return admin.Change{ID: id, Set: []string{"name"}, Name: name}
	}
	if _, err := c.CreateNetwork(t.Context(), new(named(10, "home"))); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("an operator creates a second home: %v", err)
	}
	frontEnd := NewFrontEnds(c, nil)
	for number, name := range map[uint32]string{10: "home", 11: "cabin"} {
		if n, err := frontEnd.CreateNetwork(t.Context(), new(named(number, name))); err != nil || n.Name != name {
			t.Errorf("a front end creates %s: %+v, %v", name, n, err)
		}
	}
	if n, err := frontEnd.ChangeNetwork(t.Context(), new(named(11, "home"))); err != nil || n.Name != "home" {
		t.Errorf("a front end calls a third network home: %+v, %v", n, err)
	}
	q := new(admin.NetworksAdoption)
	for i, name := range []string{"Home", "lab", "lab", "", "", home.ID.String()} {
		q.Networks = append(q.Networks, admin.Adopted{Change: named(uint32(i+1), name)})
	}
	if _, err := c.AdoptNetworks(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"Home-000001", "lab", "lab-000003", "", "", home.ID.String() + "-000006"} {
		if n, _ := c.view.State().Networks.Network(q.Networks[i].ID); n.Name != want {
			t.Errorf("adopted network %d is called %q, want %q", i+1, n.Name, want)
		}
	}
}

func (l *largeNetwork) warningsOf(t *testing.T, a vl1.Address, fill func(*admin.DeviceChange)) string {
	t.Helper()
	q := &admin.DeviceChanges{Network: l.n.ID, Devices: []admin.DeviceChange{{Address: a}}}
	fill(&q.Devices[0])
	preview, err := l.PreviewChange(t.Context(), &admin.Proposal{Devices: q})
	if err != nil {
		return "refused: " + err.Error()
	}
	return strings.Join(admin.Warnings(preview.Effects), "\n")
}

func TestRecordsKeepTheirDevice(t *testing.T) {
	const nas vl1.Address = 0xaa00000001
	l := newLargeNetwork(t, 5)
	rename := func(name string) func(*admin.DeviceChange) {
		return func(c *admin.DeviceChange) { c.Name, c.Set = name, []string{"name"} }
	}
	wantParts(t, l.warningsOf(t, nas, rename("disk")), "the DNS records that led to nas follow")
	wantParts(t, l.warningsOf(t, scattered(1), rename("nas.local")), "refused", "which means device aa00000001")
	wantParts(t, l.warningsOf(t, nas, func(c *admin.DeviceChange) { c.Forget = true }), "a DNS record still has the name nas")
}

func TestTestsRunForEachDeviceThatMatters(t *testing.T) {
	l := newLargeNetwork(t, 6)
	c := &admin.Change{ID: l.n.ID}
	c.Tests = []string{"pc-1 reaches nas on tcp/445", "everybody reaches nas on tcp/445", "guest does not reach nas"}
	c.Mark(&c.Tests)
	if _, err := l.ChangeNetwork(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	guest, _ := l.n.ParseTag("role=guest") // the policy declares it
	block := func(c *admin.DeviceChange) { c.Mark(&c.Authorized) }
	asGuest := func(c *admin.DeviceChange) {
		c.Tags, c.Authorized = []admin.DeviceTag{guest}, true
		c.Mark(&c.Tags, &c.Authorized)
	}
	withoutAddress := func(c *admin.DeviceChange) {
		c.Authorized, c.NoAutoAssign = true, true
		c.Mark(&c.Authorized, &c.NoAutoAssign)
	}
	for _, step := range []struct {
		what   string
		device vl1.Address
		fill   func(*admin.DeviceChange)
		fails  bool
	}{
		{"one of many is blocked", scattered(2), block, false},
		{"a named one is blocked", scattered(1), block, true},
		{"the first guest", scattered(2), asGuest, true},
		{"a new guest", 77, asGuest, true},
		{"a new device without an address", 77, withoutAddress, true},
	} {
		if told := l.warningsOf(t, step.device, step.fill); strings.Contains(told, "fails:") != step.fails {
			t.Errorf("%s: %q", step.what, told)
		}
	}
}

func TestGainsUnderRulesAreNamed(t *testing.T) {
	c, _ := newAdminAPI(t)
	id := createHome(t, c, false).ID
	authorizeMany(t, c, id, 2)
	var told []string
	for _, rules := range []string{"accept ethertype arp; accept dport 22; drop;", "accept ethertype arp; accept dport 22-23; drop;"} {
		n, err := c.ChangeNetwork(t.Context(), rulesChange(t, c, id, rules))
		if err != nil {
			t.Fatal(err)
		}
		told = n.Warnings
	}
	wantParts(t, fmt.Sprint(told), "can now reach each other on", "23")
}

func TestAPublicNetworkNamesAllThatItLetsIn(t *testing.T) {
	c, _ := newAdminAPI(t)
	q := &admin.DeviceChanges{Network: createHome(t, c, false).ID}
	for a := range vl1.Address(9) {
		q.Devices = append(q.Devices, admin.DeviceChange{Address: a + 1, Set: []string{"authorized"}})
	}
	if _, err := c.ChangeDevices(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	public := &admin.Change{ID: q.Network, Set: []string{"public"}, Public: true}
	told := fmt.Sprint(admin.Warnings(preview(t, c, &admin.Proposal{Change: public}).Effects))
	for _, d := range q.Devices {
		wantParts(t, told, d.Address.String())
	}
}

func TestAnEndForADeviceWithoutAccessIsNamed(t *testing.T) {
	l := newLargeNetwork(t, 3)
	end := func(c *admin.DeviceChange) {
		c.ForSeconds = 600
		c.Mark(&c.ForSeconds)
	}
	wantParts(t, l.warningsOf(t, 77, end), "get no end of access", "000000004d")
	if told := l.warningsOf(t, scattered(1), end); told != "" {
		t.Errorf("an end for an authorized device: %q", told)
	}
}

func TestTestsFollowARename(t *testing.T) {
	for _, hasPolicy := range []bool{true, false} {
		l := newLargeNetwork(t, 4)
		if !hasPolicy {
			l.save(t, &admin.Change{ID: l.n.ID, Set: []string{"tests"}})
			l.save(t, rulesChange(t, l.Service, l.n.ID, "accept;"))
		}
		tests := admin.NetworkSettings{Tests: []string{"pc-1 reaches nas on tcp/445"}}
		l.save(t, &admin.Change{ID: l.n.ID, Set: []string{"tests"}, NetworkSettings: tests})
		for _, step := range [][2]string{{"desk", "desk"}, {"this and that", ""}} {
			l.changeOne(t, func(_ *largeNetwork, c *admin.DeviceChange) {
				c.Address, c.Name, c.Set = scattered(1), step[0], []string{"name"}
			})
			set := l.view.State().Networks
			if n, _ := set.Network(l.n.ID); !strings.HasPrefix(n.Tests[0], step[1]) || len(failingTests(set, n.ID)) > 0 {
				t.Errorf("policy %v, name %q: the test is %q", hasPolicy, step[0], n.Tests[0])
			}
		}
	}
}

func (l *largeNetwork) save(t *testing.T, c *admin.Change) {
	t.Helper()
	if _, err := l.ChangeNetwork(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// setRole gives a device a value of the tag that the policy declares.
func (l *largeNetwork) setRole(t *testing.T, a vl1.Address, role string) {
	t.Helper()
	tag, _ := l.n.ParseTag("role=" + role)
	l.changeOne(t, func(_ *largeNetwork, c *admin.DeviceChange) {
		c.Address, c.Tags, c.Set = a, []admin.DeviceTag{tag}, []string{"tags"}
	})
}

func TestFileIsRefusedIfItsGainsHaveChanged(t *testing.T) {
	l := newLargeNetwork(t, 4)
	l.setRole(t, scattered(1), "admin")
	exported, err := l.ExportNetwork(t.Context(), l.n.ID)
	if err != nil {
		t.Fatal(err)
	}
	file := strings.Replace(exported.File, "everybody reaches service=dns", "everybody reaches service=dns\nadmin reaches everybody", 1)
	shown, err := l.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(file), DryRun: true})
	if err != nil {
		t.Fatal(err)
	}
	l.changeOne(t, func(_ *largeNetwork, c *admin.DeviceChange) {
		c.Address, c.Authorized, c.Set = 77, true, []string{"authorized"}
	})
	if _, err := l.ApplyNetwork(t.Context(), &admin.NetworkFile{File: []byte(file), Plan: shown.Plan}); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

func TestGainsByAFrontEndAreLogged(t *testing.T) {
	l := newLargeNetwork(t, 4)
	l.setRole(t, scattered(1), "guest")
	var logged strings.Builder
	l.out = slog.New(slog.NewTextHandler(&logged, nil))
	q := &admin.DeviceChanges{Network: l.n.ID, Devices: []admin.DeviceChange{{Address: scattered(1), Set: []string{"tags"}}}}
	if _, err := NewFrontEnds(l.Service, nil).ChangeDevices(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	wantParts(t, logged.String(), "pc-1 can now reach nas")
}

func TestTableIsRefusedIfItsGainsHaveChanged(t *testing.T) {
	l := newLargeNetwork(t, 4)
	q := &admin.DeviceImport{Network: l.n.ID, File: fmt.Appendf(nil, "address,tags\n%s,role=admin\n", scattered(1))}
	for _, isOvertaken := range []bool{true, false} {
		l.setRole(t, scattered(1), "admin")
		if !isOvertaken {
			l.setRole(t, scattered(1), "guest")
		}
		q.DryRun, q.Plan = true, ""
		shown, err := l.ImportDevices(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		l.setRole(t, scattered(1), "guest")
		q.DryRun, q.Plan = false, shown.Plan
		if _, err := l.ImportDevices(t.Context(), q); errors.Is(err, admin.ErrRefused) != isOvertaken {
			t.Errorf("overtaken %v: got %v", isOvertaken, err)
		}
	}
}
