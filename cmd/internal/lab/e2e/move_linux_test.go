package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// container is a machine at 10.92.0.n without a service manager, in which a real zerotier-one runs. Its processes end with the test.
type container struct {
	t         *testing.T
	pid       int
	bin, home string
	address   vl1.Address
}

func newContainer(t *testing.T, n int, zerotier, home string) *container {
	t.Helper()
	c := &container{t: t, bin: t.TempDir(), home: home}
	for _, name := range []string{"zerotier-one", "zerotier-cli", "zerotier-idtool"} {
		if err := os.Symlink(zerotier, filepath.Join(c.bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	first := exec.CommandContext(t.Context(), "sleep", "7200")
	namespaces := uintptr(syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS)
	first.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces, Pdeathsig: syscall.SIGKILL}
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = first.Wait() })
	c.pid = first.Process.Pid
	run(t, fmt.Sprintf("ip link add v%d type veth peer name eth0 netns %d", n, c.pid))
	run(t, fmt.Sprintf("ip link set v%d master br0 up", n))
	c.must(`mount --make-rprivate /; mount -t proc none /proc
		for dir in /var/lib /run /etc/init.d; do [ ! -d $dir ] || mount -t tmpfs none $dir; done
		ip link set lo up; ip link set eth0 up; ip addr add 10.92.0.%d/24 dev eth0
		mkdir -p '%s'; cd '%[2]s'; zerotier-idtool generate identity.secret identity.public`, n, home)
	c.address, _ = vl1.ParseAddress(c.must("cut -d: -f1 '%s/identity.public'", home))
	return c
}

func (c *container) command(script string) procs.Command {
	path := "PATH=" + c.bin + ":" + os.Getenv("PATH")
	return procs.Command{Path: "nsenter", Args: []string{"-t", strconv.Itoa(c.pid), "-n", "-m", "-p", "env", "-i", path, "sh", "-ec", script}}
}

func (c *container) try(format string, args ...any) (output string, ok bool) {
	c.t.Helper()
	p := procs.StartTest(c.t, c.command(fmt.Sprintf(format, args...)))
	code, err := p.Wait(deadline(c.t))
	return strings.TrimSpace(p.Output()), err == nil && code == 0
}

func (c *container) must(format string, args ...any) string {
	c.t.Helper()
	output, ok := c.try(format, args...)
	if !ok {
		c.t.Fatalf("%s:\n%s", fmt.Sprintf(format, args...), output)
	}
	return output
}

func (c *container) until(format string, args ...any) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf(format, args...), func() bool {
		_, ok := c.try(format+" || { sleep 0.3; false; }", args...)
		return ok
	})
}

func (c *container) cli() string { return "zerotier-cli '-D" + c.home + "'" }

func (c *container) start(planet string) {
	c.t.Helper()
	c.must("cp %s '%s/planet'; zerotier-one -U -d '%[2]s' >/dev/null 2>&1", planet, c.home)
	c.until("%s info", c.cli())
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
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := os.Getenv(insideEnv)
	if dir == "" {
		inNamespace(t, []string{"ip", "nsenter", "curl", "wget", "ping", "ssh", "dropbear"}, "../../../rootd", "../../../rootctl")
		return
	}
	for _, command := range []string{"link set lo up", addBridge("br0"), "addr add 10.92.0.254/24 dev br0", "link set br0 up"} {
		run(t, "ip "+command)
	}
	b := binaries{dir}
	m := procs.MemberTest(t, b.rootd())
	startAt(t, m, "-listen", "10.92.0.254:9993", "-endpoints", "10.92.0.254:9993", "-tcp-listen", "10.92.0.254:443")
	f(b, m, clients.One, clients.Other)
}

const usualHome = "/var/lib/zerotier-one"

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
