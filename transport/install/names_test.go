package install_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/install"
)

// namesStub fails if a file is named after the program and its first argument.
const namesStub = `#!/bin/sh
[ ! -e "ROOT/fails/${0##*/} $1" ] || exit 1
case "${0##*/}" in
zerotier-cli) if [ -e ROOT/left ]; then echo 'unknown network ID'; else echo ztabcdefgh; fi ;;
systemd-escape) echo sys-subsystem-net-devices-ztabcdefgh.device ;;
*) echo "${0##*/} $*" >>ROOT/calls ;;
esac
if [ "$1" = query ] && [ -e ROOT/silent ]; then echo "$2: resolve call failed: Query timed out" >&2; exit 1; fi
if [ "$1" = query ] && [ -e ROOT/no-bus ]; then echo 'sd_bus_open_system: No such file or directory' >&2; exit 1; fi
`

func homeNames() *install.Names {
	return &install.Names{
		Network: 0x8056c2e21c000001, Servers: []netip.Addr{netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("fd00::1")},
		Domains: []string{"home.zt", "1.10.in-addr.arpa"}, Known: "dns.home.zt",
	}
}

const namesUnit = "etc/systemd/system/zerotier-names-8056c2e21c000001.service"

// installNames runs the script on a device that has one further file.
func installNames(t *testing.T, file string) (d *device, out string, err error) {
	d = newDevice(t, "var/lib/zerotier-one", map[string]string{"etc/systemd/system/other": "", file: ""})
	for _, name := range []string{"zerotier-cli", "systemctl", "systemd-escape", "resolvectl", "getent"} {
		d.write("bin/"+name, strings.ReplaceAll(namesStub, "ROOT", d.root))
	}
	script, err := install.NamesShell(homeNames())
	if err != nil {
		t.Fatal(err)
	}
	out, err = d.run("sh", strings.ReplaceAll(script, "\n", "\r\n"))
	return d, out, err
}

// TestNames: the script enables a unit that configures the interface whenever it is new, and prints a line that undoes that.
func TestNames(t *testing.T) {
	d, out, err := installNames(t, "nothing")
	unit := d.read(namesUnit)
	const wantedBy = "WantedBy=zerotier-one.service systemd-resolved.service sys-subsystem-net-devices-ztabcdefgh.device"
	if err != nil || !strings.Contains(unit, wantedBy) {
		t.Fatalf("%v\n%s\n%s", err, out, unit)
	}
	_, command, _ := strings.Cut(unit, "ExecStart=")
	command, _, _ = strings.Cut(command, "\n")
	_, undo, _ := strings.Cut(out, "\n  ")
	undo, _, _ = strings.Cut(undo, "\n")
	if out, err := d.sh("sh", command+" && "+undo); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{
		"systemctl reenable --quiet zerotier-names-", "resolvectl domain ztabcdefgh home.zt ~1.10.in-addr.arpa\n",
		"resolvectl dns ztabcdefgh 10.1.0.1 fd00::1\n", "systemctl disable --now zerotier-names-", "resolvectl revert ztabcdefgh",
	} {
		if calls := d.read("calls"); !strings.Contains(calls, want) {
			t.Errorf("the calls lack %q:\n%s", want, calls)
		}
	}
	if _, err := os.Stat(filepath.Join(d.root, namesUnit)); err == nil {
		t.Error("the unit stays after the undo")
	}
}

// TestNamesFail: the script names the cause if names will not work.
func TestNamesFail(t *testing.T) {
	for file, want := range map[string]string{
		"fails/systemctl is-active": "systemd-resolved does not run",
		"left":                      "zerotier-cli join 8056c2e21c000001",
		"silent":                    "does not answer",
		"no-bus":                    "sd_bus_open_system: No such file or directory\nsystemd-resolved could not look up dns.home.zt",
		"fails/getent hosts":        "programs do not use it",
	} {
		if _, out, err := installNames(t, file); err == nil || !strings.Contains(out, want) {
			t.Errorf("with %s: %v\n%s\nwant %q", file, err, out, want)
		}
	}
	odd := homeNames()
	odd.Domains = []string{"home'; reboot; 'zt"}
	if _, err := install.NamesShell(odd); err == nil {
		t.Errorf("NamesShell accepts the domain %q", odd.Domains[0])
	}
}
