//go:build !quick

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/admin"
)

// TestDevicesInBrowser looks after the 40 devices of a small firm in a real browser, from a login by token.
func TestDevicesInBrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a member and a browser")
	}
	t.Parallel()
	s := newConsoleSite(t)
	s.home = s.createNetwork("office")
	all := s.firm()
	var token admin.NewAPIToken
	s.decode(&token, "api-token", "create", "ann", "--role", "networks")
	base, _, _ := strings.Cut(s.consoleLink(0, "", ""), "/login")
	b := openTab(t, base+"/login")
	tokyo := emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}
	if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, tokyo); err != nil {
		t.Fatal(err)
	}
	b.inspect("login")
	b.enter("token", token.Token)
	b.shows("40 devices")

	b.job("save the draft of a first policy", func() {
		b.click(`header a[href="/networks"]`)
		b.click("th a")
		b.click(`a[href$="/rules"]`)
		b.shows("has no policy yet")
		b.inspect("policy-draft")
		b.click("button[value=save]")
		if b.evaluate(`document.querySelector("#held")?.innerText ?? ""`) != "" {
			t.Errorf("the draft changes who reaches whom: %s", b.evaluate(`document.querySelector("#held").innerText`))
			b.click("#held button")
		}
		b.shows("Policy saved")
	})
	b.job("give ten devices an owner and a tag", func() {
		b.enter("search", "laptop")
		b.tick("input[data-all]")
		b.shows("10 selected")
		b.do(chromedp.SendKeys(".selection input[name=owner]", "ann@example.net"))
		b.clicks++ // opens the list
		b.do(chromedp.SetValue(".selection select[name=tags]", "role=staff"))
		b.inspect("selection")
		b.click(".selection button[value=edit]")
		b.shows("10 devices changed")
	})
	var given []admin.Device
	s.decode(&given, "network", "device", "list", "office", "--owner", "ann@example.net", "--tag", "role=staff")
	if len(given) != 10 {
		t.Errorf("%d devices have the owner and the tag", len(given))
	}
	b.job("find the devices that have been gone for a week", func() {
		b.clicks++ // opens the list
		b.load(chromedp.SetValue("select[name=offline-for]", "7d"))
		b.shows("4 devices", "120 days ago")
	})
	b.inspect("gone")
	b.job("watch the NAS", func() {
		b.click(`th a[href$="` + all[0].id.Address.String() + `"]`)
		b.enter("watch", "10 minutes")
		b.shows("Settings of nas saved", "watched")
	})
	s.says("10m", "network", "device", "show", "office", "nas")
	b.enter("addresses", "x")
	if got := b.evaluate(`document.querySelector("[aria-invalid]")?.name ?? ""`); got != "addresses" {
		t.Errorf("a wrong address marks the field %q", got)
	}
	b.inspect("wrong-field")
	const isLocal = `{const t = document.querySelector("time"); String(t.textContent.includes(
		new Date(t.dateTime).toLocaleTimeString(undefined, {timeStyle: "short", timeZone: "Asia/Tokyo"})))}`
	if b.evaluate(isLocal) != "true" {
		t.Errorf("a time is not in the zone of the browser: %s", b.evaluate(`document.querySelector("time").outerHTML`))
	}

	s.ctl("network", "rules", "set", "office", saved(t, "tag role is staff or guest or server\nstaff reach nas on smb\n"), "--yes", "--no-wait")
	s.ctl("network", "device", "set", "office", "nas", "router", "printer", "--add-tag", "role=server", "--no-wait")
	b.job("see who has changed the policy, and what it was before", func() {
		b.click(`header a[href="/changes"]`)
		b.load(chromedp.Click(`(//tr[contains(., "policy")]//a[contains(@href, "?id=")])[1]`))
		b.shows("everybody reaches everybody", "staff reach nas on smb")
	})
	b.inspect("policy-before")

	stranger := all[40]
	stranger.hello(t)
	stranger.join(t, s.home)
	b.do(chromedp.Navigate(base))
	b.shows("wants to join office from 127.0.0.1")
	b.inspect("devices")
	b.job("refuse a device", func() {
		b.click(`.problem button[value^="refuse"]`)
		b.shows(stranger.id.Address.String() + " blocked")
	})
	b.click("a.help")
	b.shows("Find devices")
	b.inspect("manual")

	s.says("(tablet-09) forgotten", "network", "device", "forget", "office", "--offline-for", "90d", "--yes", "--no-wait")
	s.decode(&given, "network", "device", "list", "office")
	if len(given) != 40 {
		t.Errorf("%d devices are left, want 39 and the one that was refused", len(given))
	}
}

// tick clicks a checkbox.
func (b *tab) tick(selector string) {
	b.Helper()
	b.do(chromedp.Click(selector))
	b.clicks++
}

// firm fills the network with 40 devices, of which the last six have been gone for up to 120 days. No test can wait so long, so the member
// is replaced by one that starts from an archive with such a history. The result has one further device, which has not asked to join.
func (s *site) firm() []*device {
	s.Helper()
	old := s.Members[0]
	all := devices(s.T, 41, readPlanet(s.T, old), old.UDP)
	names, table := []string{"nas", "router", "printer"}, "address,name,owner,note\n"
	for i := range 37 {
		names = append(names, fmt.Sprintf("%s-%02d", []string{"laptop", "phone", "desktop", "tablet"}[i%4], i/4+1))
	}
	notes := map[string]string{"nas": "in the basement", "router": "second floor", "desktop-01": "reception"}
	for i, name := range names {
		owner := []string{"", "ben@example.net", "cho@example.net", ""}[(i+2)%4]
		if i < 3 || strings.HasPrefix(name, "laptop") {
			owner = ""
		}
		table += fmt.Sprintf("%s,%s,%s,%s\n", all[i].id.Address, name, owner, notes[name])
	}
	s.ctl("network", "device", "import", "office", saved(s.T, table))
	for _, d := range all[:40] { // a device counts as gone only if it has connected before
		d.hello(s.T)
		d.join(s.T, s.home)
	}
	s.ctl("network", "set", "office", "--add-route", "192.168.1.0/24 through router", "--yes", "--no-wait") // the devices confirm nothing
	// A member answers a device before the log has its identity.
	eventually(s.T, "the log has the identities of all devices", func() bool {
		var listed []admin.Device
		s.decode(&listed, "network", "device", "list", "office")
		return !slices.ContainsFunc(listed, func(d admin.Device) bool { return d.Identity == "" })
	})
	old.Kill()

	archive, m := filepath.Join(s.TempDir(), "m1.rootd"), s.Machine("m1")
	m.DataDir, m.UDP = filepath.Join(s.TempDir(), "new"), old.UDP
	saveAmended(s.T, old.DataDir, archive, "correct horse", func(machine *fsm.FSM) { s.addHistory(machine, all[:40]) })
	passphrase := filepath.Join(s.TempDir(), "passphrase")
	if err := os.WriteFile(passphrase, []byte("correct horse\n"), 0o600); err != nil {
		s.Fatal(err)
	}
	restore := procs.StartTest(s.T, procs.Command{Path: s.bin.rootctl(), Args: []string{
		"init", "--from", archive, "--passphrase-file", passphrase, "--name", "m1", "--endpoint", m.UDP.String(),
		"--address", m.Cluster.String(), "--data-dir", m.DataDir, "--yes",
	}})
	if code, err := restore.Wait(deadline(s.T)); err != nil || code != 0 {
		s.Fatalf("init --from: exit code %d, %v\n%s", code, err, restore.Output())
	}
	s.Members[0] = m
	s.Start(m)
	for _, d := range all[:34] {
		d.hello(s.T)
		d.join(s.T, s.home)
	}
	return all
}

// addHistory gives devices the records that a cluster would have after half a year.
func (s *site) addHistory(machine *fsm.FSM, all []*device) {
	s.Helper()
	const day = 24 * time.Hour
	now := time.Now()
	began := now.Add(-180 * day).UnixMilli()
	for _, offset := range []time.Duration{-180 * day, 0} { // the first step dates the authorizations back
		entry, err := fsm.Encode(&fsm.SetClock{Offset: offset.Milliseconds()})
		if err != nil {
			s.Fatal(err)
		}
		fsm.Stamp(entry, now.UnixMilli())
		machine.Apply(&raft.Log{Index: machine.View().State().Index + 1, Type: raft.LogCommand, Data: entry})
	}
	encode := func(value any) string {
		b, _ := json.Marshal(value) // plain data
		return string(b)
	}
	changes := []record.Record{{Collection: record.LastSeenLedger, Value: encode(lastseen.Ledger{Began: began, Until: now.UnixMilli()})}}
	gone := map[int]time.Duration{34: 3 * time.Hour, 35: 2 * day, 36: 8 * day, 37: 30 * day, 38: 120 * day, 39: 12 * day}
	for i, d := range all {
		at := now.Add(-gone[i]).UnixMilli()
		r := lastseen.Record{At: at, SilentSince: at}
		r.From, r.Version = netip.AddrFrom4([4]byte{203, 0, 113, byte(10 + i)}), 1<<32|14<<16|2
		r.System = []string{"linux/x86_64", "macos/arm64", "android/arm64", "windows/x86_64"}[max(0, i-2)%4]
		key := lastseen.Key{Network: s.home, Address: d.id.Address}
		changes = append(changes, record.Record{Collection: record.LastSeen, Key: key.String(), Network: s.home, Value: encode(r)})
	}
	if err := machine.Amend(changes); err != nil {
		s.Fatal(err)
	}
}
