package daemon

import (
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/problem"
)

func TestEndpointOfAContainerBridge(t *testing.T) {
	testenv.Program(t, "ip")
	runtime.LockOSThread() // never unlocked: the thread ends with the test, and its network namespace with it
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("needs a network namespace of its own: %v", err)
	}
	ip := exec.CommandContext(t.Context(), "ip", "-batch", "-")
	ip.Stdin = strings.NewReader("link add eth0 type veth peer name docker0\nlink set eth0 up\nlink set docker0 up\n" +
		"address add 192.0.2.1/24 dev eth0\naddress add 172.17.0.1/16 dev docker0\n")
	if output, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("ip: %v: %s", err, output)
	}
	for endpoint, isUnsuitable := range map[string]bool{"192.0.2.1:9993": false, "172.17.0.1:9993": true} {
		c := DefaultConfig()
		c.Endpoints = []netip.AddrPort{netip.MustParseAddrPort(endpoint)}
		if got := c.machineProblems(); hasKind(got, problem.EndpointUnsuitable) != isUnsuitable {
			t.Errorf("endpoint %s: the problems are %q", endpoint, problem.Texts(got))
		}
	}
}
