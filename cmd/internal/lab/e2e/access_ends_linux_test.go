//go:build !quick

package e2e_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// TestAccessEndsWithTheCommand: when a command that takes access away has returned, no forbidden ping passes between real clients.
func TestAccessEndsWithTheCommand(t *testing.T) {
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	programs := testenv.ZeroTier(t)
	for _, authorized := range []int{3, 40_000} {
		t.Run(fmt.Sprint(authorized, " devices"), func(t *testing.T) {
			l := newWhyLab(t, bin, bin, programs.One, programs.Other, programs.One)
			var created admin.Network
			l.must(json.Unmarshal([]byte(l.ctl("network", "create", "home", "--subnet", "10.99.0.0/16", "-o", "json")), &created))
			l.network = created.ID.String()
			for i, name := range []string{"server", "laptop", "guest"} {
				l.admit(i)
				l.ctl("network", "device", "name", "home", l.clients[i].address, name)
			}
			l.authorizeAbsent(authorized - len(l.clients))
			laptop, guest := l.clients[1], l.clients[2]

			const forStaff = "tag role is staff or visitor\nstaff reach server\n"
			makeStaff := func() { l.setDevice(guest, "--tag", "role=staff") }
			l.endsAccess("a first policy", guest, "policy", "set", "home", saved(t, forStaff+"laptop reaches server\n"))
			l.endsAccess("a changed policy", laptop, "policy", "set", "home", saved(t, forStaff))
			makeStaff()
			l.endsAccess("a removed tag", guest, "device", "set", "home", "guest", "--remove-tag", "role")
			makeStaff()
			l.endsAccess("a block", guest, "device", "block", "home", "guest")
		})
	}
}

// authorizeAbsent authorizes devices that never come online. Their addresses are spread, so that the real clients are among them.
func (l *whyLab) authorizeAbsent(n int) {
	l.Helper()
	if n == 0 {
		return
	}
	var table strings.Builder
	table.WriteString("address,authorized\n")
	for i := range uint64(n) {
		fmt.Fprintf(&table, "%010x,yes\n", 1+i*(0xfe<<32/uint64(n)))
	}
	l.ctl("network", "device", "import", "home", saved(l.T, table.String()), "--yes")
}

// endsAccess runs a network command at the next member, and checks that a client reaches the first one before it, and not after it.
func (l *whyLab) endsAccess(what string, from *whyClient, command ...string) {
	l.Helper()
	server := l.clients[0]
	l.await("a ping passes before "+what, func() bool { return l.works(connection{from, server.name, server.ip, "icmp"}) })
	l.asked++
	began := time.Now()
	_, err := l.ctlAt(l.asked%len(l.members), append(append([]string{"network"}, command...), "--yes")...)
	l.must(err)
	l.Logf("%s took %.2f s", what, time.Since(began).Seconds())
	if output, err := from.Run(l.Context(), "", "ping", "-n", "-c", "20", "-i", "0.05", "-W", "0.5", server.ip); err == nil {
		l.Errorf("after %s, pings pass:\n%s", what, output)
	}
}
