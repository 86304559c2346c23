package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/stored"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

// neverSet are the fields that the data of one member on loopback does not have, by the reason.
var neverSet = map[string]string{
	"are in no archive":             "AuditRecord.Details State.Halted Root.EmptyEntries",
	"are from feature level 4":      "State.Documents",
	"are set by no command":         "Route.Flags Route.Metric World.Dictionary",
	"need a clock that has jumped":  "State.Offsets Offsets.Advanced Offsets.AdvancedAt Offsets.Certificates Offsets.Date",
	"need a cluster that was lost":  "ClusterInfo.Epoch Epoch.ID Epoch.Number",
	"depend on the moment":          "HealthReport.PPS HealthReport.Sessions",
	"need an IPv6 address":          "Member.Planet6",
	"need a second member to start": "HealthReport.LogLag HealthReport.Probes Member.Drain Member.DrainSince Member.Joined State.RTTs",
	"count the events of many devices": `Counters.Collisions Counters.Expired Counters.Full Counters.HandoffLevels Counters.Handoffs
		Counters.HandoffsCancelled Counters.HandoffsDone Counters.HandoffsFailed Counters.HandoffsRefused Counters.HandoffsVoid
		Counters.Refused Counters.Spared Counters.Stale Counters.Unknown`,
}

// laterFields are the fields that a feature level has added.
var laterFields = map[uint16]string{
	7: "Device.Ended Member.Site",
	8: `Block.Over Block.WithOwner Device.Block Device.OwnerTags Device.Shared
		Network.SharedDomain Network.SuffixResolvers Network.SystemResolvers`,
}

// writeFields lists the fields of the archive in a directory. This version reads them, and the hash of the release shows that it has read
// all. The test fails for a field that no command has set, so that the data of a new level has what that level adds.
func writeFields(t *testing.T, dir string) {
	t.Helper()
	archive, closer, err := snapshot.Read(filepath.Join(dir, "archive.rootd"))
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	var state *fsm.State
	keep := func(s *fsm.State) error {
		state = s
		return nil
	}
	if err := archive.Peers(keep, nil); err != nil {
		t.Fatalf("verify the archive: %v", err)
	}
	var excused []string
	for _, names := range neverSet {
		excused = append(excused, strings.Fields(names)...)
	}
	for level, names := range laterFields {
		if level > state.Feature() {
			excused = append(excused, strings.Fields(names)...)
		}
	}
	fields := stored.Of(state)
	if unset := slices.DeleteFunc(fields.Unset(), func(name string) bool { return slices.Contains(excused, name) }); len(unset) > 0 {
		t.Errorf("the data has no value in these fields; add a command that sets each:\n%s", strings.Join(unset, " "))
	}
	text, err := json.MarshalIndent(fields.Values, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, stored.File), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

const shopRules = `tag floor id 2 enum 1 ground flag 2 lift default ground;
cap print id 5 accept dport 9100;;
cap scan id 6 accept dport 6566;;
accept;
`

// fillShop creates the network shop, and gives it and its devices every setting that the other networks lack.
func (s *site) fillShop() {
	s.Helper()
	ctl := func(line string, more ...string) { s.ctl(append(strings.Fields(line), more...)...) }
	ctl("network create shop --subnet 10.30.0.0/24")
	ctl("network rules set shop --yes", saved(s.T, shopRules))
	ctl("network set shop --yes --mtu 1400 --multicast-limit 64 --broadcast=false --certificate-window 1h --relay 8d000000ff" +
		" --add-route fd30::/64 --add-pool fd30::1-fd30::ff --assign ipv4,ipv6,rfc4193,6plane --dns-domain shop.lan --add-dns 10.30.0.53")
	ctl("network set shop --yes --add-watch", "floor=ground 10m", "--add-route", "172.30.0.0/16 via 10.30.0.1")
	ctl("network service add shop dns --address 10.30.0.53 --resolver 192.0.2.53 --yes")
	ctl("network service add shop web --to 80=192.0.2.80:8080/tcp@m1 --proxy-protocol --tag floor=ground --yes")
	ctl("network device authorize shop 8d00000001 8d00000002 8d00000003 --for 30d")
	ctl("network device set shop 8d00000001 8d00000002 --bridge --add-tag floor=ground --add-capability print --add-capability scan --yes")
	ctl("network device set shop 8d00000001 --auto-assign=false --owner ann@example.net --note basement --watch 10m --yes")
	ctl("network device authorize shop 8d00000004 --for 1s")
	ctl("network create cafe --public --yes")

	ctl("network set lab --yes --add-route",
		"192.168.8.0/22 through pi1 else pi2 probe 192.168.8.50 lan 192.168.8.0/24 inside printer outside desk")
	s.changeShop()
	s.hostController()
}

// fillLevel8 adds people, blocks, shared addresses, split DNS and certificates. A block keeps the tags of a device, so only a guest whose
// access expires has tags that have ended.
func (s *site) fillLevel8(guest *device) {
	s.Helper()
	ctl := func(line string) { s.ctl(strings.Fields(line)...) }
	ctl("person add cleo@example.net dan@example.net --network shop --tag floor=ground --for 90d --yes")
	ctl("network device authorize shop 8d00000005 8d00000006 8d00000007")
	ctl("network device set shop 8d00000005 --owner cleo@example.net --add-shared-address 10.30.0.100 --yes")
	ctl("network device set shop 8d00000006 --owner dan@example.net --yes")
	s.takeAccess("person block dan@example.net")
	s.takeAccess("network device block shop 8d00000007 --yes")

	ctl("network service set shop dns --resolver 192.0.2.53 --resolver corp.example=192.0.2.54 --shared-domain --yes")
	ctl("network service set home dns --resolver system --yes")
	ctl("network set home --dns-domain home.example.com --yes")
	ctl("network certificate on home")
	ctl("network certificate allow home laptop *.laptop")

	_, invitation := s.invite("--for", "1s", "--tag", "role=admin")
	s.visitor(0).gets(http.StatusOK, "as guest", "POST "+invitation+"/redeem", deviceForm(s.asksAgain(guest), "host", "guest"))
	eventually(s.T, "the access of the guest has ended", func() bool {
		found, err := s.Admin(0).FindDevices(s.Context(), &admin.DeviceQuery{Search: "guest"})
		return err == nil && len(found.Devices) == 1 && !found.Devices[0].Authorized
	})
}

// changeShop sets what only the API can set.
func (s *site) changeShop() {
	s.Helper()
	var n admin.Network
	s.decode(&n, "network", "show", "shop")
	change := &admin.Change{ID: n.ID, NetworkSettings: n.NetworkSettings}
	change.TraceTarget, change.TraceLevel, change.Extra = 0x8d000000fe, 2, json.RawMessage(`{"description":"a shop"}`)
	change.Tests, change.Capabilities[0].Default = []string{"8d00000001 reaches 8d00000002 on tcp/22"}, true
	change.Mark(&change.TraceTarget, &change.TraceLevel, &change.Extra, &change.Tests, &change.Capabilities)
	if _, err := s.Admin(0).ChangeNetwork(s.Context(), change); err != nil {
		s.Fatal(err)
	}
	device := admin.DeviceChange{
		Address: 0x8d00000001,
		Extra:   json.RawMessage(`{"room":"cellar"}`),
	}
	device.Mark(&device.Extra)
	if _, err := s.Admin(0).ChangeDevices(s.Context(), &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{device}}); err != nil {
		s.Fatal(err)
	}
}

func (s *site) hostController() {
	s.Helper()
	dir := s.TempDir()
	s.ctl("identity", "new", "--dir", dir)
	secret, err := os.ReadFile(filepath.Join(dir, "identity.secret"))
	if err != nil {
		s.Fatal(err)
	}
	if _, err := s.Admin(0).AddController(s.Context(), &admin.NewController{Identity: strings.TrimSpace(string(secret))}); err != nil {
		s.Fatal(err)
	}
}

// fillMembers gives the member its settings, and lets another one join and leave.
func (s *site) fillMembers() {
	s.Helper()
	ctl := func(line string) { s.ctl(strings.Fields(line)...) }
	ctl("operator create watch --read-only --ttl 720h --out " + filepath.Join(s.TempDir(), "watch.pem"))
	ctl("member weight m1 200")
	ctl("member promote m1")
	ctl("leader prefer m1")
	if s.featureLevel() >= fsm.SitesLevel {
		ctl("server site m1 amsterdam")
		ctl("api-token give monitor ann@example.net")
	}
	var made struct{ Token string }
	s.decode(&made, "token", "create", "--uses", "2")
	for n := 2; n <= 3; n++ {
		name := fmt.Sprint("m", n)
		m := procs.MemberTest(s.T, s.bin.rootd(), "-name", name)
		if err := m.Join(s.Context(), s.bin.rootctl(), name, made.Token); err != nil {
			s.Fatal(err)
		}
		startAndWait(s.T, m)
		ctl("member remove " + name + " --force --yes")
		m.Kill()
	}
}

// takeAccess runs a command that would wait for devices from feature level 8 on. Those of this test confirm nothing.
func (s *site) takeAccess(line string) {
	s.Helper()
	if s.featureLevel() >= network.BlockLevel {
		line += " --no-wait"
	}
	s.ctl(strings.Fields(line)...)
}

// endRights takes rights away, which the log remembers from feature level 7 on.
func (s *site) endRights(tablet, visitor *device) {
	s.Helper()
	ctl := func(line string, more ...string) { s.ctl(append(strings.Fields(line), more...)...) }
	_, invitation := s.invite("--uses", "2", "--bridge", "--tag", "role=admin", "--capability", "ssh")
	for name, d := range map[string]*device{"tablet": tablet, "visitor": visitor} {
		s.visitor(0).gets(http.StatusOK, "as "+name, "POST "+invitation+"/redeem", deviceForm(s.asksAgain(d), "host", name))
	}
	s.takeAccess("network device set home tablet --bridge=false --remove-tag role --remove-capability ssh --yes")
	s.takeAccess("network device deauthorize home visitor --yes")
	ctl("network rules set lab --yes", saved(s.T, strings.Replace(labPolicy, "staff or guest", "staff or guest\ntag shift is day or night", 1)))
	ctl("network rules set lab --yes", saved(s.T, labPolicy))
	ctl("access set networks --yes")
	ctl("restart --yes --settle 500ms")
}
