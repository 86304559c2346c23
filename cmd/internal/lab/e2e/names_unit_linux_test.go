package e2e_test

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
)

// fakeResolver installs a ZeroTier and a systemd-resolved that only sleep. resolvectl fails while /run/no-interface exists.
const fakeResolver = `
for unit in zerotier-one systemd-resolved; do
	rm -f /etc/systemd/system/$unit.service
	printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/$unit.service
done
printf '#!/bin/sh\necho ztabcdefgh\n' >/usr/local/sbin/zerotier-cli
printf '#!/bin/sh\n' >/usr/local/sbin/getent
printf '#!/bin/sh\n[ ! -e /run/no-interface ] && echo "$*" >>/run/resolvectl\n' >/usr/local/sbin/resolvectl
chmod +x /usr/local/sbin/zerotier-cli /usr/local/sbin/getent /usr/local/sbin/resolvectl
systemctl daemon-reload
systemctl start zerotier-one systemd-resolved
`

// TestNamesUnit: under a real systemd, the unit of rootctl network service install configures the resolver after each start of it or
// of ZeroTier, also if the interface comes later.
func TestNamesUnit(t *testing.T) {
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("boots a machine, which needs root")
	}
	testenv.Program(t, "/lib/systemd/systemd")
	t.Parallel()
	script, err := install.NamesShell(&install.Names{
		Network: 1, Servers: []netip.Addr{netip.MustParseAddr("10.1.0.1")}, Domains: []string{"home.zt"}, Known: "dns.home.zt",
	})
	if err != nil {
		t.Fatal(err)
	}
	s := boot(t, t.TempDir())
	s.run(t, "sh", "-ec", fakeResolver)
	const unit = "zerotier-names-0000000000000001"
	for _, command := range []string{
		script,
		"systemctl restart systemd-resolved",
		"systemctl restart zerotier-one",
		`systemctl stop zerotier-one systemd-resolved; touch /run/no-interface; systemctl start zerotier-one systemd-resolved
		until [ $(systemctl show --value --property SubState ` + unit + `) = auto-restart ]; do sleep 0.05; done; rm /run/no-interface`,
	} {
		s.run(t, "sh", "-c", "rm -f /run/resolvectl\n"+command)
		eventually(t, "the unit has configured the resolver", func() bool {
			calls, _ := os.ReadFile(s.path("/run/resolvectl"))
			state, _ := s.command("systemctl", "is-active", unit).Output()
			configured := strings.Contains(string(calls), "domain ztabcdefgh home.zt\n") &&
				strings.Contains(string(calls), "dns ztabcdefgh 10.1.0.1\n")
			return configured && string(state) == "inactive\n"
		})
	}
}
