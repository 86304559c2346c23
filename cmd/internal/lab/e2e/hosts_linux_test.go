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
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
)

// This file has light machines without a service manager: each has its own network, mounts and host name, on one bridge.

// hub is the address of the test itself on that bridge.
const hub = "203.0.113.100"

// isolated runs the current test again with its own network, mounts and processes, and returns false. In that second run, it returns the
// directory that prepare has filled, and true.
func isolated(t *testing.T, programs []string, prepare func() string) (dir string, inside bool) {
	t.Helper()
	if dir := os.Getenv(insideEnv); dir != "" {
		for _, private := range []string{"/run", "/var/lib", "/var/cache", "/dev/shm", "/sys/fs/cgroup", "/etc/init.d"} {
			run(t, "mount -t tmpfs -o mode=755 tmpfs "+private)
		}
		run(t, "ip link set lo up")
		run(t, "ip "+addBridge("hub"))
		run(t, "ip addr add "+hub+"/24 dev hub")
		run(t, "ip link set hub up")
		return dir, true
	}
	if testing.Short() || os.Geteuid() != 0 {
		t.Skip("builds and starts processes, and needs root")
	}
	for _, program := range append(programs, "ip", "unshare", "nsenter", "curl", "ping") {
		testenv.Program(t, program)
	}
	namespaces := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if err := exec.Command("unshare", append(namespaces, "true")...).Run(); err != nil && os.Getenv(requireEnv) == "" {
		t.Skipf("no namespaces here: %v", err)
	}
	// The shell is the first process, and collects those that have lost their parent.
	again := append(namespaces, "sh", "-c", `"$@"; exit $?`, "sh", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd := exec.CommandContext(t.Context(), "unshare", again...)
	cmd.Env = append(os.Environ(), insideEnv+"="+prepare())
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // see runAgain
	defer runtime.UnlockOSThread()
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("in the namespaces: %v\n%s", err, output)
	}
	for _, figure := range regexp.MustCompile(`figure: (.*)`).FindAllSubmatch(output, -1) {
		t.Logf("%s", figure[1])
	}
	return "", false
}

// host is a machine at 203.0.113.N.
type host struct {
	t             *testing.T
	name, address string
	dir           string // the working directory of its commands
	env           []string
	enter         []string // arguments of nsenter
}

func newHost(t *testing.T, name string, n int) *host {
	t.Helper()
	h := &host{t: t, name: name, address: fmt.Sprint("203.0.113.", n), dir: filepath.Join("/run/hosts", name)}
	const setup = `mount -t tmpfs -o mode=755 tmpfs /var/lib; mount -t tmpfs -o mode=755 tmpfs /dev/shm; mkdir -p "$1"
		hostname "$0"; echo ready; exec sleep infinity`
	args := []string{"--net", "--mount", "--uts", "sh", "-ec", setup, name, h.dir}
	holder := procs.StartTest(t, procs.Command{Path: "unshare", Args: args})
	if err := holder.WaitOutput(deadline(t), "ready"); err != nil {
		t.Fatal(err)
	}
	pid := strconv.Itoa(holder.PID())
	h.enter = []string{"--target", pid, "--net", "--mount", "--uts"}
	run(t, "ip link add "+name+" type veth peer name eth0 netns "+pid)
	run(t, "ip link set "+name+" master hub up")
	h.sh("ip link set lo up; ip addr add " + h.address + "/24 dev eth0; ip link set eth0 up")
	return h
}

func (h *host) command(script string) procs.Command {
	args := append([]string{}, h.enter...)
	return procs.Command{Path: "nsenter", Args: append(args, "sh", "-ec", "cd "+h.dir+"; "+script), Env: h.env}
}

func (h *host) try(script string) (string, error) {
	c := h.command(script)
	cmd := exec.CommandContext(deadline(h.t), c.Path, c.Args...)
	cmd.Env = append(os.Environ(), c.Env...)
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func (h *host) sh(script string) string {
	h.t.Helper()
	output, err := h.try(script)
	if err != nil {
		h.t.Fatalf("%s: %s: %v\n%s", h.name, script, err, output)
	}
	return output
}

// says runs a script, which may fail, and checks its output.
func (h *host) says(pattern, script string) {
	h.t.Helper()
	if output, _ := h.try(script); !regexp.MustCompile(pattern).MatchString(output) {
		h.t.Fatalf("%s: %s does not print %q:\n%s", h.name, script, pattern, output)
	}
}

// await repeats a script until it succeeds and its output matches.
func (h *host) await(pattern, script string) {
	h.t.Helper()
	testenv.Waiter{Limit: waitLimit, Pause: 500 * time.Millisecond}.NoError(h.t, func() error {
		output, err := h.try(script)
		if err != nil || !regexp.MustCompile(pattern).MatchString(output) {
			return errors.Join(err, fmt.Errorf("%s: %s does not print %q:\n%s", h.name, script, pattern, output))
		}
		return nil
	})
}

func (h *host) start(program string) *procs.Process {
	return procs.StartTest(h.t, h.command("exec "+program))
}

func (h *host) write(name, text string) {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		h.t.Fatal(err)
	}
}

func hasRealClient(t *testing.T) bool {
	t.Helper()
	return testenv.OptionalZeroTier(t) != ""
}

// newDevice returns a machine that reaches the servers, but no other device: the members relay all that it sends. With a real client, it
// begins with the planet of a root that does not exist.
func newDevice(t *testing.T, bin binaries, name string, n int) *host {
	t.Helper()
	h := newHost(t, name, n)
	run(t, "ip link set "+name+" type bridge_slave isolated on")
	if !hasRealClient(t) {
		return h
	}
	const service = `#!/bin/sh
		pid=$(cat /var/lib/zerotier-one/zerotier-one.pid 2>/dev/null) && kill "$pid" && while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
		setsid "$ROOTD_ZEROTIER_ONE" </dev/null >/dev/null 2>&1 &`
	if err := os.WriteFile("/etc/init.d/zerotier-one", []byte(service), 0o755); err != nil {
		t.Fatal(err)
	}
	h.env = []string{"PATH=" + h.dir + ":" + os.Getenv("PATH"), "ROOTD_ZEROTIER_ONE=" + testenv.ZeroTier(t).One}
	h.sh(bin.rootctl() + ` init --data-dir absent --endpoint 203.0.113.250:9993; mkdir /var/lib/zerotier-one
		cp absent/planet /var/lib/zerotier-one; ln -s "$ROOTD_ZEROTIER_ONE" zerotier-cli; /etc/init.d/zerotier-one restart`)
	h.await("200 info", "zerotier-cli info")
	return h
}

// accept runs the line in the output of rootctl network invite. Without a real client, it only fetches the script.
func (h *host) accept(invitation string) {
	h.t.Helper()
	line := regexp.MustCompile(`sh -c "\$\((curl .*) \|\| echo exit 1\)"`).FindStringSubmatch(invitation)
	switch {
	case line == nil:
		h.t.Fatalf("the invitation has no line:\n%s", invitation)
	case hasRealClient(h.t):
		h.sh(line[0])
	default:
		h.says("END_OF_INVITATION", line[1])
	}
}

// virtualAddress returns the IPv4 address of a real client in its only network.
func (h *host) virtualAddress() string {
	h.t.Helper()
	output := h.sh("zerotier-cli listnetworks")
	found := regexp.MustCompile(`(\d+\.\d+\.\d+\.\d+)/\d+`).FindStringSubmatch(output)
	if found == nil {
		h.t.Fatalf("%s has no address:\n%s", h.name, output)
	}
	return found[1]
}

// reaches waits until a real client gets an answer from another one.
func (h *host) reaches(other *host) {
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
