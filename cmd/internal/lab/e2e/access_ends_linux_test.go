//go:build !quick

package e2e_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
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

// TestAccessEndsForAManipulatedClient blocks 1,000 running devices at once. One is a real client that keeps its certificate, because it
// hears no server.
func TestAccessEndsForAManipulatedClient(t *testing.T) {
	build := func() string { return procs.Build(t, "../../../rootd", "../../../rootctl", "../../../rootswarm") }
	bin, inside := isolatedAsRoot(t, []string{"nft", "conntrack"}, build)
	if !inside {
		return
	}
	programs := testenv.ZeroTier(t)
	l := newWhyLab(t, bin, bin, programs.One, programs.Other, programs.One)
	var created admin.Network
	l.must(json.Unmarshal([]byte(l.ctl("network", "create", "home", "--subnet", "10.99.0.0/16", "-o", "json")), &created))
	l.network = created.ID.String()
	for i := range l.clients {
		l.admit(i)
	}
	stay, deaf := l.clients[:2], l.clients[2]
	blocked := append(l.startGuests(999), deaf.address)
	pings := func(from, to *whyClient) bool { return l.works(connection{from, to.name, to.ip, "icmp"}) }
	allPass := func() bool { return pings(deaf, stay[0]) && pings(deaf, stay[1]) && pings(stay[0], stay[1]) }
	for _, c := range stay {
		l.await("a direct path to "+c.address, func() bool {
			return allPass() && regexp.MustCompile(c.address+` .* DIRECT`).MatchString(l.cli(deaf, "peers"))
		})
	}
	var servers []string
	for _, m := range l.members {
		servers = append(servers, m.IPv4().String())
	}
	l.filter(deaf.Machine, "input", "ip saddr { "+strings.Join(servers, ", ")+" } drop")
	l.await("pings pass without a server", allPass)

	began := time.Now()
	output, err := l.ctlAt(1, slices.Concat([]string{"network", "device", "block", "home", "--yes"}, blocked)...)
	l.must(err)
	l.Logf("the block took %.2f s, and ended with: %s", time.Since(began).Seconds(), output[max(0, len(output)-200):])
	for _, c := range stay {
		if output, err := deaf.Run(l.Context(), "", "ping", "-n", "-c", "20", "-i", "0.05", "-W", "0.5", c.ip); err == nil {
			l.Errorf("after the block, pings to %s pass:\n%s", c.Program, output)
		}
	}
	if !pings(stay[0], stay[1]) {
		l.Error("after the block, the devices that stay do not reach each other")
	}
}

// startGuests authorizes simulated devices, and returns their addresses when all are online.
func (l *whyLab) startGuests(n int) (addresses []string) {
	l.Helper()
	first, swarm := l.members[0], []string{"-synthetic", "-clients", fmt.Sprint(n)}
	identities, err := first.Run(l.Context(), "", l.bin.rootswarm(), append(swarm, "-list")...)
	l.must(err)
	for line := range strings.Lines(string(identities)) {
		address, _, _ := strings.Cut(line, ":")
		addresses = append(addresses, address)
	}
	l.ctl("device", "import", saved(l.T, string(identities)), "--unchecked", "--yes")
	l.ctl("network", "device", "import", "home", saved(l.T, "address\n"+strings.Join(addresses, "\n")), "--yes")
	const sources = "198.18.0.0/15"
	l.sh(first.Machine, "ip route add local "+sources+" dev lo")
	// The other members have no route to these sources.
	swarm = append(swarm, "-source", sources, "-endpoints", first.IPv4().String()+":9993", "-planet", filepath.Join(l.dir, first.Name, "planet"))
	l.start(first.Machine, l.bin.rootswarm(), append(swarm, "-join", "-network", l.network, "-frame-every", "0", "-quiet")...)
	l.await("the guests are online", func() bool {
		return strings.Count(l.ctl("network", "device", "list", "home", "--state", "online"), "\n") > n+len(l.clients)
	})
	return addresses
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
