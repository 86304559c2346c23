package e2e_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/scripts/testenv"
)

const (
	// insideEnv is set in the child process that runs in a namespace. It names the directory of the binaries.
	insideEnv = "ROOTD_TEST_INSIDE_NAMESPACE"
	// requireEnv makes a test fail instead of skip if network namespaces are not available.
	requireEnv = "ROOTD_TEST_NAMESPACES"
)

// TestAnswersFromTheAddressAsked: a host with several addresses and ports answers from the one that the client sent to, because clients
// ignore other answers. The test needs its own addresses, so it runs in a network namespace.
func TestAnswersFromTheAddressAsked(t *testing.T) {
	t.Parallel()
	if b, inside := isolated(t, nil, nil); inside {
		b.answersFromTheAddressAsked(t)
	}
}

// isolated runs the current test again with its own network, mounts and processes, and returns false. It logs the lines of that run which
// contain "figure: ". In the second run, it returns true and the directory that build has filled. A nil build stands for rootd and rootctl.
//
// The test is skipped if it lacks namespaces, or one of the programs.
func isolated(t *testing.T, programs []string, build func() string) (b binaries, inside bool) {
	t.Helper()
	if dir := os.Getenv(insideEnv); dir != "" {
		if err := internet.Enter(); err != nil {
			t.Fatal(err)
		}
		run(t, "ip link set lo up")
		return binaries{dir}, true
	}
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	for _, program := range append(programs, "ip", "unshare", "nsenter") {
		testenv.Program(t, program)
	}
	trial := exec.CommandContext(t.Context(), "sh", "-ec", "mount --make-rprivate /; mount -t proc proc /proc")
	if err := internet.RunIsolated(trial); err != nil && os.Getenv(requireEnv) == "" {
		t.Skipf("no namespaces here: %v", err)
	}
	if build == nil {
		build = func() string { return procs.Build(t, "../../../rootd", "../../../rootctl") }
	}
	// The shell is the first process, and collects those that have lost their parent.
	again := exec.CommandContext(t.Context(), "sh", "-c", `"$@"; exit $?`, "sh", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	var output bytes.Buffer
	again.Env, again.Stdout, again.Stderr = append(os.Environ(), insideEnv+"="+build()), &output, &output
	if err := internet.RunIsolated(again); err != nil {
		t.Errorf("in the namespaces: %v\n%s", err, &output)
	}
	for _, figure := range regexp.MustCompile(`figure: (.*)`).FindAllSubmatch(output.Bytes(), -1) {
		t.Logf("%s", figure[1])
	}
	if strings.Contains(output.String(), "--- SKIP: "+t.Name()+" ") {
		t.Skipf("in the namespaces:\n%s", &output)
	}
	return binaries{}, false
}

// isolatedAsRoot is [isolated] for tests with containers or real clients. It hides the directories in which services keep their files.
func isolatedAsRoot(t *testing.T, programs []string, build func() string) (b binaries, inside bool) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	if b, inside = isolated(t, append(programs, "curl", "ping"), build); inside {
		for _, private := range []string{"/run", "/var/lib", "/var/cache", "/dev/shm", "/sys/fs/cgroup", "/etc/init.d"} {
			if _, err := os.Stat(private); err == nil {
				run(t, "mount -t tmpfs -o mode=755 tmpfs "+private)
			}
		}
		const crontab = "/usr/bin/crontab" // with it, install commands would leave their jobs on the real machine
		if _, err := os.Stat(crontab); err == nil {
			run(t, "mount --bind /dev/null "+crontab)
		}
	}
	return b, inside
}

// run runs a command that must succeed.
func run(t *testing.T, command string) {
	t.Helper()
	args := strings.Fields(command)
	if output, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
}

func (b binaries) answersFromTheAddressAsked(t *testing.T) {
	addrs := []string{"10.91.1.1", "10.91.2.1", "fd91:1::1", "fd91:2::1"}
	for _, a := range addrs {
		run(t, "ip addr add "+a+" dev lo")
	}
	m := procs.MemberTest(t, b.rootd(), "-listen", "0.0.0.0:9993,[::]:9993,0.0.0.0:443,[::]:443", "-endpoints", "10.91.1.1:9993")
	startAndWait(t, m)
	planet := readPlanet(t, m)
	for _, a := range addrs {
		for _, port := range []uint16{9993, 443} {
			asked := netip.AddrPortFrom(netip.MustParseAddr(a), port)
			t.Run(asked.String(), func(t *testing.T) {
				d := devices(t, 1, planet, asked)[0] // its socket is connected, so it receives only from that address
				d.hello(t)
				d.whois(t, d.id.Address)
			})
		}
	}
}

// needsIdleMachine skips a test that judges or measures by time, unless it has the processors to itself.
func needsIdleMachine(t *testing.T) {
	t.Helper()
	if os.Getenv("ROOTD_IDLE_MACHINE") == "" {
		t.Skip("needs an idle machine: make long NAME=timed")
	}
}

// addBridge returns the arguments of ip that add a bridge with a fixed MAC. Otherwise a bridge has the lowest MAC of its ports, so adding
// or removing one machine can make the ARP entries of all others wrong.
func addBridge(name string) string {
	return "link add " + name + " address 02:00:00:00:00:01 type bridge"
}

// addHub adds the bridge that machines are plugged into, and gives the test its addresses on it.
func addHub(t *testing.T, addresses ...string) {
	t.Helper()
	run(t, "ip "+addBridge("br0"))
	for _, address := range addresses {
		run(t, "ip addr add "+address+"/24 dev br0")
	}
	run(t, "ip link set br0 up")
}

// plug connects a machine to the hub. The hub's end of the cable has the name of the machine.
func plug(t *testing.T, m *internet.Machine, address string) {
	t.Helper()
	run(t, "ip link add "+m.Name+" master br0 up type veth peer name eth0 netns "+m.Path())
	ipOn(t, m, "addr add "+address+"/24 dev eth0", "link set eth0 up")
}

// newMachine returns a machine that has only a network of its own.
func newMachine(t *testing.T, name string) *internet.Machine {
	t.Helper()
	m, err := internet.NewMachine(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

// ipOn runs commands of ip(8) that must succeed.
func ipOn(t *testing.T, m *internet.Machine, commands ...string) {
	t.Helper()
	if err := m.IP(t.Context(), commands...); err != nil {
		t.Fatal(err)
	}
}

// programOn returns a script that runs a program on a machine. It has the same name.
func programOn(t *testing.T, m *internet.Machine, program string) string {
	t.Helper()
	c, script := m.Command(program), filepath.Join(t.TempDir(), filepath.Base(program))
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s %s \"$@\"\n", c.Path, strings.Join(c.Args, " ")), 0o700); err != nil {
		t.Fatal(err)
	}
	return script
}
