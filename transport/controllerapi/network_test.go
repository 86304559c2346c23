package controllerapi

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

var sameSettings = cmp.Options{
	cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}), cmp.AllowUnexported(vl2.Rule{}),
}

func bodyOf(t rapid.TB, text string) map[string]any {
	t.Helper()
	body, err := parseBody([]byte(text))
	if err != nil {
		t.Fatalf("parseBody(%s): %v", text, err)
	}
	return body
}

// sentBack returns a record as a front end sends it again.
func sentBack(t rapid.TB, record any) map[string]any {
	t.Helper()
	text, err := json.Marshal(record)
	if err != nil {
		t.Fatal(err)
	}
	return bodyOf(t, string(text))
}

func anyAddress() *rapid.Generator[netip.Addr] {
	return rapid.Map(rapid.Uint16(), func(n uint16) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}) })
}

func anySettings(t *rapid.T) admin.NetworkSettings {
	flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
	s := admin.NetworkSettings{
		Name: rapid.StringMatching(`[a-zä<"& ]{0,20}`).Draw(t, "name"), Public: flag("public"), Broadcast: flag("broadcast"),
		MTU: rapid.Uint16Range(vl2.MinMTU, vl2.MaxMTU).Draw(t, "mtu"), MulticastLimit: rapid.Uint32().Draw(t, "multicast limit"),
		Assign: admin.Assign{IPv4: flag("ipv4"), IPv6: flag("ipv6"), RFC4193: flag("rfc4193"), SixPlane: flag("6plane")},
		DNS:    admin.DNS{Servers: rapid.SliceOfNDistinct(anyAddress(), 0, vl2.MaxDNSServers, rapid.ID).Draw(t, "servers")},
		Rules:  vl2.AcceptAll(),
	}
	for _, a := range rapid.SliceOfN(anyAddress(), 0, 3).Draw(t, "ranges") {
		s.Routes = append(s.Routes, admin.NetworkRoute{Target: netip.PrefixFrom(a, 24).Masked(), Via: a})
		s.Pools = append(s.Pools, admin.AddressPool{First: a, Last: a.Next()})
	}
	return s
}

// Most front ends change a network by sending its whole record back.
func TestNetworkRecordReadsBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := anySettings(t)
		got := ReadNetwork(sentBack(t, networkRecord(&admin.Network{NetworkSettings: want})), nil).NetworkSettings
		if diff := cmp.Diff(want, got, sameSettings); diff != "" {
			t.Errorf("ReadNetwork of a record (-want +got):\n%s", diff)
		}
	})
}

func TestDeviceRecordReadsBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := admin.DeviceSettings{
			Authorized: rapid.Bool().Draw(t, "authorized"), Bridge: rapid.Bool().Draw(t, "bridge"),
			Name:         rapid.StringMatching(`[a-zä<"& ]{0,20}`).Draw(t, "name"),
			Addresses:    rapid.SliceOfNDistinct(anyAddress(), 0, maxDeviceAddresses, rapid.ID).Draw(t, "addresses"),
			Capabilities: rapid.SliceOfN(rapid.Uint32(), 0, 3).Draw(t, "capabilities"),
			Tags:         []admin.DeviceTag{{ID: 1, Value: rapid.Uint32().Draw(t, "tag")}},
			Extra:        json.RawMessage(`{"serial":9007199254740993}`), // no float64 holds it
		}
		record := deviceRecord(1, &Device{Address: 0x1122334455, DeviceSettings: want})
		if diff := cmp.Diff(want, ReadDevice(sentBack(t, record), nil).DeviceSettings, sameSettings); diff != "" {
			t.Errorf("ReadDevice of a record (-want +got):\n%s", diff)
		}
	})
}

// A patch that set more would undo what another request has just changed.
func TestPatchSetsOnlyWhatIsNamed(t *testing.T) {
	was := &admin.Network{Revision: 7, MTU: 2800, MulticastLimit: 32, Rules: vl2.AcceptAll()}
	for _, c := range []struct {
		body     string
		set      []string
		revision uint64
	}{
		{`{}`, nil, 0},
		{`{"id": "1122334455000001", "revision": 1, "dns": []}`, nil, 0},
		{`{"private": false}`, []string{"public"}, 0},
		{`{"v4AssignMode": "zt"}`, []string{"assign.ipv4"}, 0},
		{`{"multicastLimit": 32}`, []string{"multicast_limit"}, 0},
		{`{"colour": "red"}`, []string{"extra_patch"}, 0},
		{`{"rules": [{"type": "ACTION_DROP"}]}`, []string{"rules"}, 7},
	} {
		got := networkPatch(bodyOf(t, c.body), was)
		if !slices.Equal(got.Set, c.set) || got.Revision != c.revision {
			t.Errorf("networkPatch(%s) sets %q at revision %d, want %q at %d", c.body, got.Set, got.Revision, c.set, c.revision)
		}
	}
}

func TestUnreadableRulesDropEverything(t *testing.T) {
	body := bodyOf(t, `{"rules": [{"type": "MATCH_NOTHING_KNOWN"}, {"type": "ACTION_ACCEPT"}]}`)
	if err := CheckRules(body); err == nil {
		t.Error("CheckRules accepts a rule of an unknown type")
	}
	if got := ReadNetwork(body, nil).Rules; len(got) != 1 || got[0].Type != vl2.ActionDrop {
		t.Errorf("ReadNetwork returns the rules %v, want one that drops", got)
	}
}

func TestExcessBeginsBeyondTheLimit(t *testing.T) {
	for _, c := range []struct {
		excess func(map[string]any) []string
		key    string
		most   int
	}{
		{NetworkExcess, "routes", vl2.MaxRoutes},
		{NetworkExcess, "ipAssignmentPools", maxPools},
		{NetworkExcess, "relays", vl2.MaxSpecialists},
		{DeviceExcess, "ipAssignments", maxDeviceAddresses},
		{DeviceExcess, "tags", vl2.MaxTags},
		{DeviceExcess, "capabilities", vl2.MaxCapabilities},
	} {
		if got := c.excess(map[string]any{c.key: make([]any, c.most)}); got != nil {
			t.Errorf("%d %s are too many: %q", c.most, c.key, got)
		}
		want := fmt.Sprintf("%s: %d entries, at most %d", c.key, c.most+1, c.most)
		if got := strings.Join(c.excess(map[string]any{c.key: make([]any, c.most+1)}), "; "); got != want {
			t.Errorf("the excess of %s is %q, want %q", c.key, got, want)
		}
	}
}
