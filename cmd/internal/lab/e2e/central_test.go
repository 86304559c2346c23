package e2e_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rootd/rootd/cmd/internal/adopt/centraltest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

type centralResult struct {
	ID       vl2.NetworkID
	State    string
	Warnings []string
	Move     *admin.NewInvitation
}

func (s *site) adopt(args ...string) centralResult {
	s.Helper()
	var results []centralResult
	s.decode(&results, append([]string{"network", "adopt"}, args...)...)
	return results[0]
}

func saved(t *testing.T, content any) string {
	t.Helper()
	text, isText := content.(string)
	if !isText {
		encoded, err := json.Marshal(content)
		if err != nil {
			t.Fatal(err)
		}
		text = string(encoded)
	}
	file := filepath.Join(t.TempDir(), "saved")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func (s *site) deviceList(id vl2.NetworkID) map[vl1.Address]admin.Device {
	s.Helper()
	all := map[vl1.Address]admin.Device{}
	if err := s.Admin(0).Devices(s.Context(), id, "", func(d *admin.Device) error { all[d.Address] = *d; return nil }); err != nil {
		s.Fatal(err)
	}
	return all
}

// hasMembers compares every field of every device.
func (s *site) hasMembers(id vl2.NetworkID, members []centraltest.Member, isAdopted bool) {
	s.Helper()
	have := s.deviceList(id)
	if len(have) != len(members) {
		s.Fatalf("%d devices, want %d", len(have), len(members))
	}
	for _, m := range members {
		want := admin.DeviceSettings{Name: m.Name, Authorized: m.Authorized, Bridge: m.Bridge, Addresses: []netip.Addr{m.IP}}
		if m.Team != 0 {
			want.Tags = []admin.DeviceTag{{ID: 1000, Value: m.Team}}
		}
		if m.Admin {
			want.Capabilities = []uint32{7}
		}
		switch {
		case m.Description == "":
		case isAdopted:
			want.Extra, _ = json.Marshal(map[string]string{"description": m.Description})
		default: // a table has it in a column for notes, which have one line
			want.Note = strings.ReplaceAll(m.Description, "\n", " ")
		}
		d := have[m.Identity.Address]
		if diff := cmp.Diff(want, d.DeviceSettings, cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Addr{})); diff != "" {
			s.Fatalf("device %s (-want +got):\n%s", d.Address, diff)
		}
		if isRefused := !m.Authorized && !m.Waits; d.Identity != m.Identity.String() || isRefused && (d.Prepared || d.Waiting) {
			s.Fatalf("device %s is not pinned, or not shut out: %+v", d.Address, d)
		}
	}
}

// flattened returns members as converters from JSON to CSV write them.
func flattened(members []centraltest.Object, spreadLists bool) string {
	var flatten func(name string, v any, row map[string]string)
	flatten = func(name string, v any, row map[string]string) {
		list, isList := v.([]any)
		switch m, isObject := v.(centraltest.Object); {
		case isObject:
			for key, value := range m {
				flatten(path.Join(name, key), value, row)
			}
		case isList && spreadLists:
			for i, value := range list {
				flatten(path.Join(name, fmt.Sprint(i)), value, row)
			}
		case isList:
			text, _ := json.Marshal(list)
			row[name] = string(text)
		default:
			row[name] = fmt.Sprint(v)
		}
	}
	rows, titles := make([]map[string]string, len(members)), map[string]string{}
	for i, m := range members {
		rows[i] = map[string]string{}
		flatten("", m, rows[i])
		maps.Copy(titles, rows[i])
	}
	header := slices.Sorted(maps.Keys(titles))
	var b strings.Builder
	w := csv.NewWriter(&b)
	_ = w.Write(header)
	for _, row := range rows {
		var cells []string
		for _, title := range header {
			cells = append(cells, row[title])
		}
		_ = w.Write(cells)
	}
	w.Flush()
	return b.String()
}

// TestAdoptFromCentral takes 1,000 devices from both APIs, from their saved answers, and from tables.
func TestAdoptFromCentral(t *testing.T) {
	t.Parallel()
	s, members := newSite(t, 1), centraltest.Members(1000)
	central := httptest.NewServer(centraltest.Handler(members))
	defer central.Close()
	token := saved(t, "\ufeff"+centraltest.Token+"\r\n")
	legacy, current := centraltest.Each(members, (*centraltest.Member).Legacy), centraltest.Each(members, (*centraltest.Member).New)
	s.refuses("status 401", "network", "adopt", central.URL, "--token-file", saved(t, "wrong"))
	s.refuses("lack its members", "network", "adopt", saved(t, centraltest.LegacyNetwork()))
	if r := s.adopt(saved(t, centraltest.NewNetwork()), saved(t, current)); r.Move != nil {
		t.Error("devices can move into a network without rules")
	}
	s.ctl("network", "delete", "office", "--yes")
	for name, args := range map[string][]string{
		"legacy API":   {central.URL + "/api/v1", "--token-file", token, "--network", "office"},
		"new API":      {central.URL + "/api/v2", "--token-file", token},
		"legacy files": {saved(t, legacy), saved(t, centraltest.LegacyNetwork())},
		"new files":    {saved(t, centraltest.NewNetwork()), saved(t, current), saved(t, centraltest.FlowRule())},
	} {
		s.says("would be adopted", append([]string{"network", "adopt", "--dry-run"}, args...)...)
		began := time.Now()
		first := s.adopt(args...)
		t.Logf("%s: %s, %q", name, time.Since(began).Round(time.Millisecond), first.Warnings)
		if again := s.adopt(args...); first.State != "adopted" || again.State != "exists" || again.ID != first.ID || again.Move == nil {
			t.Errorf("%s: %+v, then %+v", name, first, again)
		}
		s.hasMembers(first.ID, members, true)
		n, err := s.Admin(0).ShowNetwork(t.Context(), first.ID)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintln(n.Name, n.Public, n.Broadcast, n.MTU, n.MulticastLimit, n.Assign, n.Routes, n.Pools, n.DNS, string(n.Extra))
		const want = "office false false 1400 64 {true false false false} [10.147.0.0/16 192.168.1.0/24 via 10.147.0.2] " +
			`[10.147.0.1-10.147.255.254] {office.example [10.147.0.1]} {"description":"Head office","movedFrom":"8056c2e21c000001"}` + "\n"
		if got != want || n.RulesSource != centraltest.Rules {
			t.Errorf("%s: the network is\n%s%s", name, got, n.RulesSource)
		}
		s.says(fmt.Sprint(n.Authorized, " devices have not moved yet"), "network", "device", "list", "office")
		at := "POST /i/" + path.Base(first.Move.Link)
		for _, shutOutOrUnknown := range []string{members[3].Identity.Address.String(), "8a1b2c3d4e"} { // the link does not tell them apart
			s.visitor(0).gets(http.StatusForbidden, "moves only devices", at+"/redeem", form("device", shutOutOrUnknown))
		}
		s.ctl("network", "delete", "office", "--yes")
	}
	for _, table := range []string{flattened(legacy, true), flattened(legacy, false), flattened(current, true), flattened(current, false)} {
		id := s.adopt(saved(t, centraltest.LegacyNetwork()), saved(t, "[]")).ID
		s.ctl("network", "device", "import", "office", saved(t, table))
		s.says("1000 unchanged", "network", "device", "import", "office", saved(t, table))
		s.hasMembers(id, members, false)
		s.ctl("network", "delete", "office", "--yes")
	}
	var manual string
	for _, m := range legacy {
		manual += fmt.Sprintf("%q,%d,%q,,\"pc\"\n", m["id"], m["lastSeen"], m["physicalAddress"])
	}
	s.says("authorizes no device", "network", "device", "import", "home", saved(t, manual))
	if n, err := s.Admin(0).ShowNetwork(t.Context(), s.home); err != nil || n.Devices != 1000 || n.Authorized != 0 {
		t.Errorf("after the table of ZeroTier's manual: %+v, %v", n, err)
	}
}

func TestMoveDryRunChangesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.ctl("network", "device", "authorize", "home", "8a1b2c3d4e")
	state := func() string {
		devices := s.deviceList(s.home)
		return s.ctl("network", "invitation", "list", "home") + s.ctl("network", "service", "list", "home") + devices[0x8a1b2c3d4e].Move
	}
	before, move := state(), []string{"network", "move", "home", "--from", centraltest.Network.String()}
	s.refuses("does not come from Central", "network", "move", "home", "--dry-run")
	s.refuses("is in this cluster", "network", "move", "home", "--from", s.home.String(), "--dry-run")
	s.says("Nothing was changed", append(move, "--dry-run")...)
	var line admin.NewInvitation
	s.decode(&line, append(move, "--dry-run")...)
	if after := state(); after != before || line.Shell+line.PowerShell+line.Link != "" {
		t.Errorf("after a dry run: %s\nbefore it: %s\nline: %+v", after, before, line)
	}
	s.ctl(move...)
	if !strings.HasSuffix(state(), admin.MoveWaits) {
		t.Errorf("after a real run: %s", state())
	}
}

// A table may bring the devices later, with any address.
func TestMoveTakesNoAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.ctl("network", "move", "home", "--from", centraltest.Network.String())
	if n, err := s.Admin(0).ShowNetwork(t.Context(), s.home); err != nil || len(n.Services) > 0 {
		t.Errorf("%+v, %v", n, err)
	}
}
