package e2e_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// newContainer returns the container vN at 10.92.0.N, which has a real client and sees only its own processes.
func newContainer(t *testing.T, n int, zerotier, home string) *container {
	t.Helper()
	c := addContainer(t, fmt.Sprint("v", n), fmt.Sprint("10.92.0.", n), true, "/var/lib /run /etc/init.d")
	c.env = []string{"-i"}
	c.install(zerotier, home)
	return c
}

func (c *container) isOnlyIn(id vl2.NetworkID) {
	c.t.Helper()
	if list := c.must("%s listnetworks | sed 1d", c.cli()); !regexp.MustCompile(`^200 listnetworks ` + id.String() + ` .* OK .*$`).MatchString(list) {
		c.t.Errorf("device %s is not only in network %s:\n%s", c.address, id, list)
	}
}

// controller calls the API of its controller.
func (c *container) controller(path, body string) map[string]any {
	c.t.Helper()
	const call = `curl -fsS -H "X-ZT1-Auth: $(cat %s/authtoken.secret)" -d '%s' http://127.0.0.1:9993/controller/network/%s`
	var answer map[string]any
	if err := json.Unmarshal([]byte(c.must(call, c.home, body, path)), &answer); err != nil {
		c.t.Fatal(err)
	}
	return answer
}

// withRealClients runs f in a namespace, with a member at 10.92.0.254.
func withRealClients(t *testing.T, f func(b binaries, m *procs.Member, zerotier, other string)) {
	t.Helper()
	t.Parallel() // real clients mostly wait for their timers
	clients := testenv.ZeroTier(t)
	b, inside := isolatedAsRoot(t, []string{"wget", "ssh", "dropbear"}, nil)
	if !inside {
		return
	}
	addHub(t, "10.92.0.254")
	m := procs.MemberTest(t, b.rootd())
	startAt(t, m, "-listen", "10.92.0.254:9993", "-endpoints", "10.92.0.254:9993", "-tcp-listen", "10.92.0.254:443")
	f(b, m, clients.One, clients.Other)
}

// withoutCurl is a script that hides curl from a container.
const withoutCurl = `while curl=$(command -v curl) && [ -x "$curl" ]; do mount --bind /dev/null "$curl"; hash -r; done`

// TestLineInAContainer: ZeroTier has another home and another planet, and no service. At first, there is no tun device either.
func TestLineInAContainer(t *testing.T) {
	withRealClients(t, func(b binaries, m *procs.Member, zerotier, other string) {
		b.ctl(t, m, "network", "create", "ci")
		foreign := newContainer(t, 1, zerotier, usualHome)
		planet := foreignPlanet(t, b, m, foreign)
		for i, program := range []string{zerotier, other} {
			line := regexp.MustCompile(`sh -c .*`).FindString(b.ctl(t, m, "network", "invite", "ci", "--ephemeral"))
			c := newContainer(t, 2+i, program, "/var/lib/my zerotier")
			c.must("mount -t tmpfs none /dev/net; " + withoutCurl)
			c.start(planet)
			if output, ok := c.try("%s", line); ok || !strings.Contains(output, "there is no tun device") {
				t.Errorf("without a tun device:\n%s", output)
			}
			c.must("cmp %s '%s/planet'; umount /dev/net", planet, c.home)
			output := c.must("%s", line) // it has one use
			c.until("%s listnetworks | grep ' ci .* OK '", c.cli())
			c.must("sudo() { \"$@\"; }; %s", regexp.MustCompile(`(?m)^  .* leave .*`).FindString(output))
			c.until("%s listpeers | grep %s", c.cli(), foreign.address)
		}
	})
}

// foreignPlanet returns the file of a planet whose root is the container at 10.92.0.1.
func foreignPlanet(t *testing.T, b binaries, m *procs.Member, root *container) string {
	t.Helper()
	dir := t.TempDir()
	root.must("cp %s/identity.public %s", root.home, dir)
	b.ctl(t, m, "planet", "make", "--root", dir+"/identity.public=10.92.0.1:9993", "--key", dir+"/key", "--out", dir+"/planet")
	return dir + "/planet"
}

// TestMoveRealClients moves five devices from a zerotier-one that is their root and controller, as Central is. A sixth is refused there.
func TestMoveRealClients(t *testing.T) {
	controller := testenv.ZeroTierController(t)
	withRealClients(t, func(b binaries, m *procs.Member, zerotier, other string) {
		central := newContainer(t, 1, controller, usualHome)
		planet := foreignPlanet(t, b, m, central)
		central.start(planet)
		old := vl2.MakeNetworkID(central.address, 1)
		config := central.controller(old.String(), `{"name": "office", "private": true, "routes": [{"target": "10.147.17.0/24"}]}`)
		answers := []any{map[string]any{"id": old, "config": config}}
		var all []*container
		for i, home := range []string{usualHome, usualHome, "/var/lib/other", usualHome, usualHome, usualHome} {
			c := newContainer(t, 2+i, []string{zerotier, other}[i%2], home)
			c.start(planet)
			settings := fmt.Sprintf(`{"authorized": %t, "ipAssignments": ["10.147.17.%d"]}`, i < 5, 1+i)
			member := central.controller(fmt.Sprint(old, "/member/", c.address), settings)
			member["identity"] = c.must("cat %s/identity.public", home)
			answers = append(answers, map[string]any{"id": fmt.Sprint(old, "-", c.address), "name": fmt.Sprint("pc", i), "config": member})
			c.must("%s join %s", c.cli(), old)
			all = append(all, c)
		}
		laptop, server, runner, failing, guest, refused := all[0], all[1], all[2], all[3], all[4], all[5]
		const ping = "ping -c 1 -W 1 10.147.17.%d"
		for i := 2; i <= 5; i++ {
			laptop.until(ping, i)
		}

		line := regexp.MustCompile(`sh -c .*`).FindString(b.ctl(t, m, "network", "adopt", saved(t, answers)))
		rootd := admin.NewClient(m.Socket())
		defer rootd.Close()
		networks, err := rootd.Networks(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		next := networks[0].ID
		listed := func(c *container, state string) {
			t.Helper()
			row := regexp.MustCompile(c.address.String() + ` +\S+ +` + state)
			eventually(t, row.String(), func() bool { return row.MatchString(b.ctl(t, m, "network", "device", "list", "office")) })
		}
		move := func(c *container, how string) {
			t.Helper()
			began := time.Now()
			c.must("%s", line)
			t.Logf("figure: %s: moved in %s", how, time.Since(began).Round(100*time.Millisecond))
			c.isOnlyIn(next)
			listed(c, "online")
		}
		if output, ok := refused.try("%s", line); ok || !strings.Contains(output, "Nothing was changed") {
			t.Errorf("the refused device:\n%s", output)
		}

		// This device has lost its address in the new network, so that does not come up.
		b.ctl(t, m, "network", "device", "set", "office", failing.address.String(), "--address", "10.9.9.9")
		failing.must("%s set %s allowDNS=1", failing.cli(), old)
		if output, ok := failing.try("%s", line); ok || !strings.Contains(output, "is back in network "+old.String()) {
			t.Errorf("the failing device:\n%s", output)
		}
		failing.isOnlyIn(old)
		failing.must("cmp %s %s/planet; [ $(%s get %s allowDNS) = 1 ]", planet, failing.home, failing.cli(), old)
		failing.must("grep '^10.147.17.1 .* 0x2 ' /proc/net/arp") // it has reached the laptop, which may still send to a former port
		laptop.until(ping, 4)
		listed(failing, "went back")
		b.ctl(t, m, "network", "device", "set", "office", failing.address.String(), "--address", "10.147.17.4")
		move(failing, "after a failure")

		runner.must("%s set %s allowGlobal=1; %s", runner.cli(), old, withoutCurl)
		name := runner.must("%s get %s portDeviceName", runner.cli(), old)
		move(runner, "with wget and another home")
		runner.must("[ $(%s get %s allowGlobal) = 1 ]; ip addr show %s | grep 10.147.17.3/24", runner.cli(), next, name)
		if output := runner.must("%s", line); !strings.Contains(output, "already") {
			t.Errorf("the second run:\n%s", output)
		}

		ssh := serveSSH(t, server, "10.147.17.2")
		session := procs.StartTest(t, laptop.command(fmt.Sprintf("%s 'PATH=%s:$PATH sh %s'", ssh, server.bin, saved(t, line))))
		if err := session.WaitOutput(deadline(t), "the move goes on"); err != nil {
			t.Fatal(err)
		}
		server.must("kill -9 $(cat /proc/$(cat /run/dropbear.pid)/task/*/children)") // the session ends, and its terminal hangs up
		listed(server, "online")
		server.isOnlyIn(next)

		move(laptop, "with curl")
		for i := 2; i <= 4; i++ {
			laptop.until(ping, i)
		}
		laptop.must("%s true", ssh)

		listed(guest, "not moved")
		b.ctl(t, m, "upstream", "set", planet)
		move(guest, "with an upstream")
		guest.must("cmp %s %s/planet", planet, guest.home)
		listed(refused, "(blocked|waiting)")
	})
}

// serveSSH starts a server in a container, and returns the command that logs in there, with a terminal.
func serveSSH(t *testing.T, server *container, at string) string {
	t.Helper()
	key := filepath.Join(t.TempDir(), "key")
	server.must(`dropbearkey -t ed25519 -f %s | grep ^ssh- >%[1]s.pub; dropbearconvert dropbear openssh %[1]s %[1]s.ssh
		mkdir -m 700 /run/root /run/root/.ssh; cp %[1]s.pub /run/root/.ssh/authorized_keys
		echo root:x:0:0::/run/root:/bin/sh >/run/passwd; mount --bind /run/passwd /etc/passwd
		dropbear -s -r %[1]s -P /run/dropbear.pid`, key)
	return fmt.Sprintf("ssh -tt -F none -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i %s.ssh root@%s", key, at)
}
