package challenge

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

func TestTurnOn(t *testing.T) {
	withDomain := func(name string) func(*member) { return func(m *member) { m.setDomain(home, name) } }
	withPortal := func(url string) func(*member) {
		return func(m *member) {
			m.must(records.PublicPages.Set(m.Context(), m.records, "set portal", &records.Pages{URL: url}))
		}
	}
	withServices := func(all ...network.Service) func(*member) {
		return func(m *member) { m.setNetwork(network.NetworkServices, network.Network{ID: home, Services: all}) }
	}
	shared := func(m *member) {
		m.setNetwork(network.NetworkResolvers|network.NetworkSharedDomain,
			network.Network{ID: home, Resolvers: []string{"192.0.2.53:53"}, SharedDomain: true})
	}
	beside := func(name string) func(*member) {
		return func(m *member) { m.setDomain(office, name); m.must(m.turnOn(office, "ns.example.net")) }
	}
	for _, c := range []struct {
		name          string
		prepare       func(*member)
		given         string
		want, refusal string
	}{
		{name: "default", want: "rootd-ns.example.com"},
		{name: "as typed", given: " NS.Example.com. ", want: "ns.example.com"},
		{name: "twice", prepare: func(m *member) { m.must(m.turnOn(home, "ns.example.com")) }, want: "ns.example.com"},
		{name: "portal", prepare: withPortal("https://zt.example.com:8443"), want: "zt.example.com"},
		{name: "portal at an address", prepare: withPortal("https://203.0.113.1"), want: "rootd-ns.example.com"},
		{name: "portal inside", prepare: withPortal("https://zt." + domain), given: "ns.example.com", refusal: "remove the portal"},
		{name: "server inside", given: "ns." + domain, refusal: "cannot be inside"},
		{name: "server is an address", given: "203.0.113.1", refusal: "not a domain name"},
		{name: "registered domain", prepare: withDomain("example.co.uk"), refusal: "all its public records"},
		{name: "registered for this", prepare: withDomain("example.org"), given: "ns.example.com", want: "ns.example.com"},
		{name: "shared domain", prepare: shared, refusal: "is shared with a resolver"},
		{name: "shared with a private resolver", prepare: shared, given: "ns.example.com", want: "ns.example.com"},
		{name: "no domain", prepare: withDomain(""), refusal: "does not exist in the public DNS"},
		{name: "no DNS", prepare: withServices(), refusal: "has no DNS service"},
		{
			name: "port 80 taken", refusal: "forwards TCP port 80",
			prepare: withServices(dnsService(network.Forward{Protocol: network.TCP, Port: 80, To: "10.0.0.5:80"})),
		},
		{name: "beside another", prepare: beside("myhome.example.com"), want: "rootd-ns.example.com"},
		{name: "same as another", prepare: beside(domain), refusal: "could prove the same names"},
		{name: "above another", prepare: beside("nas." + domain), refusal: "could prove the same names"},
		{name: "below another", prepare: beside("example.com"), refusal: "could prove the same names"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMemberAt(t, build.FeatureLevel)
			if c.prepare != nil {
				c.prepare(m)
			}
			checkError(t, m.turnOn(home, c.given), c.refusal)
			if got := cmp.Or(m.zoneOf(home), &zone{}).NameServer; got != c.want {
				t.Errorf("the name server is %q", got)
			}
		})
	}
}

func TestDryRuns(t *testing.T) {
	m := newMember(t)
	m.must(m.allow(nas, "web", true))
	before := m.records.State()
	on, err := m.SetCertificates(t.Context(), &admin.CertificatesChange{Network: office, On: true, DryRun: true})
	m.must(err)
	off, err := m.SetCertificates(t.Context(), &admin.CertificatesChange{Network: home, DryRun: true})
	m.must(err)
	allowed, err := m.AllowCertificate(t.Context(), &admin.CertificateGrantChange{Network: home, Device: nas, Name: "*", Allowed: true, DryRun: true})
	m.must(err)
	if on.Records[0] != "office.example.com. NS rootd-ns.example.com." || len(on.Allowed) > 0 || off.On || len(allowed.Allowed) != 2 {
		t.Errorf("got %+v\n%+v\n%+v", on, off, allowed)
	}
	if m.records.State() != before {
		t.Error("a dry run has changed the state")
	}
}

func TestOffForgetsAllowedNames(t *testing.T) {
	m := newMember(t)
	for i := range records.CertificateGrants.Limit {
		m.must(m.allow(nas, fmt.Sprint("web", i), true))
	}
	_, err := m.SetCertificates(t.Context(), &admin.CertificatesChange{Network: home})
	m.must(err)
	m.must(m.turnOn(home, ""))
	m.send(nas, "/update", "web0", 1, http.StatusForbidden)
}

func TestNeedsFeatureLevel(t *testing.T) {
	checkError(t, newMemberAt(t, 7).turnOn(home, ""), "needs feature level 8")
}

func TestNewDomainMustBeTurnedOn(t *testing.T) {
	m := newMember(t)
	m.must(m.allow(nas, "web", true))
	m.setDomain(home, "lan.example.org")
	if all := m.ListProblems(); len(all) != 1 || !strings.Contains(all[0].Text, "is now lan.example.org") {
		t.Errorf("the problems are %v", all)
	}
	m.must(m.turnOn(home, ""))
	m.send(nas, "/update", "nas", 1, http.StatusOK)
	m.checkPublic("nas.lan.example.org", 1)
	m.send(nas, "/update", "web", 1, http.StatusForbidden)
}

func TestAllow(t *testing.T) {
	for _, c := range []struct{ name, proves, refusal string }{
		{"web", "web." + domain, ""},
		{"Web.Home.Example.com.", "web." + domain, ""},
		{"*.apps", "apps." + domain, ""},
		{"*", domain, ""},
		{domain, "", "also proves its wildcard"},
		{"*.a.b", "", "at most one label"},
		{"a.*", "", "not a name"},
		{"", "", "not a name"},
		{"web.example.org.", "", "not in the domain"},
	} {
		m := newMember(t)
		for range 2 {
			checkError(t, m.allow(nas, c.name, true), c.refusal)
		}
		if c.proves != "" {
			m.send(laptop, "/update", c.proves, 1, http.StatusForbidden)
			m.send(nas, "/update", c.proves, 2, http.StatusOK)
			m.checkPublic(c.proves, 2)
		}
	}
	m := newMember(t)
	checkError(t, m.allow(stranger, "web", true), "not found")
	checkError(t, m.allow(nas, "nas", false), "may always prove it")
}

func TestNamesInCommands(t *testing.T) {
	m := newMember(t)
	for name, want := range map[string]string{"": " -d NAME.home.example.com", "*.nas": " -d '*.nas.home.example.com'"} {
		c, err := m.Certificates(t.Context(), &admin.CertificatesQuery{Network: home, Name: name})
		m.must(err)
		for _, client := range c.Clients[1:] { // the first is a configuration file
			if !strings.Contains(client.Text, want) || !strings.Contains(client.Text, "http://10.1.0.53") {
				t.Errorf("%s: %s", client.Name, client.Text)
			}
		}
	}
	_, err := m.Certificates(t.Context(), &admin.CertificatesQuery{Network: home, Name: "$(id)"})
	checkError(t, err, "not a name")
}

// TestDisallowWithAMistake: it succeeds only if no grant stays that the operator may have meant.
func TestDisallowWithAMistake(t *testing.T) {
	m := newMember(t)
	m.must(m.allow(nas, "web", true))
	checkError(t, m.allow(nas, "wbe", false), "still allowed: web."+domain+" for nas")
	checkError(t, m.allow(laptop, "web", false), "still allowed: web."+domain+" for nas")
	m.must(m.allow(laptop, "print", true))
	for range 2 {
		m.must(m.allow(nas, "web", false))
	}
	m.send(nas, "/update", "web", 1, http.StatusForbidden)
}

func TestCertbotHookFailsAtARefusal(t *testing.T) {
	testenv.Program(t, "curl")
	server := httptest.NewServer(newMember(t).deviceRoutes(home))
	defer server.Close()
	_, hook, _ := strings.Cut(clients(server.URL, "nas."+domain)[3].Text, "--manual-auth-hook ")
	run := exec.CommandContext(t.Context(), "sh", "-c", "sh -c "+hook)
	run.Env = append(os.Environ(), "no_proxy=*", "CERTBOT_DOMAIN=nas."+domain, "CERTBOT_VALIDATION="+valueOf(1))
	if output, err := run.CombinedOutput(); err == nil || !strings.Contains(string(output), "not the own address of a device") {
		t.Errorf("%v: %s", err, output)
	}
}
