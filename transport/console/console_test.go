package console

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// hostile is a name with HTML in it, used for devices and everything else.
var hostile = []string{"<script>alert(1)</script>", `" onmouseover="alert(1)`, "=1+1", strings.Repeat("😀", 1000), "{{.}}", "a\u202eb"}

// member is a source with one network, whose names are all the same text.
type member struct {
	Source
	optionalParts
	unreached string // the name of a device that confirms no change; "": none

	name    string
	changes []*admin.Change
	called  []string // the other changes
}

func (m *member) Record(context.Context, string, string) {}

const home = vl2.NetworkID(0x8056c2e21c000001)

func (m *member) network() admin.Network {
	return admin.Network{
		ID: home, Devices: 2, Authorized: 1, Waiting: 1,
		Name: m.name, RulesSource: "# " + m.name + "\naccept;", DNS: admin.DNS{Domain: m.name}, Tags: []admin.NetworkTag{{ID: 1, Name: m.name}}, Records: []string{m.name},
		Services: []admin.NetworkService{{Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.20.0.1")}, Forwards: []admin.ServiceForward{{Protocol: "tcp", Port: 443, To: m.name, Member: m.name}}}},
	}
}

func (m *member) ChangeNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	m.changes = append(m.changes, c)
	return nil, nil
}

func (m *member) device(waiting bool) admin.Device {
	a := vl1.Address(0x1000000001)
	if waiting {
		a++
	}
	return admin.Device{Address: a, Waiting: waiting, Version: m.name, Member: m.name, Name: m.name, Authorized: !waiting, Tags: []admin.DeviceTag{{ID: 1, Value: 2}}}
}

func (m *member) Status(context.Context) (*admin.Status, error) {
	down := problem.MemberDown.New("m2", "x"+m.name)
	down.Details = []string{"x" + m.name}
	return &admin.Status{Name: "m1", ProblemList: []problem.Problem{down}}, nil
}

func (m *member) Members(context.Context) (*admin.Members, error) {
	return &admin.Members{Leader: "m1", Quorum: true, Self: 1, Members: []admin.Member{
		{ID: 1, Name: "m1", Status: admin.StatusUp, Role: admin.RoleLeader, Version: m.name, Health: &admin.Health{}}, {ID: 2, Name: "m2", Status: admin.StatusDown},
	}}, nil
}

func (m *member) Backups(context.Context) (*admin.Backups, error) {
	return &admin.Backups{Last: &admin.Backup{Taken: time.Now(), Where: m.name}}, nil
}

func (m *member) Active(context.Context) (map[string]int, error) {
	return map[string]int{"m1": 4321}, nil
}

func (m *member) Adoption(context.Context) (*admin.Adoption, error) {
	return &admin.Adoption{Peers: 2, Adopted: 1, Curve: []admin.AdoptionPoint{{Peers: 2}, {Time: time.Now(), Peers: 2, Adopted: 1}}}, nil
}

func (m *member) Planet(context.Context) (*admin.Planet, error) {
	return &admin.Planet{WorldID: m.name, Raw: []byte("world")}, nil
}

func (m *member) Networks(context.Context) ([]admin.Network, error) {
	return []admin.Network{m.network()}, nil
}

func (m *member) ShowNetwork(context.Context, vl2.NetworkID) (*admin.Network, error) {
	n := m.network()
	return &n, nil
}

func (m *member) FindDevices(_ context.Context, q *admin.DeviceQuery) (*admin.FoundDevices, error) {
	return &admin.FoundDevices{Devices: []admin.FoundDevice{{Network: home, NetworkName: m.name, Device: m.device(q.Waiting)}}}, nil
}

func (m *member) peer() admin.Peer {
	return admin.Peer{Address: 0x1000000001, Version: m.name, Paths: []admin.Path{{Family: "v4", Member: m.name}}}
}

func (m *member) Peer(context.Context, vl1.Address) (*admin.Peer, error) {
	p := m.peer()
	return &p, nil
}

func (m *member) PeerPage(context.Context, *admin.PeerQuery) (*admin.PeerPage, error) {
	return &admin.PeerPage{Peers: []admin.Peer{m.peer()}, Next: m.name}, nil
}

func (m *member) Explain(context.Context, string, string) (*admin.Explanations, error) {
	costs := []admin.Cost{{Member: m.name, Out: m.name, Measured: new(1.5)}}
	return &admin.Explanations{Families: []admin.Explanation{{Member: m.name, Reason: m.name, Costs: costs}}}, nil
}

func (m *member) PeerPlaces(context.Context) (*admin.PeerPlaces, error) {
	return &admin.PeerPlaces{Places: []admin.PeerPlace{{Member: "m1", Peers: 3}, {Member: m.name, Peers: 3}}}, nil
}

func (m *member) GeoStatus(context.Context) (*admin.GeoStatus, error) {
	return &admin.GeoStatus{Members: []admin.GeoMember{{Name: "m1", Position: "52.37,4.89"}, {Name: "m2"}}}, nil
}

func (m *member) Invitations(context.Context, vl2.NetworkID) ([]admin.Invitation, error) {
	return []admin.Invitation{{ID: "0123456789", State: admin.InvitationOpen, Note: m.name}}, nil
}

func (*member) Invite(context.Context, *admin.InvitationRequest) (*admin.NewInvitation, error) {
	return nil, admin.ErrRefused
}

func (*member) RevokeInvitation(context.Context, *admin.InvitationName) (*admin.Invitation, error) {
	return nil, admin.ErrNotFound
}

func (m *member) Changes(context.Context) ([]admin.ChangeRecord, error) {
	return []admin.ChangeRecord{{By: m.name, What: m.name, Member: m.name}}, nil
}

// serve starts a console and returns its address and its logins.
func serve(t *testing.T, source Source) (*httptest.Server, *Logins) {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	l := NewLogins(Options{Address: netip.MustParseAddrPort("127.0.0.1:9996"), Names: []string{"console.example"}, Session: time.Hour, Member: "m1", ID: "test"}, log)
	s := NewServer(t.Context(), source, l, log)
	web := httptest.NewServer(s)
	t.Cleanup(func() {
		web.Close()
		s.end()
	})
	return web, l
}

// link returns the path of a link that logs in.
func link(t *testing.T, l *Logins, role string) string {
	t.Helper()
	made, err := l.OpenConsole(t.Context(), admin.ConsoleRequest{Name: "ann", Role: role})
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(made.URL)
	if err != nil {
		t.Fatal(err)
	}
	return u.RequestURI()
}

// browser returns a client that is logged in.
func browser(t *testing.T, web *httptest.Server, l *Logins, role string) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &http.Client{Jar: jar}
	if status, body := ask(t, c, http.MethodGet, web.URL+link(t, l, role), nil); status != http.StatusOK {
		t.Fatalf("login: %d %s", status, body)
	}
	return c
}

func ask(t *testing.T, c *http.Client, method, url string, form url.Values, headers ...string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(form.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
		if headers[i] == "Host" {
			r.Host = headers[i+1]
		}
	}
	a, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatal(err)
	}
	return a.StatusCode, string(b)
}

// example returns a URL of a page.
func example(p *page) string {
	return strings.NewReplacer("{$}", "", "{id}", home.String(), "{address}", "1000000001", "{name}", "ann").Replace(p.path)
}

// TestStrangers: without a login, no request reaches the source, which would panic here.
func TestStrangers(t *testing.T) {
	web, l := serve(t, struct{ Source }{})
	paths := []string{"/logout", "/login", "/login?key=", "/login?key=AAAA", "/nothing", "/static/", "/static/../pages/layout.html", "//", "/networks/../"}
	for _, p := range pages() {
		paths = append(paths, example(p))
	}
	c := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for _, path := range paths {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete} {
			for _, h := range [][]string{nil, {"Accept", "text/event-stream"}, {"Cookie", l.o.cookie() + "="}, {"Cookie", l.o.cookie() + "=AAAA"}} {
				if status, body := ask(t, c, method, web.URL+path, url.Values{"do": {"create"}, "name": {"x"}}, h...); status != http.StatusUnauthorized || !strings.Contains(body, "rootctl console") {
					t.Errorf("%s %s: %d\n%s", method, path, status, body)
				}
			}
		}
	}
}

// TestLogin: a link works once and expires, a link preview does not use it up, and a session expires.
func TestLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLogins(Options{Address: netip.MustParseAddrPort("127.0.0.1:9996"), Session: time.Hour, ID: "test"}, slog.New(slog.DiscardHandler))
		s := NewServer(t.Context(), &member{name: "x"}, l, l.log)
		defer s.end()
		get := func(path, cookie string, headers ...string) *http.Response {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.Host = "127.0.0.1:9996"
			r.Header.Set("Cookie", cookie)
			for i := 0; i < len(headers); i += 2 {
				r.Header.Set(headers[i], headers[i+1])
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			return w.Result()
		}
		first := link(t, l, admin.ConsoleLook)
		if a := get(first, "", "Sec-Purpose", "prefetch"); a.StatusCode != http.StatusUnauthorized {
			t.Errorf("a browser that looks ahead gets %s", a.Status)
		}
		a := get(first, "")
		if a.StatusCode != http.StatusSeeOther || len(a.Cookies()) != 1 {
			t.Fatalf("login: %s, %v", a.Status, a.Cookies())
		}
		c := a.Cookies()[0]
		if !c.HttpOnly || c.SameSite != http.SameSiteLaxMode {
			t.Errorf("cookie %v", c)
		}
		if a := get(first, ""); a.StatusCode != http.StatusUnauthorized {
			t.Errorf("a link works twice: %s", a.Status)
		}
		cookie := c.Name + "=" + c.Value
		if a := get("/networks", cookie); a.StatusCode != http.StatusOK {
			t.Errorf("logged in: %s", a.Status)
		}
		old := link(t, l, "")
		time.Sleep(linkTTL)
		if a := get(old, ""); a.StatusCode != http.StatusUnauthorized {
			t.Errorf("an old link works: %s", a.Status)
		}
		time.Sleep(l.o.Session)
		if a := get("/networks", cookie); a.StatusCode != http.StatusUnauthorized {
			t.Errorf("the session goes on: %s", a.Status)
		}
	})
}

// TestForeign: other sites cannot use a logged-in browser, and unknown host names are refused.
func TestForeign(t *testing.T) {
	web, l := serve(t, &member{name: "x"})
	c := browser(t, web, l, admin.ConsoleEverything)
	for host, want := range map[string]int{
		"evil.example": http.StatusMisdirectedRequest, "127.0.0.1.evil.example:9996": http.StatusMisdirectedRequest, "": http.StatusOK,
		"console.example": http.StatusOK, "localhost:1234": http.StatusOK, "[::1]:9996": http.StatusOK, "192.0.2.1": http.StatusOK,
	} {
		if host == "" {
			continue // HTTP/1.1 requires a host
		}
		if status, _ := ask(t, c, http.MethodGet, web.URL+"/static/style.css", nil, "Host", host); status != want {
			t.Errorf("host %q: %d, not %d", host, status, want)
		}
	}
	for _, h := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "http://127.0.0.1:1"}, {"Origin", "null"}} {
		if status, _ := ask(t, c, http.MethodPost, web.URL+"/networks", url.Values{"do": {"create"}}, h...); status != http.StatusForbidden {
			t.Errorf("%v: %d", h, status)
		}
	}
}

// TestRoles: each change needs a role. Without it, the source is not called.
func TestRoles(t *testing.T) {
	web, l := serve(t, &member{name: "x"})
	for i, name := range roles {
		c := browser(t, web, l, name)
		for _, p := range pages() {
			for do, a := range p.do {
				if role(i) >= a.needs {
					continue
				}
				if status, body := ask(t, c, http.MethodPost, web.URL+example(p), url.Values{"do": {do}}); status != http.StatusForbidden || !strings.Contains(body, "rootctl console --role") {
					t.Errorf("%s may %s at %s: %d", name, do, p.path, status)
				}
			}
		}
	}
}

// TestNames: names are escaped on every page and in live updates.
func TestNames(t *testing.T) {
	m := &member{}
	web, l := serve(t, m)
	c := browser(t, web, l, admin.ConsoleEverything)
	for _, name := range hostile {
		m.name, m.unreached = name, name
		for _, p := range pages() {
			status, body := ask(t, c, http.MethodGet, web.URL+example(p), nil)
			if status != http.StatusOK {
				t.Errorf("%s with %.20q: %d %s", p.path, name, status, body)
			}
			for _, bad := range []string{"<script>alert", `" onmouseover="alert`, "ZgotmplZ", "%!"} {
				if strings.Contains(body, bad) {
					t.Errorf("%s with %.20q has %s", p.path, name, bad)
				}
			}
		}
	}
}

// TestServices: forms become changes of the network, and mistakes in them are explained.
func TestServices(t *testing.T) {
	m := &member{name: "x"}
	web, l := serve(t, m)
	c := browser(t, web, l, admin.ConsoleNetworks)
	if status, _ := ask(t, c, http.MethodPost, web.URL+"/networks/"+home.String()+"/services", url.Values{"do": {"add"}, "service": {"nas"}, "to": {"127.0.0.1:22"}}); status != http.StatusForbidden || m.changes != nil {
		t.Errorf("somebody who may only change networks opens a program of the members: %d", status)
	}
	c = browser(t, web, l, admin.ConsoleEverything)
	for _, f := range []struct {
		form url.Values
		want string // expected in the change; with a leading !, expected in the page
	}{
		{url.Values{"do": {"add"}, "service": {" DNS "}}, "web at [10.20.0.1], DNS false, to [443=x/tcp@x]; dns at [], DNS true, to []; [] []"},
		{url.Values{"do": {"add"}, "service": {"nas"}, "to": {"10.0.0.5:443/tcp 80=10.0.0.6:81/udp"}}, "nas at [], DNS false, to [10.0.0.5:443/tcp 80=10.0.0.6:81/udp]; "},
		{url.Values{"do": {"add"}, "service": {"nas"}}, "!where your servers reach the service"},
		{url.Values{"do": {"add"}, "service": {"nas"}, "to": {"10.0.0.5"}}, "!the port is missing"},
		{url.Values{"do": {"add"}, "service": {"web"}, "to": {"10.0.0.5:1"}}, "!service web already exists"},
		{url.Values{"do": {"add"}, "service": {"dns"}, "address": {" 10.20.0.53 "}}, "dns at [10.20.0.53]"},
		{url.Values{"do": {"tags"}, "revision": {"0"}, "tags": {"x=3"}}, "tags [{1 3}]"},
		{url.Values{"do": {"tags"}, "revision": {"0"}, "tags": {"team=3"}}, "!the network has no tag team"},
		{url.Values{"do": {"remove web"}}, "[] []"},
		{url.Values{"do": {"save"}, "revision": {"0"}, "records": {"a A 10.0.0.1\r\n\r\nb\tA 10.0.0.2"}, "resolvers": {"9.9.9.9"}}, "[a A 10.0.0.1 b A 10.0.0.2] [9.9.9.9:53]"},
		{url.Values{"do": {"save"}, "revision": {"1"}}, "!another user has changed"},
	} {
		m.changes = nil
		_, body := ask(t, c, http.MethodPost, web.URL+"/networks/"+home.String()+"/services", f.form)
		got := ""
		if len(m.changes) == 1 {
			for _, s := range m.changes[0].Services {
				got += fmt.Sprintf("%s at %v, DNS %v, to %s; ", s.Name, s.Addresses, s.DNS, s.ForwardText())
			}
			got += fmt.Sprint(m.changes[0].Records, m.changes[0].Resolvers, "tags ", m.changes[0].ServiceTags)
		}
		if want, refused := strings.CutPrefix(f.want, "!"); refused && (got != "" || !strings.Contains(body, want)) || !refused && !strings.Contains(got, want) {
			t.Errorf("%v: %q\nwant %s", f.form, got, f.want)
		}
	}
}
