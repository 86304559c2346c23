package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/internal/testenv"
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
		"profiles": map[string]any{"default": map[string]any{"validityPeriod": seconds}},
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
	s.refuses("needs a domain name", "pages", "set", "203.0.113.1", "--acme-directory", a.directory)
	s.says("by ACME, until", "pages", "set", siteName, "--acme-directory", a.directory, "--acme-root", a.root)
	var first, second string
	eventually(t, "all members serve the certificate", func() bool { first = s.servedCertificate(); return first != "" })
	if line, _ := s.invite(); !strings.Contains(line.Shell, "curl -fsS https://"+siteName+"/i/") {
		t.Errorf("the line does not use the name: %s", line.Shell)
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
}
