package install_test

import (
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
)

// newMachine returns an empty directory for [device.isolated], or skips the test.
func newMachine(t *testing.T, programs ...string) *device {
	t.Helper()
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("builds a machine in namespaces, which needs root")
	}
	for _, program := range append(programs, "unshare", "ip") {
		testenv.Program(t, program)
	}
	if output, err := exec.CommandContext(t.Context(), "unshare", "-nmpf", "--mount-proc", "true").CombinedOutput(); err != nil {
		t.Skipf("cannot create namespaces: %v: %s", err, output)
	}
	return &device{t: t, root: t.TempDir()}
}

// isolated runs a script of testdata with its own network, mounts and processes. All of them end with it.
func (d *device) isolated(script string, args ...string) {
	d.t.Helper()
	args = append([]string{"-nmp", "--kill-child", "--mount-proc", "sh", "testdata/" + script, d.root}, args...)
	if output, err := exec.CommandContext(d.t.Context(), "unshare", args...).CombinedOutput(); err != nil {
		d.t.Errorf("%v\n%s", err, output)
	}
}

// TestGatewayOnOpenWrt installs a gateway, upgrades the firmware, and undoes it all.
func TestGatewayOnOpenWrt(t *testing.T) {
	d, v := newMachine(t, "busybox", "nft", "chroot", "ldd"), invitation()
	v.GatewayTo, v.Hops = []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24")}, []netip.Addr{netip.MustParseAddr("240.0.0.1")}
	d.write("invitation", strings.Replace(v.Shell(), "drain_for=10", "drain_for=0", 1))
	d.isolated("openwrt.sh")
}

// TestNamesWithSystemdResolved: whole and short names work in spite of DNS over TLS and DNSSEC, and no other query reaches the network.
func TestNamesWithSystemdResolved(t *testing.T) {
	d := newMachine(t, "dbus-daemon", "dnsmasq", "resolvectl", "getent")
	resolved := testenv.Program(t, "systemd-resolved", "/lib/systemd/systemd-resolved")
	names := homeNames()
	names.Servers, names.Domains = names.Servers[:1], names.Domains[:1]
	script, err := install.NamesShell(names)
	if err != nil {
		t.Fatal(err)
	}
	d.write("names", script)
	d.isolated("resolved.sh", resolved)
}
