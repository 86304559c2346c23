package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// office is three members and some sites behind NAT, with real clients. The public addresses are 81.0.0.0/24.
//
//	192.168.7.0/24   pi1 and pi2 (the gateways), desk, and a printer without ZeroTier
//	192.168.1.0/24   laptop
//	192.168.2.0/24   tablet, with the other version of the client
type office struct {
	*testing.T
	programs binaries // that the members run
	current  binaries
	clients  [2]string
	machines int
	// ownPorts gives each device another port. If two share one, the router can show the member of a device another port than its
	// partners, and the device gets no direct path.
	ownPorts bool
	// mac is the name of a device whose client, from 1.14.1 on, names macOS as its system. It does so from its first start: two members
	// that knew different systems could send it different next hops for a new route, and it would keep the first.
	mac string
	// release has the programs that set the office up in place of today's; "": none.
	release string

	members         []*container
	router          *container // of the office
	pi1, pi2        *container
	printer         *container
	laptop, tablet  *container
	planet, network string
}

const (
	officeLAN = "192.168.7.0/24"
	printerIP = "192.168.7.50"
)

func inOffice(t *testing.T, f func(*office)) {
	t.Helper()
	new(office).run(t, f)
}

// run builds the office, and calls f in its namespace.
func (o *office) run(t *testing.T, f func(*office)) {
	t.Helper()
	t.Parallel() // real clients mostly wait for their timers
	clients := testenv.ZeroTier(t)
	b, inside := isolatedAsRoot(t, []string{"nft"}, nil)
	if !inside {
		return
	}
	addHub(t)
	o.T, o.programs, o.clients = t, b, [2]string{clients.One, clients.Other}
	o.current = b
	if o.release != "" {
		o.programs = binaries{o.release}
	}
	o.startCluster()
	o.router = o.addRouter(7)
	o.pi1, o.pi2 = o.addDevice("pi1", o.router, "192.168.7.11", 0), o.addDevice("pi2", o.router, "192.168.7.12", 1)
	o.printer = o.addMachine(o.router, printerIP, 0)
	o.laptop, o.tablet = o.addDevice("laptop", o.addRouter(1), "192.168.1.10", 0), o.addDevice("tablet", o.addRouter(2), "192.168.2.10", 1)

	o.network = regexp.MustCompile(`[0-9a-f]{16}`).FindString(o.ctl("network create home"))
	o.invite(o.laptop, "")
	o.invite(o.tablet, "")
	o.invite(o.pi1, "--gateway "+officeLAN)
	o.pi2.must(`while program=$(command -v iptables) && [ -x "$program" ]; do mount --bind /dev/null "$program"; hash -r; done`)
	o.invite(o.pi2, "--gateway "+officeLAN)
	defer o.explainFailure()
	o.reachPrinter()
	f(o)
}

// explainFailure logs the paths and routes of the devices, and the mappings of the office's router, if the test has failed.
func (o *office) explainFailure() {
	if !o.Failed() {
		return
	}
	for _, c := range []*container{o.pi1, o.pi2, o.laptop, o.tablet} {
		o.Log(c.try("cat /run/name; %s peers; ip route; ip -6 route", c.cli()))
	}
	o.Log(o.members[0].try("%s peer list", o.rootctl()))
	o.Log(o.router.try("grep udp /proc/net/nf_conntrack"))
}

// addServer adds a machine with a public address.
func (o *office) addServer(version int) (c *container, ip string) {
	o.machines++
	c, ip = newContainer(o.T, o.machines, o.clients[version], usualHome), fmt.Sprint("81.0.0.", o.machines)
	c.must("ip addr flush dev eth0; ip addr add %s/24 dev eth0; ip route add default dev eth0", ip)
	// Scripts write below /etc, and must not change that of the real machine.
	c.must("mkdir /run/etc /run/work; mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work none /etc")
	return c, ip
}

// addRouter adds a NAT for 192.168.LAN.0/24. Those with an even number are in Paris, all other machines in Amsterdam.
func (o *office) addRouter(lan int) *container {
	c, _ := o.addServer(0)
	if lan%2 == 0 {
		c.must("ip addr flush dev eth0; ip addr add 81.0.0.%d/24 dev eth0; ip route replace default dev eth0", 128+lan)
	}
	c.must(`ip %s; ip link set lan up; ip addr add 192.168.%d.1/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip home {
			chain out { type nat hook postrouting priority 100; oifname "eth0" masquerade; }
			chain own { type filter hook input priority 0; iifname "eth0" ct state new drop; }
			chain lan { type filter hook forward priority 0; iifname "eth0" ct state new drop; }
		}'`, addBridge("lan"), lan)
	return c
}

// addMachine adds a machine to the LAN of a router.
func (o *office) addMachine(router *container, ip string, version int) *container {
	c, _ := o.addServer(version)
	run(o.T, "ip link set "+c.Name+" netns "+router.Path())
	router.must("ip link set %s master lan up", c.Name)
	c.must("ip addr flush dev eth0; ip addr add %s/24 dev eth0; ip route replace default via %s.1", ip, ip[:strings.LastIndex(ip, ".")])
	return c
}

func (o *office) addDevice(name string, router *container, ip string, version int) *container {
	c := o.addMachine(router, ip, version)
	var home zerotier.Home
	if o.ownPorts {
		home.Settings = map[string]any{"primaryPort": 10_000 + o.machines}
	}
	if err := home.Write(c.File(c.home)); err != nil {
		o.Fatal(err)
	}
	c.must("echo %s >/run/name", name)
	if name == o.mac {
		playMac(c, o.clients[version])
	}
	c.start(o.planet)
	return c
}

const memberDir = "/var/lib/rootd"

func (o *office) rootctl() string { return o.programs.rootctl() + " --data-dir " + memberDir }

func (o *office) startMember(m *container) {
	o.launchMember(m)
	m.until("%s status", o.rootctl())
}

func (o *office) launchMember(m *container) {
	m.must("setsid %s -data-dir %s >>/run/rootd.log 2>&1 & echo $! >/run/rootd.pid", o.programs.rootd(), memberDir)
}

func (o *office) stopMember(m *container, signal string) { endProcess(m, "/run/rootd.pid", signal) }

func (o *office) killClient(c *container) { endProcess(c, c.home+"/zerotier-one.pid", "KILL") }

// endProcess sends a signal to the process in a file, and waits for its end. Nothing in a container collects it, so it stays a zombie.
func endProcess(c *container, pidFile, signal string) {
	pid := c.must("cat %s", pidFile)
	c.must("kill -s %s %s", signal, pid)
	c.until("! grep -h '^State:' /proc/%s/task/*/status | grep -qv zombie", pid)
}

func (o *office) startCluster() {
	for i := range 3 {
		m, ip := o.addServer(0)
		settings := fmt.Sprintf("--name m%d --endpoint %s:9993", i+1, ip)
		if o.members = append(o.members, m); i == 0 {
			m.must("%s init %s", o.rootctl(), settings)
		} else {
			token := regexp.MustCompile(`rootctl join (\S+)`).FindStringSubmatch(o.ctl("token create"))[1]
			m.must("%s join %s %s", o.rootctl(), token, settings)
		}
		o.startMember(m)
		o.printLogOnFailure(m)
	}
	o.awaitVoters()
	o.ctl(`config set geo/81.0.0.0/24 "52.37,4.89,25 Amsterdam"`)
	o.ctl(`config set geo/81.0.0.128/25 "48.86,2.35,25 Paris"`)
	o.planet = o.TempDir() + "/planet"
	o.members[0].must("cp %s/planet %s", memberDir, o.planet)
}

// printLogOnFailure opens the log of a member now, because its container may have ended when the test cleans up.
func (o *office) printLogOnFailure(m *container) {
	file, err := os.Open(m.File("/run/rootd.log"))
	if err != nil {
		o.Fatal(err)
	}
	o.Cleanup(func() {
		defer file.Close()
		if log, err := io.ReadAll(file); err == nil && o.Failed() {
			o.Logf("%s", log)
		}
	})
}

func (o *office) awaitVoters() {
	o.members[0].until("[ $(%s member list | grep -E ' (leader|voter) ' | grep -c ' up ') = 3 ]", o.rootctl())
}

func (o *office) ctl(command string) string {
	o.Helper()
	return o.members[0].must("%s %s", o.rootctl(), command)
}

// invite runs the line of a new invitation, and returns what it prints.
func (o *office) invite(c *container, flags string) string {
	o.Helper()
	line := regexp.MustCompile(`sh -c .*`).FindString(o.ctl("network invite home --name " + c.must("cat /run/name") + " " + flags))
	return c.must("%s", line)
}

func (o *office) reachPrinter() {
	o.Helper()
	o.laptop.until("ping -c 1 -W 1 " + printerIP)
	o.tablet.until("ping -c 1 -W 1 " + printerIP)
}

func (o *office) awaitState(name string, states ...string) {
	o.Helper()
	eventually(o.T, fmt.Sprint("gateway ", name, " is ", states), func() bool {
		var n admin.Network
		output, _ := o.members[0].try("sleep 0.3; %s network show home -o json 2>/dev/null", o.rootctl())
		return json.Unmarshal([]byte(output), &n) == nil && n.Gateway(name) != nil && slices.Contains(states, n.Gateway(name).State)
	})
}

func (o *office) addressOf(c *container) string {
	return c.must("%s get %s ip4", c.cli(), o.network)
}

// usedBy returns the gateway of the office to which the kernel of a device sends.
func (o *office) usedBy(c *container) (gateway *container, name string) {
	if _, isFirst := c.try("%s", o.sendsTo(printerIP, o.pi1)); isFirst {
		return o.pi1, "pi1"
	}
	return o.pi2, "pi2"
}

// sendsTo returns a script that succeeds if the next hop to an address has the MAC of a gateway.
func (o *office) sendsTo(ip string, gateway *container) string {
	id, _ := strconv.ParseUint(o.network, 16, 64)
	mac := vl2.NetworkID(id).MAC(gateway.address)
	const script = `ping -c 1 -W 0.2 %s || true; ip neigh show "$(ip route get %[1]s | sed -n 's/.* via \([^ ]*\).*/\1/p')" | grep %s`
	return fmt.Sprintf(script, ip, mac)
}

// freezeNextHop makes a device keep the MAC that the next hop to an address has now, as a system does that ignores announcements.
func (o *office) freezeNextHop(c *container, ip string) {
	o.Helper()
	c.until(`ping -c 1 -W 1 %s && hop=$(ip route get %[1]s | sed -n 's/.* via \([^ ]*\).*/\1/p') && set -- $(ip neigh show "$hop") &&
		ip neigh replace "$1" dev "$3" lladdr "$5" nud permanent`, ip)
}

// plug connects a machine of the office to its switch, or cuts it off without a sign.
func (o *office) plug(c *container, isIn bool) {
	o.router.must("ip link set %s %s", c.Name, map[bool]string{true: "master lan", false: "nomaster"}[isIn])
}

// silenceAfter returns for how long laptop and tablet get no answer from the printer after a fault.
func (o *office) silenceAfter(fault func()) (all []time.Duration) {
	fault()
	began := time.Now()
	var waiting sync.WaitGroup
	all = make([]time.Duration, 2)
	for i, c := range []*container{o.laptop, o.tablet} {
		ping := procs.StartTest(o.T, c.command("until ping -n -i 0.1 -c 1 -w 10 "+printerIP+"; do :; done"))
		waiting.Go(func() {
			if err := ping.WaitOutput(deadline(o.T), "bytes from"); err != nil {
				seen, _ := c.try("ip route; %s -j listnetworks; %[1]s peers", c.cli())
				o.Errorf("the printer does not answer again:\n%s", seen)
			}
			all[i] = time.Since(began).Round(100 * time.Millisecond)
		})
	}
	waiting.Wait()
	return all
}

func (o *office) leader() *container {
	var name []string
	eventually(o.T, "a leader", func() bool {
		list, _ := o.members[0].try("%s member list", o.rootctl())
		name = regexp.MustCompile(`m(\d)\*? .* leader `).FindStringSubmatch(list)
		return name != nil
	})
	return o.members[name[1][0]-'1']
}

// memberOf returns the member that serves a device.
func (o *office) memberOf(c *container) *container {
	o.Helper()
	list := o.ctl("peer list")
	name := regexp.MustCompile(c.address.String() + ` .* m(\d) `).FindStringSubmatch(list)
	if name == nil {
		o.Fatalf("no member serves %s:\n%s", c.address, list)
	}
	return o.members[name[1][0]-'1']
}

// TestGatewayFailsOver unplugs the gateway in use, each second time together with the leader. ROOTD_GATEWAY_TRIALS sets how often.
// The system of the tablet never notices a switch.
func TestGatewayFailsOver(t *testing.T) {
	inOffice(t, func(o *office) {
		o.freezeNextHop(o.tablet, printerIP)
		trials := numberFromEnv(t, "ROOTD_GATEWAY_TRIALS", 4)
		var alone, withLeader []time.Duration
		for trial := range trials {
			gateway, name := o.usedBy(o.laptop)
			if trial%2 == 0 {
				alone = append(alone, o.silenceAfter(func() { o.plug(gateway, false) })...)
			} else {
				leader := o.leader()
				withLeader = append(withLeader, o.silenceAfter(func() { o.stopMember(leader, "KILL"); o.plug(gateway, false) })...)
				o.startMember(leader)
				o.awaitVoters()
			}
			t.Logf("%s: %s is out", time.Now().UTC().Format(time.TimeOnly), name)
			o.awaitState(name, admin.GatewayDown)
			o.plug(gateway, true)
			o.awaitState(name, admin.GatewayBack)
			o.reachPrinter()
		}
		t.Log(o.ctl("changes"))
		figures := map[string][]time.Duration{"alone": alone, "with the leader": withLeader, "all": slices.Concat(alone, withLeader)}
		for what, all := range figures {
			if slices.Sort(all); len(all) > 0 {
				t.Logf("figure: %s: median %s of %s", what, all[len(all)/2], all)
			}
		}
	})
}

// TestGatewayReturnsAndLosesItsMember: the router forgets a gateway while that is unplugged. As soon as the gateway is back, its member
// dies together with the other gateway.
func TestGatewayReturnsAndLosesItsMember(t *testing.T) {
	inOffice(t, func(o *office) {
		o.awaitState("pi1", admin.GatewayUp)
		o.awaitState("pi2", admin.GatewayUp)
		o.plug(o.pi1, false)
		o.awaitState("pi1", admin.GatewayDown)
		// Linux forgets the masqueraded connections of an interface that goes down.
		o.router.must("ip link set eth0 down; ip link set eth0 up; ip route replace default dev eth0")
		o.plug(o.pi1, true)
		o.awaitState("pi1", admin.GatewayBack)

		member := o.memberOf(o.pi1)
		silence := o.silenceAfter(func() {
			o.stopMember(member, "KILL")
			o.plug(o.pi2, false)
		})
		t.Logf("figure: the printer answers again after %s", silence)
	})
}

// TestGatewayKeptInLoss: no device switches while 5 % of the packets are lost. ROOTD_GATEWAY_LOSS sets for how long.
func TestGatewayKeptInLoss(t *testing.T) {
	inOffice(t, func(o *office) {
		lasts := durationFromEnv(t, "ROOTD_GATEWAY_LOSS", 30*time.Second)
		o.awaitState("pi1", admin.GatewayUp)
		o.awaitState("pi2", admin.GatewayUp)
		o.router.must("nft add rule ip home lan numgen random mod 100 lt 5 counter drop")
		monitor := procs.StartTest(t, o.laptop.command("exec ip -4 monitor route"))
		ping := procs.StartTest(t, o.laptop.command(fmt.Sprintf("exec ping -q -w %.0f %s", lasts.Seconds(), printerIP)))
		if _, err := ping.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		changes := o.ctl("changes")
		if strings.Contains(changes, ", a gateway of network") || strings.Contains(monitor.Output(), "192.168.7.") {
			t.Errorf("devices were switched:\n%s\n%s", changes, monitor.Output())
		}
		t.Logf("figure: no switch in %s; %s; the router dropped %s", lasts, regexp.MustCompile(`.*packet loss`).FindString(ping.Output()),
			regexp.MustCompile(`packets \d+`).FindString(o.router.must("nft list chain ip home lan")))
	})
}

// TestExitNodeAndLAN: what devices get beside the plain case, and what the line of a gateway undoes.
func TestExitNodeAndLAN(t *testing.T) {
	inOffice(t, func(o *office) {
		const outside = "82.0.0.80" // only the routers of the exit nodes know the way
		web, webIP := o.addServer(0)
		web.must("ip addr add %s/32 dev lo", outside)
		var exits []*container
		for i := range 2 {
			router := o.addRouter(21 + i)
			router.must("ip route add %s via %s", outside, webIP)
			exits = append(exits, o.addDevice(fmt.Sprint("exit", i), router, fmt.Sprintf("192.168.%d.10", 21+i), i))
			o.invite(exits[i], "--gateway internet")
		}
		web.must("echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore")
		desk := o.addDevice("desk", o.router, "192.168.7.20", 1)
		setting := regexp.MustCompile(`set \S+ allowDefault=1`).FindString(o.invite(desk, ""))
		if setting == "" {
			t.Fatal("the owner of a new device is not told of the exit node")
		}
		for near, c := range []*container{o.laptop, o.tablet} {
			c.must("ping -c 1 -W 1 %s && exit 1; %s %s", outside, c.cli(), setting)
			c.until("%s", o.sendsTo(outside, exits[near]))
			c.until("ping -c 1 -W 1 " + outside)
		}
		o.killClient(exits[0])
		for _, c := range []*container{o.laptop, o.tablet} {
			c.until("%s", o.sendsTo(outside, exits[1]))
			c.until("ping -c 1 -W 1 " + outside)
		}
		o.reachPrinter()

		const hasRoute = "ip route | grep '^" + officeLAN + " via'"
		desk.until("! " + hasRoute)
		// The gateway's subnet decides, and later addresses count, also those of a device that is never idle.
		var home admin.Network
		if err := json.Unmarshal([]byte(o.ctl("network show home -o json 2>/dev/null")), &home); err != nil {
			t.Fatal(err)
		}
		procs.StartTest(t, desk.command(fmt.Sprint("exec ping -q ", home.DNS.Servers[0])))
		const setHome = "network set home --yes --no-wait" // the killed exit node still counts as online
		o.ctl(setHome + ` --add-route "` + officeLAN + ` through pi1 lan 192.168.7.128/25"`)
		desk.until(hasRoute)
		desk.must("ip addr add 192.168.7.200/25 dev eth0")
		desk.until("! " + hasRoute)
		o.pi1.must("! " + hasRoute)
		o.pi2.must("! " + hasRoute)
		o.ctl(setHome + ` --remove-route ` + officeLAN + ` --add-route "` + officeLAN + ` through pi1 or pi2 for laptop"`)
		o.tablet.until("! " + hasRoute)
		o.laptop.until("ping -c 1 -W 1 " + printerIP)

		// As after a reboot. Then the line undoes itself, and the gateway runs on without the network.
		script := "sh /etc/zerotier-gateway/" + o.network
		o.pi1.must("%s stop; echo 0 >/proc/sys/net/ipv4/ip_forward; %[1]s check && exit 1; %[1]s start; %[1]s start; %[1]s check", script)
		o.laptop.until("ping -c 1 -W 1 " + printerIP)
		undo := regexp.MustCompile(`(?m)^  .* leave .*`).FindString(o.invite(o.pi1, "--gateway 192.168.7.128/25"))
		o.pi1.must("sudo() { \"$@\"; }; %s", undo)
		o.pi1.must("[ ! -e /etc/zerotier-gateway ]; grep 0 /proc/sys/net/ipv4/ip_forward; ! nft list ruleset | grep zt_")
		o.awaitState("pi1", admin.GatewayDown)
		o.laptop.until("ping -c 1 -W 1 " + printerIP)
	})
}

// TestGatewaysUnderAPolicy: a sentence about a range holds through each of its gateways, and for nobody else.
func TestGatewaysUnderAPolicy(t *testing.T) {
	inOffice(t, func(o *office) {
		o.members[0].must("echo 'laptop reaches %s on icmp' >/run/policy", officeLAN)
		o.ctl("network rules set home /run/policy --yes")
		const ping = "ping -c 1 -W 1 " + printerIP
		o.tablet.until("! " + ping)
		o.laptop.until(ping)
		o.plug(o.pi1, false)
		for _, c := range []*container{o.laptop, o.tablet} {
			c.until("%s", o.sendsTo(printerIP, o.pi2))
		}
		o.laptop.until(ping)
		o.tablet.must("! ping -c 3 -W 1 " + printerIP)
		o.laptop.must("! ping -c 3 -W 1 %s", o.addressOf(o.pi2))
	})
}

// TestGatewayChangeOnOtherPaths: devices of a foreign planet, and those of another controller identity, confirm on paths of their own.
func TestGatewayChangeOnOtherPaths(t *testing.T) {
	withRealClients(t, func(b binaries, m *procs.Member, zerotier, other string) {
		foreignRoot := newContainer(t, 1, zerotier, usualHome)
		planet := foreignPlanet(t, b, m, foreignRoot)
		foreignRoot.start(planet)
		b.ctl(t, m, "upstream", "set", planet)
		guest, device := newContainer(t, 2, other, usualHome), newContainer(t, 3, other, usualHome)
		hosted := newContainer(t, 4, other, usualHome)
		guest.start(planet)
		device.start(filepath.Join(filepath.Dir(m.Socket()), "planet"))
		rootd := admin.NewClient(m.Socket())
		defer rootd.Close()
		secret := hosted.must("cat %s/identity.secret", usualHome)
		if _, err := rootd.AddController(t.Context(), &admin.NewController{Identity: secret}); err != nil {
			t.Fatal(err)
		}
		for c, flags := range map[*container][]string{guest: {"guests"}, device: {"hosted", "--controller", hosted.address.String()}} {
			created := b.ctl(t, m, append([]string{"network", "create", "--subnet", "10.20.0.0/24"}, flags...)...)
			id := regexp.MustCompile(`[0-9a-f]{16}`).FindString(created)
			b.ctl(t, m, "network", "device", "authorize", id, c.address.String())
			b.ctl(t, m, "network", "device", "set", id, c.address.String(), "--address", "10.20.0.2")
			c.must("%s join %s", c.cli(), id)
			for i, via := range []string{"10.20.0.11", "10.20.0.12", "10.20.0.13"} {
				began := time.Now()
				b.ctl(t, m, "network", "set", id, "--route", "10.20.0.0/24", "--route", officeLAN+" via "+via)
				c.until("ip route get %s | grep 'via %s '", printerIP, via)
				if took := time.Since(began); i > 0 && took > 50*time.Second {
					t.Errorf("%s: the new gateway came only with the next request, after %s", flags[0], took)
				}
				t.Logf("figure: %s: via %s after %s", flags[0], via, time.Since(began).Round(100*time.Millisecond))
			}
		}
	})
}
