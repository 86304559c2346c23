package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// authority is Pebble, the test server of Let's Encrypt.
type authority struct {
	*procs.Process
	directory, root string
}

// serveLoopbackDNS answers every name with 127.0.0.1, and returns its address.
func serveLoopbackDNS(t *testing.T) string {
	t.Helper()
	at := freePort(t).String()
	answer := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		reply := new(dns.Msg).SetReply(q)
		if q.Question[0].Qtype == dns.TypeA {
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(127, 0, 0, 1)}}
		}
		_ = w.WriteMsg(reply)
	})
	for _, network := range []string{"udp", "tcp"} { // depends on the version of Pebble
		started := make(chan error, 2)
		server := &dns.Server{Addr: at, Net: network, Handler: answer, NotifyStartedFunc: func() { started <- nil }}
		go func() { started <- server.ListenAndServe() }()
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Shutdown() })
	}
	return at
}

// startAuthority starts one that sends its challenges to a port, and whose certificates last for some seconds.
func startAuthority(t *testing.T, challenges uint16, seconds int) *authority {
	t.Helper()
	sample := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	sample.Close()
	key, keyErr := x509.MarshalPKCS8PrivateKey(sample.TLS.Certificates[0].PrivateKey)
	dir, at := t.TempDir(), freePort(t).String()
	a := &authority{directory: "https://" + at + "/dir", root: filepath.Join(dir, "root.pem")}
	config, configErr := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": at, "certificate": a.root, "privateKey": a.root, "tlsPort": challenges, "certificateValidityPeriod": seconds,
		"profiles": map[string]any{
			"default": map[string]any{"validityPeriod": seconds}, "shortlived": map[string]any{"validityPeriod": seconds},
		},
	}})
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sample.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(keyErr, configErr, os.WriteFile(a.root, both, 0o600), os.WriteFile(dir+"/config", config, 0o600)); err != nil {
		t.Fatal(err)
	}
	a.Process = procs.StartTest(t, procs.Command{Path: "/usr/bin/env", Args: []string{
		"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "pebble", "-config", dir + "/config", "-dnsserver", serveLoopbackDNS(t),
	}})
	eventually(t, "Pebble listens", func() bool {
		c, err := net.Dial("tcp", at)
		return err == nil && c.Close() == nil
	})
	return a
}

// servedCertificate returns the serial number of the certificate by ACME that all members serve, or "".
func (s *site) servedCertificate() (serial string) {
	for _, m := range s.Members {
		c, err := tls.Dial("tcp", m.TCP, &tls.Config{ServerName: siteName, InsecureSkipVerify: true}) //nolint:gosec // the root of Pebble is random
		if err != nil {
			return ""
		}
		leaf := c.ConnectionState().PeerCertificates[0]
		if _ = c.Close(); leaf.VerifyHostname(siteName) != nil || serial != "" && serial != leaf.SerialNumber.String() {
			return ""
		}
		serial = leaf.SerialNumber.String()
	}
	return serial
}

func TestCertificateByACME(t *testing.T) {
	testenv.Program(t, "pebble")
	t.Parallel()
	s := newSite(t, 3)
	follower := s.Members[(s.leader(0, "")+1)%3]
	a := startAuthority(t, netip.MustParseAddrPort(follower.TCP).Port(), 24)
	s.refuses("needs a domain name", "pages", "set", "intranet", "--acme-directory", a.directory)
	s.says("by ACME, until", "pages", "set", siteName, "--acme-directory", a.directory, "--acme-root", a.root)
	var first, second string
	eventually(t, "all members serve the certificate", func() bool { first = s.servedCertificate(); return first != "" })
	if line, _ := s.invite(); !regexp.MustCompile(`--pinnedpubkey \S+ https://` + siteName + "/i/").MatchString(line.Shell) {
		t.Errorf("the line does not use the name, or does not pin the private certificate: %s", line.Shell)
	}
	eventually(t, "all members serve a new one", func() bool { second = s.servedCertificate(); return second != "" && second != first })
	a.Kill()
	if n := strings.Count(a.Output(), "Added order"); n != 2 {
		t.Errorf("%d orders for two certificates:\n%s", n, a.Output())
	}
	eventually(t, "status names the failure", func() bool {
		output, _ := s.command("status").CombinedOutput()
		return strings.Contains(string(output), "no new certificate for "+siteName)
	})
	if now := s.servedCertificate(); now != second {
		t.Errorf("without the authority, members serve certificate %q, and not %s", now, second)
	}
	eventually(t, "the metric shows the end", func() bool { return gauge(t, follower, "rootd_certificates_expiring") == 1 })
	s.says("the certificate of the portal", "status")
	eventually(t, "lines use an address", func() bool { line, _ := s.invite(); return !strings.Contains(line.Shell, siteName) })
}

// The leader has no TCP port, so another member answers the challenge.
func TestCertificateForAnAddress(t *testing.T) {
	testenv.Program(t, "pebble")
	curl := testenv.Program(t, "curl")
	t.Parallel()
	s := newSite(t, 1)
	s.Prepare = append(s.Prepare, func(m *procs.Member) { m.TCP = "off" })
	s.Grow()
	eventually(t, "m2 leads", func() bool { return s.command("leader", "transfer", "m2").Run() == nil })
	at := s.Members[0].TCP
	before, _ := s.invite()
	a := startAuthority(t, netip.MustParseAddrPort(at).Port(), 3600)
	s.refuses("private address", "pages", "set", "10.0.0.1")
	s.says("by ACME, until", "pages", "set", at, "--acme-directory", a.directory, "--acme-root", a.root)

	c, err := tls.Dial("tcp", at, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the root of Pebble is random
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	leaf := c.ConnectionState().PeerCertificates[0]
	if err := leaf.VerifyHostname("127.0.0.1"); err != nil || !strings.Contains(leaf.Issuer.CommonName, "Pebble") {
		t.Errorf("a browser gets a certificate of %q: %v", leaf.Issuer, err)
	}
	if got := gauge(t, s.Members[0], `rootd_certificate_expiry_timestamp_seconds{source="acme"}`); int64(got) != leaf.NotAfter.Unix() {
		t.Errorf("the metric is %v, and the certificate ends at %v", got, leaf.NotAfter)
	}
	after, _ := s.invite()
	if notes := strings.Join(after.Notes, "\n"); strings.Contains(notes, "a browser shows") {
		t.Errorf("notes: %s", notes)
	}
	for _, line := range []string{before.Shell, after.Shell} {
		download := regexp.MustCompile(`--pinnedpubkey (sha256//[^ "]+).*?(https://[^ ")]+/sh)`).FindStringSubmatch(line)
		if download == nil {
			t.Fatalf("no pin in %s", line)
		}
		args := []string{"--noproxy", "*", "-fsSk", "--pinnedpubkey", download[1], download[2]}
		if output, err := exec.CommandContext(deadline(t), curl, args...).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", line, err, output)
		}
	}
}

func TestAuthorityAsksForAPause(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	var attempts atomic.Int64
	limited := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "AAAA")
		w.Header().Set("Content-Type", "application/json")
		if r.Method != http.MethodPost {
			fmt.Fprintf(w, `{"newNonce": "%s/nonce", "newAccount": "%[1]s/account", "newOrder": "%[1]s/order"}`, "https://"+r.Host)
			return
		}
		attempts.Add(1)
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "86400")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}`)
	}))
	defer limited.Close()
	root := filepath.Join(t.TempDir(), "root.pem")
	if err := os.WriteFile(root, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: limited.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	s.refuses("too many", "pages", "set", siteName, "--acme-directory", limited.URL, "--acme-root", root)
	first := attempts.Load()
	eventually(t, "m2 leads", func() bool { return s.command("leader", "transfer", "m2").Run() == nil })
	led := time.Now()
	eventually(t, "the new leader has had three turns", func() bool { return time.Since(led) > 3*time.Second })
	var pages admin.PagesStatus
	output, _ := s.command("pages", "status", "-o", "json").Output() // it fails, because there is no certificate
	if err := json.Unmarshal(output, &pages); err != nil {
		t.Fatal(err)
	}
	next, _ := time.Parse("2006-01-02 15:04Z", regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\dZ`).FindString(pages.Problem))
	if time.Until(next) < 23*time.Hour || attempts.Load() != first {
		t.Errorf("%d requests, and %d with the first leader: %s", attempts.Load(), first, pages.Problem)
	}
	status, _ := s.command("status", "-o", "json").Output() // it fails, too
	if !strings.Contains(string(status), `"portal-order-failing"`) {
		t.Errorf("the status lacks the problem: %s", status)
	}
}
