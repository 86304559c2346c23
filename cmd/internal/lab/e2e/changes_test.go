package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/transport/admin"
)

// siteWithFrontEnd returns a site whose member also serves the API for front ends.
func siteWithFrontEnd(t *testing.T) (*site, *frontEnd) {
	t.Helper()
	s := newSite(t, 1)
	m := s.Members[0]
	m.Kill()
	m.Args = append(m.Args, "-frontends-listen", m.UDP.String())
	s.Start(m)
	return s, s.frontEnd(t, 0)
}

func (s *site) latestChange(flags ...string) admin.ChangeRecord {
	s.Helper()
	var found []admin.ChangeRecord
	s.decode(&found, append([]string{"changes", "--limit", "1"}, flags...)...)
	if len(found) == 0 {
		s.Fatalf("rootctl changes %q finds nothing", flags)
	}
	return found[0]
}

func TestOneRecordOfAChange(t *testing.T) {
	t.Parallel()
	const laptop = "aa00000001"
	s, front := siteWithFrontEnd(t)
	provider, home := s.addProvider(), s.home.String()
	s.ctl("sign-in", "console", "admins", "--role", "everything")
	s.ctl("network", "device", "authorize", "home", laptop)
	s.ctl("network", "device", "name", "home", laptop, "laptop")
	v := s.visitor(0)
	provider.QueueUser(account("ann", "admins"))
	v.gets(http.StatusOK, "ann@example.net", "POST /signin", form("for", "console"))

	var records []admin.ChangeRecord
	for _, shutOut := range []func(){
		func() { s.ctl("network", "device", "deauthorize", "home", "laptop") },
		func() { v.gets(http.StatusOK, "", "POST /networks/"+home, form("do", "shut-out", "device", laptop)) },
		func() {
			front.ok(http.MethodPost, "/controller/network/"+home+"/member/"+laptop, `{"authorized": false}`)
		},
	} {
		shutOut()
		records = append(records, s.latestChange("--what", "LAPTOP"))
		s.ctl("network", "device", "authorize", "home", laptop)
	}
	want := fmt.Sprintf("change devices: network home (%s), device laptop (%s): state authorized → blocked", home, laptop)
	for i, author := range []string{"rootctl", "ann@example.net", "a front end"} {
		r := records[i]
		if diff := cmp.Diff(records[0].Details, r.Details); diff != "" || r.What != want || !strings.Contains(r.By, author) {
			t.Errorf("the record by %s is %+v; its details differ from the first:\n%s", author, r, diff)
		}
	}
	s.says("state: authorized → blocked", "changes", records[1].ID)
	s.refuses("there is no change", "changes", "laptop")

	const narrow, wide = "# only this\nlaptop reaches printer on tcp/9100\n", "everybody reaches everybody\n"
	file := filepath.Join(t.TempDir(), "policy")
	setRules := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s.ctl("network", "rules", "set", "home", file, "--yes")
	}
	s.ctl("network", "device", "name", "home", "aa00000002", "printer")
	defaultRules := s.ctl("network", "rules", "show", "home")
	setRules(narrow)
	first := s.latestChange()
	setRules(wide)
	second := s.latestChange()
	s.says(first.ID, "network", "rules", "history", "home")
	v.gets(http.StatusOK, "laptop reaches printer", "GET /changes?id="+second.ID, "")
	for _, step := range []struct{ flag, id, want string }{
		{"--before", second.ID, narrow}, {"--after", second.ID, wide}, {"--before", first.ID, defaultRules},
	} {
		setRules(s.ctl("network", "rules", "show", "home", step.flag, step.id))
		if got := s.ctl("network", "rules", "show", "home"); got != step.want {
			t.Errorf("after setting the text %s %s, the network has\n%s\nwant\n%s", step.flag, step.id, got, step.want)
		}
	}

	s.ctl("config", "set", "max_peers", "5000")
	s.says("max_peers: none → 5000", "changes", s.latestChange().ID)
}

func TestWhatATokenHasOpenedEnds(t *testing.T) {
	t.Parallel()
	s, front := siteWithFrontEnd(t)
	provider, home := s.addProvider(), s.home.String()
	s.ctl("sign-in", "network", "home", "--email", "ann@example.net")
	bearer, v := s.bearer("ci", "--role", "networks", "--network", "home"), s.visitor(0)
	file := strings.Replace(s.ctl("network", "export", "home"), `"ann@example.net"`, `"ann@example.net", "eve@example.net"`, 1)
	v.gets(http.StatusOK, `"applied":true`, "POST /v1/networks/apply", file, bearer...)
	phone := s.asking(s.home, 1)[0]
	address := phone.id.Address.String()
	provider.QueueUser(account("eve"))
	v.gets(http.StatusOK, "Signed in as", "POST /signin", form("for", "phone"))
	v.gets(http.StatusOK, "Your device is authorized", "POST /signin/phone", deviceForm(phone, "network", home))

	s.says("device block "+home+" "+address, "api-token", "revoke", "ci", "--cascade")
	if rule := s.ctl("sign-in", "status"); strings.Contains(rule, "eve@") || !strings.Contains(rule, "ann@") {
		t.Errorf("after --cascade:\n%s", rule)
	}

	s.ctl("person", "shut-out", "eve@example.net")
	if r := s.latestChange(); !strings.Contains(r.What, "blocked eve@example.net") || !strings.Contains(r.What, address) {
		t.Errorf("the record of the shut-out is %q", r.What)
	}
	bearer = s.bearer("ci", "--role", "networks", "--network", "home")
	authorize := fmt.Sprintf(`{"network": %q, "devices": [{"address": %q, "set": ["authorized"], "authorized": true}]}`, home, address)
	v.gets(http.StatusForbidden, "owner is blocked", "PATCH /v1/networks/devices", authorize, bearer...)
	status, _ := front.try(http.MethodPost, "/controller/network/"+home+"/member/"+address, `{"authorized": true}`)
	if status != http.StatusForbidden {
		t.Errorf("a front end gets status %d for the device of a person who is shut out", status)
	}
	s.ctl("network", "device", "authorize", "home", address)

	s.ctl("network", "delete", "home", "--yes", "--no-wait") // the device confirms nothing
	v.gets(http.StatusUnauthorized, "", "POST /v1/networks", `{"id": "`+home+`"}`, bearer...)
}
