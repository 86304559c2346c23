package portal

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/problem"
)

func TestFetchAsADevice(t *testing.T) {
	ours := http.Header{checkHeader: {"ours"}}
	for name, c := range map[string]struct {
		header       http.Header
		pin, failure string
		untrusted    bool
		age          time.Duration
	}{
		"trusted":         {header: ours},
		"pinned":          {header: ours, pin: "right", untrusted: true},
		"older member":    {header: http.Header{"Content-Security-Policy": {contentPolicy}}},
		"private":         {header: ours, untrusted: true, failure: "unknown authority"},
		"expired":         {header: ours, age: 200 * 365 * 24 * time.Hour, failure: "expired"},
		"another key":     {header: ours, pin: "wrong", failure: "another server"},
		"another site":    {failure: "status 200"},
		"another cluster": {header: http.Header{checkHeader: {"theirs"}}, failure: "another cluster"},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			maps.Copy(w.Header(), c.header)
		}))
		server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
		server.StartTLS()
		f := &fetcher{roots: x509.NewCertPool(), cluster: "ours", now: time.Now().Add(c.age), within: time.Minute}
		f.dial = func(ctx context.Context, _ string, _ func(netip.Addr)) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
		}
		if !c.untrusted {
			f.roots.AddCert(server.Certificate())
		}
		pin := strings.Replace(c.pin, "right", pinOf(server.Certificate()), 1)
		got := f.fetch(t.Context(), install.Link{URL: "https://example.com", Pin: pin})
		server.Close()
		if (got.err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(got.err), c.failure) || got.leaf == nil {
			t.Errorf("%s: %v, want %q", name, got.err, c.failure)
		}
	}
}

func TestJudgeReach(t *testing.T) {
	nat := netip.MustParseAddr("192.0.2.1")
	works, refused := &fetched{connected: true}, &fetched{err: errors.New("refused")}
	for name, c := range map[string]struct {
		name, address *fetched
		problem       string
		unknown       bool
	}{
		"address":                   {address: works},
		"name, without a port":      {name: works},
		"no port":                   {problem: "no TCP port"},
		"closed":                    {address: refused, problem: "https://address: refused"},
		"only the name fails":       {name: refused, address: works, problem: "pages.proxy"},
		"NAT":                       {address: &fetched{err: refused.err, tried: nat}, unknown: true},
		"NAT to the router's login": {address: &fetched{err: refused.err, tried: nat, connected: true}, problem: "forward"},
	} {
		r := &reach{name: c.name, address: c.address}
		r.judge([]install.Link{{URL: "https://address"}}, func(ip netip.Addr) bool { return ip == nat })
		if r.unknown != c.unknown || !strings.Contains(r.problem, c.problem) || (r.problem == "") != (c.problem == "") {
			t.Errorf("%s: unknown %v, problem %q", name, r.unknown, r.problem)
		}
	}
}

func TestCertificateEndsSoon(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		life, left time.Duration
		notice     string
	}{
		{90 * day, 29 * day, ""},
		{90 * day, 14 * day, "expires"},
		{90 * day, -day, "has expired"},
		{160 * time.Hour, 50 * time.Hour, ""},
		{160 * time.Hour, day, "expires"},
		{3650 * day, 31 * day, ""},
	} {
		now := time.Now()
		leaf := &x509.Certificate{NotBefore: now.Add(c.left - c.life), NotAfter: now.Add(c.left)}
		got := strings.Join(problem.Texts(expiryProblems(map[string]*x509.Certificate{sourceACME: leaf}, now)), "")
		if !strings.Contains(got, c.notice) || (got == "") != (c.notice == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
