package e2e_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
)

// hub is the address of the test itself, beside hosts.
const hub = "203.0.113.100"

// newHost returns a container at 203.0.113.N. It shares /run and its processes with the test.
func newHost(t *testing.T, name string, n int) *container {
	t.Helper()
	h := addContainer(t, name, fmt.Sprint("203.0.113.", n), false, "/var/lib /dev/shm")
	h.sh("mkdir -p /run/hosts/" + name)
	h.dir = "/run/hosts/" + name
	return h
}

func hasRealClient(t *testing.T) bool {
	t.Helper()
	return testenv.OptionalZeroTier(t) != ""
}

// newDevice returns a machine that reaches the servers, but no other device: the members relay all that it sends. With a real client, it
// begins with the planet of a root that does not exist.
func newDevice(t *testing.T, bin binaries, name string, n int) *container {
	t.Helper()
	h := newHost(t, name, n)
	run(t, "ip link set "+name+" type bridge_slave isolated on")
	if !hasRealClient(t) {
		return h
	}
	const service = `#!/bin/sh
		pid=$(cat /var/lib/zerotier-one/zerotier-one.pid 2>/dev/null) && kill "$pid" && while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
		zerotier-one -U -d </dev/null >/dev/null 2>&1`
	if err := os.WriteFile("/etc/init.d/zerotier-one", []byte(service), 0o755); err != nil {
		t.Fatal(err)
	}
	h.install(testenv.ZeroTier(t).One, usualHome)
	h.sh(bin.rootctl() + " init --data-dir absent --endpoint 203.0.113.250:9993")
	h.start("absent/planet")
	return h
}

// accept runs the line in the output of rootctl network invite. Without a real client, it only fetches the script.
func (h *container) accept(invitation string) {
	h.t.Helper()
	line := regexp.MustCompile(`sh -c .*`).FindString(invitation)
	switch {
	case line == "":
		h.t.Fatalf("the invitation has no line:\n%s", invitation)
	case hasRealClient(h.t):
		h.sh(line)
	default:
		h.says("END_OF_INVITATION", strings.NewReplacer(`sh -c "$(`, `echo "$(`, `eval "$s"`, `echo "$s"`).Replace(line))
	}
}

// virtualAddress returns the IPv4 address of a real client in its only network.
func (h *container) virtualAddress() string {
	h.t.Helper()
	output := h.sh("zerotier-cli listnetworks")
	found := regexp.MustCompile(`(\d+\.\d+\.\d+\.\d+)/\d+`).FindStringSubmatch(output)
	if found == nil {
		h.t.Fatalf("%s has no address:\n%s", h.Name, output)
	}
	return found[1]
}

// reaches waits until a real client gets an answer from another one.
func (h *container) reaches(other *container) {
	h.t.Helper()
	if hasRealClient(h.t) {
		h.await(" 1 received", "ping -c 1 -W 1 "+other.virtualAddress())
	}
}

// selfSigned returns a certificate for a name or an IP address, and its key, in PEM form.
func selfSigned(t *testing.T, name string) (certificate, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	c.Subject.CommonName = name
	if ip := net.ParseIP(name); ip != nil {
		c.IPAddresses = []net.IP{ip}
	} else {
		c.DNSNames = strings.Fields(name)
	}
	der, signErr := x509.CreateCertificate(rand.Reader, c, c, private.Public(), private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(signErr, keyErr); err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, b []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
	}
	return encode("CERTIFICATE", der), encode("PRIVATE KEY", keyDER)
}

// blocksOf returns the code blocks of a language in a page of the repository, from a heading on.
func blocksOf(t *testing.T, page, heading, language string) (all []string) {
	t.Helper()
	b, err := os.ReadFile("../../../../" + page)
	_, section, _ := strings.Cut(string(b), heading+"\n")
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		all = append(all, block[1])
	}
	if len(all) == 0 {
		t.Fatalf("%s has no %s below %q: %v", page, language, heading, err)
	}
	return all
}
