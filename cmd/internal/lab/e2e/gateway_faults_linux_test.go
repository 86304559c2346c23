package e2e_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// faultDealer makes random things go wrong in an office whose gateways are exit nodes, too. Each fault is repaired before the next one.
type faultDealer struct {
	*office
	rnd *rand.Rand
}

// last lets a fault last for a random time, which is often enough for a switch.
func (d *faultDealer) last() { wait.For(d.Context(), time.Duration(d.rnd.IntN(4500))*time.Millisecond) }

// someGateways returns one gateway, or now and then both.
func (d *faultDealer) someGateways() map[string]*container {
	all := map[string]*container{"pi1": d.pi1, "pi2": d.pi2}
	delete(all, []string{"pi1", "pi2", "pi1", "pi2", ""}[d.rnd.IntN(5)])
	return all
}

// change runs a command until the cluster takes it. The fault before may have left it without a leader.
func (d *faultDealer) change(format string, args ...any) {
	d.Helper()
	d.members[0].until("%s %s", d.rootctl(), fmt.Sprintf(format, args...))
}

func (d *faultDealer) restartMembers(signal string, members ...*container) {
	for _, m := range members {
		d.stopMember(m, signal)
	}
	d.last()
	for _, m := range members {
		d.launchMember(m)
	}
	d.awaitVoters()
}

func (d *faultDealer) anyMember() int { return d.rnd.IntN(len(d.members)) }

func (d *faultDealer) unplugGateways() {
	gateways := d.someGateways()
	for _, c := range gateways {
		d.plug(c, false)
	}
	d.last()
	for _, c := range gateways {
		d.plug(c, true)
	}
}

func (d *faultDealer) restartGateways() {
	for _, c := range d.someGateways() {
		d.killClient(c)
		d.last()
		c.start(d.planet)
		c.until("%s listnetworks | grep ' OK '", c.cli())
	}
}

func (d *faultDealer) loseGatewayAndMember() {
	gateway, _ := d.usedBy(d.laptop)
	d.plug(gateway, false)
	d.restartMembers("KILL", d.members[d.anyMember()])
	d.plug(gateway, true)
}

func (d *faultDealer) endAccess(names ...string) {
	for _, name := range names {
		d.change("network device deauthorize home %s --yes", name)
	}
	d.last()
	for _, name := range names {
		d.change("network device authorize home %s", name)
	}
}

func (d *faultDealer) handOff() {
	name := fmt.Sprint("m", d.anyMember()+1)
	d.members[0].try("%s member drain %s --allow-outage --no-wait", d.rootctl(), name) // it is refused while another member recovers
	d.last()
	d.change("member undrain %s", name)
}

func (d *faultDealer) anyUser() *container { return []*container{d.laptop, d.tablet}[d.rnd.IntN(2)] }

// lastLong lets a fault last until the users must have asked for their configurations, now and then.
func (d *faultDealer) lastLong() {
	if d.rnd.IntN(8) == 0 {
		wait.For(d.Context(), 100*time.Second)
	}
	d.last()
}

// changeAndRestart makes the members forget which routes the users hold, after these have changed.
func (d *faultDealer) changeAndRestart() {
	d.changeNetwork()
	d.restartMembers("KILL", d.members[d.rnd.IntN(3):]...)
	d.changeNetwork()
	d.lastLong()
}

// sleep stops the client of a user. Its system has forgotten its neighbours when it wakes.
func (d *faultDealer) sleep() {
	user := d.anyUser()
	user.must("kill -s STOP $(cat %s/zerotier-one.pid)", user.home)
	user.must("nft 'table ip fault { chain in { type filter hook input priority 0; iifname eth0 drop; }; }'")
	d.changeAndRestart()
	user.must("nft delete table ip fault; ip neigh flush all; kill -s CONT $(cat %s/zerotier-one.pid)", user.home)
}

// loseRequests drops the packets of a user that are large enough for a request. It still answers the members, and gets their pushes.
func (d *faultDealer) loseRequests() {
	user := d.anyUser()
	user.must(`nft 'table ip fault { chain out { type filter hook output priority 0;
		ip daddr 81.0.0.1-81.0.0.3 udp length 150-400 drop; }; }'`)
	d.changeAndRestart()
	user.must("nft delete table ip fault")
}

func (d *faultDealer) switchAndDrain() {
	_, used := d.usedBy(d.laptop)
	order := map[string]string{"pi1": "pi2 else pi1", "pi2": "pi1 else pi2"}[used]
	d.change(`network set home --yes --add-route "internet through %s"`, order)
	d.handOff()
	d.changeNetwork()
}

// upgrade replaces the programs of the members, and finalizes that.
func (o *office) upgrade() {
	o.programs = o.current
	for _, m := range o.members {
		o.stopMember(m, "TERM")
		o.startMember(m)
		o.awaitVoters()
	}
	o.members[0].until("%s upgrade finalize --yes | grep -e '->'", o.rootctl())
}

// handOver has each member pass its sockets to a new process, as in an upgrade.
func (d *faultDealer) handOver() {
	d.change("restart --yes --force --settle 1s")
	for _, m := range d.members {
		m.must(`for dir in /proc/[0-9]*; do
			[ "$(readlink $dir/exe)" != %s ] || echo ${dir#/proc/} >/run/rootd.pid
		done`, d.programs.rootd())
	}
}

func (d *faultDealer) changeNetwork() {
	changes := []string{
		fmt.Sprint("--mtu ", 1400+d.rnd.IntN(1000)),
		`--add-route "internet through pi1 else pi2"`,
		`--add-route "internet through pi2 else pi1"`,
		`--add-route "internet through pi1 or pi2"`,
		fmt.Sprintf(`--add-route "10.%d.0.0/16 via %s"`, 100+d.rnd.IntN(3), d.addressOf(d.pi1)),
	}
	d.change("network set home --yes %s", changes[d.rnd.IntN(len(changes))])
}

// deal makes one fault, and returns its kind.
func (d *faultDealer) deal() string {
	faults := []struct {
		kind string
		deal func()
	}{
		{"gateways unplugged", d.unplugGateways},
		{"gateways restarted", d.restartGateways},
		{"gateway and member lost", d.loseGatewayAndMember},
		{"member killed", func() { d.restartMembers("KILL", d.members[d.anyMember()]) }},
		{"member restarted", func() { d.restartMembers("TERM", d.members[d.anyMember()]) }},
		{"leader killed", func() { d.restartMembers("KILL", d.leader()) }},
		{"quorum lost", func() { d.restartMembers("KILL", d.members[d.rnd.IntN(2):]...) }},
		{"handoff", d.handOff},
		{"access of one exit node ended", func() { d.endAccess(fmt.Sprint("pi", 1+d.rnd.IntN(2))) }},
		{"access of all exit nodes ended", func() { d.endAccess("pi1", "pi2") }},
		{"access of a user ended", func() { d.endAccess([]string{"laptop", "tablet"}[d.rnd.IntN(2)]) }},
		{"network changed", d.changeNetwork},
		{"network changed", d.changeNetwork},
		{"gateways unplugged", d.unplugGateways},
		{"user asleep", d.sleep},
		{"requests lost", d.loseRequests},
		{"drain after a switch", d.switchAndDrain},
	}
	if isRare := d.rnd.IntN(50) == 0; isRare { // it takes long
		d.handOver()
		return "members handed over"
	}
	f := faults[d.rnd.IntN(len(faults))]
	f.deal()
	return f.kind
}

// awaitUsers waits until a command succeeds on both users.
func (d *faultDealer) awaitUsers(reach string) {
	d.Helper()
	for _, user := range []*container{d.laptop, d.tablet} {
		user.until("%s", reach)
	}
}

// logDevicesIfFailed shows the state of the devices. It is deferred, because their processes end before a cleanup runs.
func (o *office) logDevicesIfFailed() {
	if !o.Failed() {
		return
	}
	for _, c := range []*container{o.laptop, o.tablet, o.pi1, o.pi2} {
		state, _ := c.try("cat /run/name; ip route; ip neigh; %s listnetworks; %[1]s peers", c.cli())
		o.Log(state)
	}
}

// countDirect makes a device count the packets to an address that leave through its own interface, and returns the reader of that count.
func countDirect(c *container, ip string) (read func() int) {
	c.must(`nft 'table ip watch { chain out { type filter hook postrouting priority 0; oifname "eth0" ip daddr %s counter; }; }'`, ip)
	return func() int {
		count, _ := strconv.Atoi(regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(c.must("nft list table ip watch"))[1])
		return count
	}
}

func numberFromEnv(t *testing.T, name string, otherwise int) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

func durationFromEnv(t *testing.T, name string, otherwise time.Duration) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(cmp.Or(os.Getenv(name), otherwise.String()))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return d
}

// TestExitNodeNeverLeaks: through random faults, no packet of a user of an exit node leaves directly. ROOTD_GATEWAY_FAULTS sets their
// number, and ROOTD_GATEWAY_SEED their order. With ROOTD_RELEASE, that release sets up the cluster and the gateways, and is upgraded
// before the faults. Without it, the system of the tablet never notices a switch.
func TestExitNodeNeverLeaks(t *testing.T) {
	(&office{release: os.Getenv("ROOTD_RELEASE")}).run(t, func(o *office) {
		_, webIP := o.addServer(0)
		o.invite(o.pi1, "--gateway internet")
		o.invite(o.pi2, "--gateway internet")
		users, ping := []*container{o.laptop, o.tablet}, "ping -n -c 1 -W 1 "+webIP
		var leaked []func() int
		var monitors []*procs.Process
		for _, c := range users {
			direct := countDirect(c, webIP)
			leaked = append(leaked, direct)
			c.until("%s", ping)
			c.must("%s set %s allowDefault=1", c.cli(), o.network)
			c.until("ip route get %s | grep ' dev zt' && %s", webIP, ping)
			if direct() == 0 {
				t.Fatal("the counter misses packets that leave directly")
			}
			procs.StartTest(t, c.command("exec ping -n -q -i 0.05 "+webIP))
		}
		countFromNow(leaked)
		if o.release == "" {
			o.freezeNextHop(o.tablet, webIP)
		} else {
			o.migrate(leaked, webIP)
		}
		for _, c := range users {
			c.until("ip -6 route get 2001:db8::1 | grep ' dev zt'") // IPv6 does not go past the exit node
			monitors = append(monitors, procs.StartTest(t, c.command("exec ip monitor route")))
		}
		faults, seed := numberFromEnv(t, "ROOTD_GATEWAY_FAULTS", 10), numberFromEnv(t, "ROOTD_GATEWAY_SEED", 1)
		d := &faultDealer{office: o, rnd: rand.New(rand.NewPCG(uint64(seed), 72))}
		defer o.logDevicesIfFailed()
		kinds, began := map[string]int{}, time.Now()
		for i := 1; i <= faults; i++ {
			kind := d.deal()
			kinds[kind]++
			t.Logf("%s: fault %d: %s", time.Now().UTC().Format(time.TimeOnly), i, kind)
			for _, count := range leaked {
				if n := count(); n > 0 {
					t.Fatalf("%d packets have left directly", n)
				}
			}
			for _, monitor := range monitors {
				if removal := regexp.MustCompile(`Deleted (\S+/1|` + officeLAN + `) .*`).FindString(monitor.Output()); removal != "" {
					t.Fatalf("a route has left a user: %s", removal)
				}
			}
			if i%25 == 0 || i == faults { // a dead network leaks nothing either
				d.awaitUsers(ping)
			}
		}
		t.Logf("figure: no packet left directly in %d faults and %s: %v", faults, time.Since(began).Round(time.Second), kinds)
	})
}

// countFromNow makes counters start at zero.
func countFromNow(counters []func() int) {
	for i, count := range counters {
		before := count()
		counters[i] = func() int { return count() - before }
	}
}

// migrate upgrades the cluster, and waits until laptop and tablet have next hops. Only one that had none may send directly meanwhile.
func (o *office) migrate(leaked []func() int, webIP string) {
	users := []*container{o.laptop, o.tablet}
	const viaNeither = "ip route get %s | grep ' dev zt' | grep -v -e 'via %s ' -e 'via %s '"
	hasHop := fmt.Sprintf(viaNeither, webIP, o.addressOf(o.pi1), o.addressOf(o.pi2))
	var hadHop []bool
	for _, c := range users {
		_, has := c.try("%s", hasHop)
		hadHop = append(hadHop, has)
	}
	o.upgrade()
	for i, c := range users {
		c.until("%s && ping -n -c 1 -W 1 %s", hasHop, webIP)
		version := c.must("%s -v", c.cli())
		o.Logf("figure: client %s (next hop: %t) has sent %d packets directly in the upgrade, of 20 a second", version, hadHop[i], leaked[i]())
		if hadHop[i] && leaked[i]() > 0 {
			o.Error("a device with a next hop has sent directly")
		}
	}
	countFromNow(leaked)
	o.members[0].until("%s status | grep 'gateway pi1 .*new gateway invitation'", o.rootctl())
}

// pingPrinter makes laptop and tablet ping the printer until the returned function is called. That fails the test if an answer is missing.
func (o *office) pingPrinter(every time.Duration) (end func() (sent int)) {
	for _, c := range []*container{o.laptop, o.tablet, o.pi1, o.pi2} {
		c.must("nft '%s'", restoreTTL)
	}
	users := []*container{o.laptop, o.tablet}
	for _, c := range users {
		c.must("rm -f /run/ping; ping -D -n -i %f %s >/run/ping 2>&1 & echo $! >/run/ping.pid", every.Seconds(), printerIP)
		c.until("grep -q 'bytes from' /run/ping")
	}
	return func() (sent int) {
		for _, c := range users {
			answers := c.must("grep -c 'bytes from' /run/ping")
			c.until("[ $(grep -c 'bytes from' /run/ping) -gt $((%s + 3)) ]", answers)
			c.must("kill $(cat /run/ping.pid)")
			// The last pings may still be on their way, so only gaps count.
			const lastAndCount = `sed -n 's/.*bytes from.*icmp_seq=\([0-9]*\) .*/\1/p' /run/ping | sort -nu | awk 'END { print $1, NR }'`
			var last, answered int
			if _, err := fmt.Sscan(c.must("%s", lastAndCount), &last, &answered); err != nil || answered != last {
				o.Errorf("%d of %d pings have an answer (%v)", answered, last, err)
				o.Logf("the answers of %s", c.must("cat /run/name /run/ping"))
			}
			sent += last
		}
		return sent
	}
}

func (o *office) awaitGateway(gateway *container) {
	o.Helper()
	for _, c := range []*container{o.laptop, o.tablet} {
		c.until("%s", o.sendsTo(printerIP, gateway))
	}
	o.Logf("[%.3f] both devices use the gateway %s", float64(time.Now().UnixMilli())/1000, gateway.address) // the time as ping prints it
}

// TestGatewayPlannedSwitch: no packet is lost when an operator prefers another gateway, or takes one out of its route.
func TestGatewayPlannedSwitch(t *testing.T) {
	inOffice(t, func(o *office) {
		o.awaitState("pi2", admin.GatewayUp)
		switches := numberFromEnv(t, "ROOTD_GATEWAY_TRIALS", 4)
		end := o.pingPrinter(20 * time.Millisecond)
		for i := range switches {
			names, next := "pi2 else pi1", o.pi2
			if i%2 == 1 {
				names, next = "pi1 else pi2", o.pi1
			}
			o.ctl(fmt.Sprintf(`network set home --yes --add-route "%s through %s"`, officeLAN, names))
			o.awaitGateway(next)
		}
		used, name := o.usedBy(o.laptop)
		o.ctl(fmt.Sprintf(`network set home --yes --remove-route "%s through %s"`, officeLAN, name))
		o.awaitGateway(map[*container]*container{o.pi1: o.pi2, o.pi2: o.pi1}[used])
		t.Logf("figure: %d planned switches, %d pings", switches+1, end())
	})
}

// TestGatewayWithoutCluster: no packet is lost while no member runs, and a device that has slept finds the next hop again.
// ROOTD_GATEWAY_OUTAGE sets for how long.
func TestGatewayWithoutCluster(t *testing.T) {
	(&office{ownPorts: true}).run(t, func(o *office) {
		lasts := durationFromEnv(t, "ROOTD_GATEWAY_OUTAGE", 90*time.Second) // systems check a MAC after at most a minute
		gateway, _ := o.usedBy(o.laptop)
		o.awaitGateway(gateway)
		for _, c := range []*container{o.laptop, o.tablet} {
			c.until("ping -c 1 -W 1 %s; %s", printerIP, hasDirectPath(c, gateway))
		}
		end := o.pingPrinter(200 * time.Millisecond)
		for _, m := range o.members {
			o.stopMember(m, "KILL")
		}
		wait.For(t.Context(), lasts)
		t.Logf("figure: %s without a member, %d pings", lasts, end())
		for _, c := range []*container{o.laptop, o.tablet} {
			c.must("ip neigh flush all; ping -c 1 -w 5 %s", printerIP)
		}
	})
}

// countForwarded makes a gateway count the packets that it forwards to an address, and returns the reader of that count.
func countForwarded(gateway *container, ip string) (read func() int) {
	family := "ip"
	if strings.Contains(ip, ":") {
		family = "ip6"
	}
	gateway.must(`nft 'table inet watch { chain out { type filter hook forward priority 10; %s daddr %s counter; }; }'`, family, ip)
	return func() int {
		count, _ := strconv.Atoi(regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(gateway.must("nft list table inet watch"))[1])
		return count
	}
}

// awaitForwarding waits until a gateway forwards packets, and another one does not.
func (o *office) awaitForwarding(used, idle func() int) {
	o.Helper()
	eventually(o.T, "only the chosen gateway forwards", func() bool {
		before, idleBefore := used(), idle()
		wait.For(o.Context(), 500*time.Millisecond)
		return used() > before && idle() == idleBefore
	})
}

// TestGatewaySwitchIsInvisible: systems that ignore announcements lose nothing at a switch, under a policy and beside a bridge. They stay
// with a working gateway until their ARP entry ends, and leave a blocked one at once. Without a gateway, their packets go nowhere.
func TestGatewaySwitchIsInvisible(t *testing.T) {
	inOffice(t, func(o *office) {
		o.members[0].must("echo 'laptop, tablet reach %s on icmp' >/run/policy", officeLAN)
		o.ctl("network rules set home /run/policy --yes")
		o.ctl("network device set home pi2 --bridge --yes")
		o.awaitState("pi2", admin.GatewayUp)
		for range 6 { // a bridge gets every broadcast, and answers for the next hop
			o.laptop.until("ping -c 1 -W 1 " + printerIP)
			o.laptop.must("ip neigh flush all; ping -c 3 -i 0.3 -w 10 %s; %s", printerIP, o.sendsTo(printerIP, o.pi1))
		}
		forwarded := []func() int{countForwarded(o.pi1, printerIP), countForwarded(o.pi2, printerIP)}
		switches := numberFromEnv(t, "ROOTD_GATEWAY_TRIALS", 4)
		end := o.pingPrinter(20 * time.Millisecond)
		for i := range switches {
			next := (i + 1) % 2
			o.freezeNextHop(o.laptop, printerIP)
			o.freezeNextHop(o.tablet, printerIP)
			o.ctl(fmt.Sprintf(`network set home --yes --add-route "%s through pi%d else pi%d"`, officeLAN, next+1, 2-next))
			o.awaitForwarding(forwarded[1-next], forwarded[next]) // the packets could belong to a route that was set by hand
			o.laptop.must("ip neigh flush nud permanent")
			o.tablet.must("ip neigh flush nud permanent")
			o.awaitForwarding(forwarded[next], forwarded[1-next])
		}
		t.Logf("figure: %d planned switches with frozen ARP entries, %d pings", switches, end())

		o.ctl(fmt.Sprintf(`network set home --yes --add-route "%s through pi2 else pi1"`, officeLAN))
		o.members[0].must("echo 'laptop reaches %s on icmp' >/run/policy", officeLAN)
		o.ctl("network rules set home /run/policy --yes")
		o.tablet.until("! ping -c 2 -W 1 " + printerIP)
		o.laptop.until("ping -c 1 -W 1 " + printerIP)
		o.members[0].until("%s network why home laptop %s icmp | grep -v 'another device' | grep 'through pi2'", o.rootctl(), printerIP)

		direct := countDirect(o.laptop, printerIP)
		o.laptop.until("%s", o.sendsTo(printerIP, o.pi2))
		o.freezeNextHop(o.laptop, printerIP)
		o.ctl("network device deauthorize home pi2 --yes")
		o.laptop.until("ping -c 1 -W 1 " + printerIP)
		o.ctl("network device deauthorize home pi1 --yes")
		o.laptop.until("! ping -c 5 -W 1 " + printerIP)
		if n := direct(); n > 0 {
			t.Errorf("without a gateway, %d packets have left directly", n)
		}
	})
}

// TestGatewayThatDoesNotForward: a gateway loses its devices while it fails a probe that the other one passes, and only then.
func TestGatewayThatDoesNotForward(t *testing.T) {
	inOffice(t, func(o *office) {
		o.members[0].must("echo 'laptop, tablet reach %s on icmp' >/run/policy", officeLAN) // it does not name the root
		o.ctl("network rules set home /run/policy --yes")
		o.ctl(fmt.Sprintf(`network set home --yes --add-route "%s through pi1 or pi2 probe %s"`, officeLAN, printerIP))
		o.awaitState("pi2", admin.GatewayUp)
		const dropAll = "nft 'table ip fault { chain pings { type filter hook %s priority -10; ip protocol icmp drop; }; }'"
		const repair = "nft delete table ip fault"

		o.pi1.must(dropAll, "forward")
		began := time.Now()
		o.awaitGateway(o.pi2)
		t.Logf("figure: devices left a gateway that drops packets after %s", time.Since(began).Round(100*time.Millisecond))
		o.reachPrinter()
		o.members[0].until("%s status | grep 'pi1 does not forward'", o.rootctl())
		o.pi1.must(repair)
		o.awaitState("pi1", admin.GatewayBack)

		o.printer.must(dropAll, "input")
		wait.For(t.Context(), 20*time.Second) // more than twice the time of a verdict
		o.printer.must(repair)
		o.reachPrinter()
		o.awaitGateway(o.pi2)
		if changes := o.ctl("changes"); strings.Count(changes, "does not forward") != 1 {
			t.Errorf("a dead target has demoted a gateway:\n%s", changes)
		}

		o.pi2.must("ip -4 addr flush dev lo to %s/16", o.addressOf(o.pi2)) // as if it was set up by hand
		o.members[0].until("%s network why home laptop %s icmp | grep 'not set up on pi2'", o.rootctl(), printerIP)
		o.members[0].until("%s status | grep 'pi2 does not answer for its next hop'", o.rootctl())
	})
}

// addRouteOfMac adds the route to the next hop of an IPv6 range. A client on macOS would add it, and the one for Linux cannot.
func (o *office) addRouteOfMac(c *container, target netip.Prefix) {
	o.Helper()
	id, _ := strconv.ParseUint(o.network, 16, 64)
	subnet := nexthop.SubnetOf(nexthop.Routable(vl2.NetworkID(id), target))
	c.must(`ip -6 route replace %s dev "$(%s get %s portDeviceName)"`, subnet, c.cli(), o.network)
}

// TestGatewayForIPv6: the next hop, the probes and the redirects work in IPv6, too, also under a policy and without a member.
func TestGatewayForIPv6(t *testing.T) {
	(&office{ownPorts: true, mac: "tablet"}).run(t, func(o *office) {
		const lan, printer = "fd07::/64", "fd07::1"
		for _, c := range []*container{o.laptop, o.tablet} {
			if _, namesSystem := c.try(`grep -q -e linux/ -e macos/ "$(command -v zerotier-one)"`); !namesSystem {
				t.Skip("clients before 1.14.1 get no next hop in IPv6")
			}
		}
		o.members[0].await(`"system": *"macos/`, o.rootctl()+" network device show home tablet -o json")
		for i, c := range []*container{o.printer, o.pi1, o.pi2} {
			c.must("ip addr add fd07::%d/64 dev eth0 nodad", 1+10*i)
		}
		o.ctl("network set home --yes --add-assign rfc4193")
		o.addRouteOfMac(o.tablet, netip.MustParsePrefix(lan))
		o.invite(o.pi1, "--gateway "+lan)
		o.invite(o.pi2, "--gateway "+lan)
		reach := func(gateway *container) {
			o.laptop.until("%s", o.sendsTo(printer, gateway))
			o.laptop.until("ping -c 1 -W 1 " + printer)
		}
		reach(o.pi1)
		o.laptop.must("ip route get %s | grep ' via fe80::'", printer)
		o.tablet.until("ip route get %s | grep ' via fd72:'", printer)
		o.members[0].must("echo 'laptop, tablet reach %s on icmp' >/run/policy", lan)
		o.ctl("network rules set home /run/policy --yes")
		o.freezeNextHop(o.tablet, printer)
		o.pi1.must("echo 0 >/proc/sys/net/ipv6/conf/all/forwarding")
		reach(o.pi2)
		o.tablet.until("ping -c 1 -W 1 " + printer)
		o.members[0].must("! %s status | grep 'gateway pi2 .*new gateway invitation'", o.rootctl())

		for _, c := range []*container{o.laptop, o.tablet} {
			c.until("ping -c 1 -W 1 %s; %s", printer, hasDirectPath(c, o.pi2))
		}
		for _, m := range o.members {
			o.stopMember(m, "KILL")
		}
		for _, c := range []*container{o.laptop, o.tablet} {
			c.must("ip neigh flush all nud all; ping -c 1 -w 5 %s", printer)
		}
	})
}

// TestGatewayDiagnosis: network why names a route that the device does not allow, and an address that the gateway closes.
func TestGatewayDiagnosis(t *testing.T) {
	inOffice(t, func(o *office) {
		_, webIP := o.addServer(0)
		o.invite(o.pi1, "--gateway internet")
		o.members[0].must("echo 'laptop reaches internet, %s on tcp/443' >/run/policy", officeLAN)
		o.ctl("network rules set home /run/policy --yes")
		why := func(ip, want string) {
			t.Helper()
			o.members[0].until("%s network why home laptop %s tcp/443 2>&1 | grep '%s'", o.rootctl(), ip, want)
		}
		why(webIP, "sends nothing for "+webIP)
		why("192.168.7.11", "an address of the gateway .* itself")
	})
}
