package e2e_test

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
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
	if dir := os.Getenv(insideEnv); dir != "" {
		binaries{dir}.answersFromTheAddressAsked(t)
		return
	}
	inNamespace(t, []string{"ip"}, "../../../rootd")
}

// inNamespace builds packages and runs the current test again in a new network namespace. It skips the test if that is not possible. It
// logs the child's output lines that contain "figure: ".
func inNamespace(t *testing.T, tools []string, packages ...string) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	for _, tool := range tools {
		testenv.Program(t, tool)
	}
	out, err := runAgain(t, syscall.CLONE_NEWNET, procs.Build(t, packages...))
	if _, ran := errors.AsType[*exec.ExitError](err); err != nil && !ran && os.Getenv(requireEnv) == "" {
		t.Skipf("no network namespaces here: %v", err)
	}
	if err != nil {
		t.Errorf("in the namespace: %v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		if _, figure, ok := strings.Cut(line, "figure: "); ok {
			t.Log(strings.TrimSpace(figure))
		}
	}
}

// runAgain runs the current test in a child process with new namespaces, and returns its output. The binaries are in dir.
func runAgain(t *testing.T, namespaces uintptr, dir string, flags ...string) ([]byte, error) {
	t.Helper()
	inside := exec.CommandContext(t.Context(), os.Args[0], append([]string{"-test.run=^" + t.Name() + "$", "-test.v"}, flags...)...)
	inside.Env = append(os.Environ(), insideEnv+"="+dir)
	inside.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 { // become root in a new user namespace
		inside.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		inside.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		inside.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	// Pdeathsig fires when the thread that started the child ends. Another test could take this thread over and end it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	return inside.CombinedOutput()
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
	run(t, "ip link set lo up")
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
		t.Skip("needs an idle machine: make test-timed")
	}
}

// addBridge returns the arguments of ip that add a bridge with a fixed MAC. Otherwise a bridge has the lowest MAC of its ports, so adding
// or removing one machine can make the ARP entries of all others wrong.
func addBridge(name string) string {
	return "link add " + name + " address 02:00:00:00:00:01 type bridge"
}
