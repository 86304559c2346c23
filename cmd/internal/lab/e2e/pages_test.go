package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// site is a cluster that serves the public pages, with a network home.
type site struct {
	*fleet
	bin  binaries
	home vl2.NetworkID
}

func newSite(t *testing.T, members int) *site {
	t.Helper()
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	s := &site{bin: binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}}
	s.fleet = newFleet(t, s.bin.rootd(), func(m *procs.Member) {
		m.TCP = freePort(t).String()
		m.Env = []string{"ROOTD_PAGES_CHECK=false"} // it would ask the machine's resolver for the name
	})
	for len(s.Members) < members {
		s.Grow()
	}
	s.home = s.createNetwork("home")
	return s
}

func freePort(t *testing.T) netip.AddrPort {
	t.Helper()
	port, err := procs.FreePort(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func (s *site) createNetwork(name string) vl2.NetworkID {
	s.Helper()
	var n admin.Network
	s.decode(&n, "network", "create", name)
	return n.ID
}

func (s *site) command(args ...string) *exec.Cmd {
	return exec.CommandContext(deadline(s.T), s.bin.rootctl(), append(args, "--data-dir", s.Members[0].DataDir)...)
}

func (s *site) ctl(args ...string) string {
	s.Helper()
	output, err := s.command(args...).CombinedOutput()
	if err != nil {
		s.Fatalf("rootctl %q: %v\n%s", args, err, output)
	}
	return string(output)
}

func (s *site) says(text string, args ...string) {
	s.Helper()
	if output := s.ctl(args...); !strings.Contains(output, text) {
		s.Errorf("rootctl %q does not say %q:\n%s", args, text, output)
	}
}

func (s *site) refuses(why string, args ...string) {
	s.Helper()
	if output, err := s.command(args...).CombinedOutput(); err == nil || !strings.Contains(string(output), why) {
		s.Errorf("rootctl %q: %v, want a failure with %q:\n%s", args, err, why, output)
	}
}

func (s *site) decode(answer any, args ...string) {
	s.Helper()
	output, err := s.command(append(args, "-o", "json")...).Output()
	if err == nil {
		err = json.Unmarshal(output, answer)
	}
	if err != nil {
		s.Fatalf("rootctl %q: %v\n%s", args, err, output)
	}
}

// asking returns devices that ask for a network, spread over the members.
func (s *site) asking(id vl2.NetworkID, n int) (all []*device) {
	s.Helper()
	for i, m := range s.Members {
		for k, d := range devices(s.T, n, readPlanet(s.T, m), m.UDP) {
			if k%len(s.Members) == i {
				d.hello(s.T)
				d.join(s.T, id)
				all = append(all, d)
			}
		}
	}
	return all
}

// visitor is a browser. The name of the pages leads it to the member of its choice.
type visitor struct {
	*http.Client
	t  *testing.T
	at string // TCP address of that member
}

const siteName = "zt.example.test"

func (s *site) visitor(member int) *visitor { return newVisitor(s.T, s.Members[member].TCP) }

func newVisitor(t *testing.T, at string) *visitor {
	v := &visitor{t: t, at: at}
	jar, _ := cookiejar.New(nil)
	v.Client = &http.Client{Jar: jar, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // other tests check the certificate
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasPrefix(address, siteName) {
				address = v.at
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}
	return v
}

// try returns status 0 if there is no answer. An address may be a path.
func (v *visitor) try(method, address, body string, header ...string) (status int, text string) {
	if strings.HasPrefix(address, "/") {
		address = "https://" + siteName + address
	}
	req, err := http.NewRequestWithContext(v.t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	reply, err := v.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer reply.Body.Close()
	b, _ := io.ReadAll(reply.Body)
	return reply.StatusCode, string(b)
}

func form(pairs ...string) string {
	values := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		values.Set(pairs[i], pairs[i+1])
	}
	return values.Encode()
}

// gets sends a request such as "GET /path", and checks the answer.
func (v *visitor) gets(status int, text, request, body string, header ...string) string {
	v.t.Helper()
	method, address, _ := strings.Cut(request, " ")
	got, page := v.try(method, address, body, header...)
	if got != status || !strings.Contains(page, text) {
		v.t.Errorf("%s %s: status %d, want %d and %q:\n%.1500s", request, body, got, status, text, page)
	}
	return page
}
