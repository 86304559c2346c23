package e2e_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// countingProxy stands before the admin socket of the first member.
type countingProxy struct {
	socket   string
	requests atomic.Int64
	polls    atomic.Int64 // of a command that waits for the devices; requests does not count them
}

// proxy serves a socket that leads to the first member. If hidesCommands is set, it answers their routes as an older member does.
func (s *site) proxy(hidesCommands bool) *countingProxy {
	s.Helper()
	p := &countingProxy{socket: filepath.Join(s.TempDir(), "s")}
	l, err := net.Listen("unix", p.socket)
	if err != nil {
		s.Fatal(err)
	}
	member := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "rootd"
			if strings.HasSuffix(r.Out.URL.Path, "/enforcement") {
				p.polls.Add(1)
			} else {
				p.requests.Add(1)
			}
			if hidesCommands {
				r.Out.URL.Path = strings.Replace(r.Out.URL.Path, "/commands/", "/unknown/", 1)
			}
		},
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", s.Members[0].Socket())
		}},
	}
	server := &http.Server{Handler: member}
	go server.Serve(l)
	s.Cleanup(func() { server.Close() })
	return p
}

var confirmationsMetric = regexp.MustCompile(`(?m)^rootd_state_confirmations_total (\d+)$`)

// confirmationsOf returns how often the first member asks the quorum to confirm its state while f runs.
func (s *site) confirmationsOf(f func()) int {
	s.Helper()
	read := func() int {
		n, _ := strconv.Atoi(confirmationsMetric.FindStringSubmatch(s.metrics(0))[1]) // it has only digits
		return n
	}
	before := read()
	f()
	return read() - before
}

// everydayCommands are in an order in which each succeeds. Each confirms the state once, and a change also takes one commit.
var everydayCommands = []struct {
	line     string // "|" separates the arguments
	requests int64
	output   string
}{
	{"status", 1, ""},
	{"member|list", 1, "leader"},
	{"network|create|lab|--subnet|10.20.0.0/24", 1, "addresses from 10.20.0.0/24"},
	{"network|list", 1, "lab"},
	{"network|show|lab", 1, "10.20.0.0/24"},
	{"network|set|lab|--mtu|1400", 1, "2800 -> 1400"},
	{"network|set|lab|--mtu|1300|--dry-run", 1, "1400 -> 1300"},
	{"network|export|lab", 1, "mtu = 1400"},
	{"network|rules|set|lab|-", 2, ""},
	{"network|rules|show|lab", 1, "tag role"},
	{"network|device|authorize|lab|aa00000001|aa00000002", 1, "aa00000002 authorized"},
	{"network|device|name|lab|aa00000001|laptop", 1, "is called laptop"},
	{"network|device|name|lab|laptop|nas", 1, "aa00000001 is called nas"},
	{"network|device|set|lab|nas|--add-tag|role=server|--note|basement", 1, "tag role=server"},
	{"network|device|authorize|lab|nas", 1, "was already authorized"},
	{"network|device|list|lab", 1, "basement"},
	{"network|device|show|lab|nas", 1, "basement"},
	{"network|device|give|lab|nas|ann@example.net", 3, "belongs to ann"},
	{"network|device|deauthorize|lab|nas|--dry-run", 1, "Nothing was changed"},
	{"network|device|deauthorize|lab|nas", 1, "aa00000001 (nas)"},
	{"network|device|forget|lab|nas", 1, "(nas) forgotten"},
	{"network|device|forget|lab|--owner|none|--yes", 3, "aa00000002 forgotten"},
	{"network|invite|lab|--tag|role=server", 1, "1 device into lab"},
	{"network|invitation|list|lab", 1, "0 of 1"},
	{"network|service|add|lab|web|--to|127.0.0.1:8080", 2, "web"},
	{"network|service|list|lab", 1, "web"},
	{"network|record|add|lab|nas A 10.20.0.7", 2, "added"},
	{"network|record|list|lab", 1, "10.20.0.7"},
	{"network|delete|lab|--yes", 2, "deleted"},
	{"changes", 1, "laptop"},
	{"person|list", 1, ""},
	{"token|create", 1, ""},
	{"token|list", 1, ""},
	{"config|set|voters|3", 1, ""},
}

// takesAccess matches the everyday commands that wait for the devices.
var takesAccess = regexp.MustCompile(`^network\|(set|delete|rules\|set|device\|(set|give|deauthorize|forget))\|`)

func runEverydayCommand(t *testing.T, rootctl, socket, line, want string) {
	t.Helper()
	c := exec.CommandContext(deadline(t), rootctl, append(strings.Split(line, "|"), "--socket", socket)...)
	c.Stdin = strings.NewReader("tag role id 1 enum 1 server; accept;")
	if output, err := c.CombinedOutput(); err != nil || !strings.Contains(string(output), want) {
		t.Errorf("%s: %v, want success and %q in\n%s", line, err, want, output)
	}
}

func TestRequestsOfCommands(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	p := s.proxy(false)
	for _, c := range everydayCommands {
		p.requests.Store(0)
		p.polls.Store(0)
		confirmations := s.confirmationsOf(func() { runEverydayCommand(t, s.bin.rootctl(), p.socket, c.line, c.output) })
		if requests := p.requests.Load(); requests != c.requests || confirmations != 1 {
			t.Errorf("%s: %d requests and %d confirmations, want %d and 1", c.line, requests, confirmations, c.requests)
		}
		mustWait := takesAccess.MatchString(c.line) && !strings.Contains(c.line, "--dry-run")
		if polls := p.polls.Load(); (polls > 0) != mustWait {
			t.Errorf("%s: %d questions about the devices", c.line, polls)
		}
	}
}

func TestCommandsAtAMemberWithoutTheirRoutes(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	p := s.proxy(true)
	for _, c := range everydayCommands {
		runEverydayCommand(t, s.bin.rootctl(), p.socket, c.line, c.output)
	}
}

func TestCommandsBesideRelease(t *testing.T) {
	t.Parallel()
	release := os.Getenv("ROOTD_RELEASE")
	if release == "" {
		t.Skip("needs the programs of a release: make long NAME=release")
	}
	s := newSite(t, 1)
	old := newFleet(t, filepath.Join(release, "rootd"), func(m *procs.Member) { m.TCP = freePort(t).String() })
	for rootctl, member := range map[string]*procs.Member{filepath.Join(release, "rootctl"): s.Members[0], s.bin.rootctl(): old.Members[0]} {
		for _, c := range everydayCommands {
			runEverydayCommand(t, rootctl, member.Socket(), c.line, c.output)
		}
	}
}

func TestPagesConfirmOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	bearer, v, home := s.bearer("ann", "--role", "everything"), s.visitor(0), "/networks/"+s.home.String()
	v.gets(http.StatusOK, "token ann", "POST /login", form("token", strings.TrimPrefix(bearer[1], "Bearer ")))
	v.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, c := range []struct {
		request, body string
		status        int
	}{
		{"GET /devices", "", http.StatusOK},
		{"GET /networks", "", http.StatusOK},
		{"POST " + home, form("do", "authorize", "device", "aa00000001"), http.StatusSeeOther},
		{"POST " + home, form("do", "authorize", "device", "laptop"), http.StatusBadRequest},
		{"GET " + home + "/devices/aa00000001", "", http.StatusOK},
		{"GET /v1/networks", "", http.StatusOK},
		{"POST /v1/tokens", "{}", http.StatusOK},
	} {
		if n := s.confirmationsOf(func() { v.gets(c.status, "", c.request, c.body, bearer...) }); n != 1 {
			t.Errorf("%s: %d confirmations, want 1", c.request, n)
		}
	}
}

// TestCommandsTellALimitedTokenNothing: names are looked up among all networks, so the answer must not depend on the name.
func TestCommandsTellALimitedTokenNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.createNetwork("hidden")
	bearer, v := s.bearer("ci", "--role", "networks", "--network", "home"), s.visitor(0)
	for _, name := range []string{"home", "hidden", "hiden", "missing"} {
		for _, path := range []string{"networks", "network", "devices"} {
			v.gets(http.StatusForbidden, "only for some networks", "GET /v1/commands/"+path+"?network="+name, "", bearer...)
		}
		v.gets(http.StatusForbidden, "needs the role everything", "POST /v1/commands/network", `{"network": "`+name+`", "invite": {}}`, bearer...)
	}
}

func TestCommandWithAKey(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	s.ctl("network", "device", "name", "home", "aa00000001", "laptop")
	const call = `POST /v1/commands/network {"network": "home", "devices": {"names": ["laptop"], "set": ["name"], "name": "nas"}}`
	first := s.keyed(t, 0, "rename", call)
	if again := s.keyed(t, 1, "rename", call); again != first || !strings.HasPrefix(first, "200") {
		t.Errorf("the first answer is %s, and the second %s", first, again)
	}
}
