package challenge

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestRequests(t *testing.T) {
	update := func(name string) string { return fmt.Sprintf(`{"subdomain": %q, "txt": %q}`, name, valueOf(1)) }
	for _, c := range []struct {
		name       string
		from       vl1.Address
		path, body string
		status     int
		answer     string
		published  string // the name
	}{
		{"acme-dns", nas, "/update", update("nas"), 200, `"txt":"` + valueOf(1), "nas"},
		{"whole name", nas, "/update", update("NAS.home.example.com"), 200, "", "nas"},
		{"wildcard as the subdomain", nas, "/update", update("*.nas.home.example.com"), 200, "", "nas"},
		{"ZeroTier address", nas, "/update", update(nas.String()), 200, "", nas.String()},
		{
			"httpreq", nas, "/present", `{"fqdn": "_acme-challenge.nas.home.example.com.", "value": "` + valueOf(1) + `"}`, 200,
			`"value":"` + valueOf(1), "nas",
		},
		{"registration", nas, "/register", "", 201, `"fulldomain":"_acme-challenge.nas.home.example.com"`, ""},
		{"another device", laptop, "/update", update("nas"), 403, "which is laptop.home.example.com", ""},
		{"below its name", nas, "/update", update("www.nas"), 403, "certificate allow", ""},
		{"a service", nas, "/update", update("dns"), 403, "certificate allow", ""},
		{"the domain", nas, "/update", update(domain), 403, "'*.home.example.com'", ""},
		{"another domain", nas, "/update", update("nas.office.example.com."), 409, "not in the domain", ""},
		{"not a name", nas, "/update", update("nas; id"), 409, "not a name for a certificate", ""},
		{"not a device", stranger, "/update", update("nas"), 403, "not the own address of a device", ""},
		{"another text", nas, "/update", `{"subdomain": "nas", "txt": "v=spf1 +all"}`, 400, "43 characters", ""},
		{"no name", nas, "/update", update(""), 400, "needs a name", ""},
		{"not JSON", nas, "/update", "subdomain=nas", 400, "JSON", ""},
		{"too large", nas, "/update", strings.Repeat(" ", maxRequest-5) + update("nas"), 400, "JSON", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMember(t)
			if w := m.post(c.from, c.path, c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.answer) {
				t.Fatalf("got %d %s", w.Code, w.Body)
			}
			if c.published != "" {
				m.checkPublic(c.published+"."+domain, 1)
			} else if records.Challenges.Any(m.records.State()) {
				t.Error("a challenge is in the log")
			}
		})
	}
}

func TestRawMode(t *testing.T) {
	m := newMember(t)
	m.post(nas, "/present", `{"domain": "nas.home.example.com", "token": "a", "keyAuth": "abc"}`)
	want := []string{"ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0"} // SHA-256 of "abc"
	if got := m.Texts(home, "_acme-challenge.nas.home.example.com."); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestWebPageCannotPublish(t *testing.T) {
	m := newMember(t)
	for _, origin := range []string{"https://example.net", "null", "http://example.com"} { // the last is the host of the request
		if w := m.post(nas, "/update", `{"subdomain": "nas", "txt": "`+valueOf(1)+`"}`, "Origin", origin); w.Code != http.StatusForbidden {
			t.Errorf("from %s: %d", origin, w.Code)
		}
	}
	m.checkPublic("nas." + domain)
}

// TestRightEnds: each change ends a challenge that is public, and refuses new ones.
func TestRightEnds(t *testing.T) {
	block := func(m *member) { m.setDevice(network.DeviceAuthorized, network.Device{Address: nas}) }
	for _, c := range []struct {
		what, name string
		change     func(*member)
	}{
		{"blocked", "nas", block},
		{"blocked with a grant", "web", block},
		{"renamed", "nas", func(m *member) { m.addDevice(nas, "storage") }},
		{"name given to another", "nas", func(m *member) { m.addDevice(nas, "storage"); m.addDevice(laptop, "nas") }},
		{"disallowed", "web", func(m *member) { m.must(m.allow(nas, "web", false)) }},
		{"forgotten and back", "web", func(m *member) {
			m.log.Must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Forget: true, To: network.Device{Network: home, Address: nas}}}})
			time.Sleep(time.Second)
			m.addDevice(nas, "nas")
		}},
		{"another domain", "nas", func(m *member) { m.setDomain(home, "office.example.com") }},
		{"public network", "nas", func(m *member) { m.setNetwork(network.NetworkPublic, network.Network{ID: home, Public: true}) }},
		{"off", "nas", func(m *member) {
			_, err := m.SetCertificates(m.Context(), &admin.CertificatesChange{Network: home})
			m.must(err)
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMember(t)
				m.must(m.allow(nas, "web", true))
				m.send(nas, "/update", c.name, 1, http.StatusOK)
				m.checkPublic(c.name+"."+domain, 1)
				c.change(m)
				m.send(nas, "/update", c.name, 2, http.StatusForbidden)
				m.checkPublic(c.name + "." + domain)
				if inside := m.Texts(home, challengeLabel+c.name+"."+domain+"."); len(inside) > 0 {
					t.Errorf("the network still gets %v", inside)
				}
			})
		})
	}
}

func TestValuesOfAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, name := newMember(t), "nas."+domain
		for _, value := range []int{1, 2, 3, 4, 5, 5} {
			m.send(nas, "/present", name, value, http.StatusOK)
		}
		m.checkPublic(name, 2, 3, 4, 5)
		m.send(laptop, "/cleanup", name, 2, http.StatusOK)
		m.send(nas, "/cleanup", name, 3, http.StatusOK)
		m.send(nas, "/cleanup", name, 3, http.StatusOK)
		m.checkPublic(name, 2, 4, 5)

		m.must(m.allow(laptop, "nas", true))
		m.send(laptop, "/present", name, 6, http.StatusOK)
		m.checkPublic(name, 2, 4, 5, 6)

		time.Sleep(lifetime + time.Second)
		m.checkPublic(name)
		m.send(nas, "/present", name, 7, http.StatusOK)
		m.checkPublic(name, 7)
		m.send(nas, "/cleanup", name, 7, http.StatusOK)
		if records.Challenges.Any(m.records.State()) {
			t.Error("an expired or empty challenge is still in the log")
		}
	})
}

func TestLimitsOfADevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t)
		for i := range maxNames {
			m.must(m.allow(nas, fmt.Sprint("web", i), true))
			m.send(nas, "/present", fmt.Sprint("web", i), 1, http.StatusOK)
		}
		m.send(nas, "/present", "nas", 1, http.StatusConflict)
		for range requestBurst - maxNames - 1 {
			m.send(nas, "/present", "web0", 1, http.StatusOK)
		}
		m.send(nas, "/present", "web0", 2, http.StatusTooManyRequests)
		m.checkPublic("web0."+domain, 1)
		m.send(laptop, "/present", "laptop", 1, http.StatusOK)
		time.Sleep(time.Second)
		m.send(nas, "/present", "web0", 2, http.StatusOK)
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(`{"subdomain": "nas", "txt": "` + valueOf(1) + `"}`)
	f.Add(`{"fqdn": "_acme-challenge.laptop.home.example.com.", "value": "` + valueOf(1) + `"}`)
	f.Add(`{"domain": "*.home.example.com", "keyAuth": "a"}`)
	f.Fuzz(func(t *testing.T, body string) {
		m := newMember(t)
		if w := m.post(nas, "/present", body); w.Code >= http.StatusInternalServerError {
			t.Fatalf("got %d %s", w.Code, w.Body)
		}
		for c := range records.Challenges.All(m.records.Now()) {
			if (c.Name != "nas."+domain && c.Name != nas.String()+"."+domain) || !digest.MatchString(c.Values[0]) {
				t.Fatalf("the log has %+v", c)
			}
		}
	})
}
