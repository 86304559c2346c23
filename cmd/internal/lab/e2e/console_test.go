package e2e_test

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// consoleFleet starts members that serve the web console.
func consoleFleet(t *testing.T, members int) *fleet {
	t.Helper()
	dir := procs.Build(t, "../../../rootd")
	// Each member needs its own console port.
	binary := filepath.Join(dir, "with-console")
	if err := os.WriteFile(binary, []byte("#!/bin/sh\nexec "+filepath.Join(dir, "rootd")+" \"$@\" -console-listen 127.0.0.1:0\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	f := newFleet(t, binary)
	for len(f.Members) < members {
		f.Grow()
	}
	return f
}

// consoleLink returns a link that logs in at a member.
func (f *fleet) consoleLink(i int, name, role string) string {
	f.Helper()
	link, err := f.Admin(i).OpenConsole(f.Context(), admin.ConsoleRequest{Name: name, Role: role})
	if err != nil {
		f.Fatal(err)
	}
	return link.URL
}

// TestConsole: the pages of a real member show and change the cluster's state through plain forms, without JavaScript.
func TestConsole(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two members")
	}
	t.Parallel()
	f := consoleFleet(t, 2)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &http.Client{Jar: jar}
	link := f.consoleLink(1, "ann", admin.ConsoleEverything)
	base, _, _ := strings.Cut(link, "/login")
	get := func(path string, form url.Values) (status int, at *url.URL, body string) {
		t.Helper()
		r, err := http.NewRequestWithContext(deadline(t), http.MethodGet, path, nil)
		if form != nil {
			r, err = http.NewRequestWithContext(deadline(t), http.MethodPost, path, strings.NewReader(form.Encode()))
		}
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		a, err := c.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		if err != nil {
			t.Fatal(err)
		}
		return a.StatusCode, a.Request.URL, string(b)
	}
	if status, _, body := get(base+"/networks", nil); status != http.StatusUnauthorized || strings.Contains(body, "m1") {
		t.Fatalf("without a login: %d %s", status, body)
	}
	if status, _, body := get(link, nil); status != http.StatusOK || !strings.Contains(body, "m1") {
		t.Fatalf("login: %d %s", status, body)
	}
	const hostile = "<script>alert(1)</script>"
	status, at, body := get(base+"/networks", url.Values{"do": {"create"}, "name": {hostile}, "subnet": {"10.9.0.0/24"}})
	if status != http.StatusOK || strings.Contains(body, hostile) {
		t.Fatalf("create: %d %s", status, body)
	}
	network := at.String()
	id, err := vl2.ParseNetworkID(filepath.Base(at.Path))
	if err != nil {
		t.Fatal(err)
	}

	d := devices(t, 1, readPlanet(t, f.Members[0]), f.Members[0].UDP)[0]
	d.hello(t)
	eventually(t, "the device is refused", func() bool { code, _ := d.join(t, id); return code == vl1.ErrorAccessDenied })
	eventually(t, "the device waits on the page of the other member", func() bool {
		_, _, body := get(network, nil)
		return strings.Contains(body, `value="authorize `+id.String()+"-"+d.id.Address.String())
	})
	if status, _, body := get(network, url.Values{"do": {"authorize " + d.id.Address.String()}}); status != http.StatusOK || !strings.Contains(body, "10.9.0.") {
		t.Errorf("authorize: %d %s", status, body)
	}
	d.pushed(t, vl1.VerbNetworkConfig)
	device := network + "/devices/" + d.id.Address.String()
	for _, name := range []string{"=1+1", hostile} {
		if status, _, body := get(device, url.Values{"do": {"save"}, "name": {name}, "authorized": {"on"}, "auto": {"on"}, "addresses": {"10.9.0.77"}}); status != http.StatusOK || strings.Contains(body, hostile) {
			t.Errorf("name a device %s: %d %s", name, status, body)
		}
	}
	for path, want := range map[string]string{
		"/": "m2", "/networks": "10.9.0.0/24", "/devices": d.id.Address.String(), "/devices?search=" + d.id.Address.String()[:4]: d.id.Address.String(),
		"/devices?search=alert": d.id.Address.String(), "/devices/" + d.id.Address.String(): "10.9.0.77",
		"/planet":  "var/lib/zerotier-one",
		"/changes": "alert(1)&lt;/script&gt; (", "/planet/file": "\x01",
	} {
		eventually(t, path+" shows "+want, func() bool {
			status, _, body := get(base+path, nil)
			if strings.Contains(body, hostile) {
				t.Errorf("%s contains an unescaped name", path)
			}
			return status == http.StatusOK && strings.Contains(body, want)
		})
	}
	eventually(t, "the other member records the author of the change", func() bool {
		changes, err := f.Admin(0).Changes(deadline(t))
		return err == nil && slices.ContainsFunc(changes, func(c admin.ChangeRecord) bool {
			return c.By == "ann" && c.Member == "m2" && strings.HasPrefix(c.What, "create network: network "+hostile)
		})
	})
	if status, _, body := get(network+"/rules", url.Values{"do": {"save"}, "rules": {"accept\n  ethertype ipv4;\ndrop wrong;\n"}}); status != http.StatusBadRequest || !strings.Contains(body, "line 3") || !strings.Contains(body, "drop wrong") {
		t.Errorf("wrong rules: %d %s", status, body)
	}
	if status, _, body := get(network+"/rules?from="+d.id.Address.String()+"&to="+d.id.Address.String(), nil); status != http.StatusOK || !strings.Contains(body, "tcp/22") {
		t.Errorf("rules explained: %d %s", status, body)
	}
	if status, _, body := get(network+"/settings", url.Values{"do": {"delete"}, "id": {id.String()}}); status != http.StatusOK || strings.Contains(body, id.String()) {
		t.Errorf("delete: %d %s", status, body)
	}
	for digits := range 2 * vl1.AddressLen {
		search := d.id.Address.String()[:digits+1]
		if _, _, body := get(base+"/devices?search="+search, nil); !strings.Contains(body, "/devices/"+d.id.Address.String()) {
			t.Errorf("a device that is in no network is not found by %s", search)
		}
	}
}
