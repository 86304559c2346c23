package e2e_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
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
// number, and ROOTD_GATEWAY_SEED their order.
func TestExitNodeNeverLeaks(t *testing.T) {
	inOffice(t, func(o *office) {
		_, webIP := o.addServer(0)
		o.invite(o.pi1, "--gateway internet")
		o.invite(o.pi2, "--gateway internet")
		users, ping := []*container{o.laptop, o.tablet}, "ping -n -c 1 -W 1 "+webIP
		var leaked []func() int
		for _, c := range users {
			direct := countDirect(c, webIP)
			c.until("%s", ping)
			c.must("%s set %s allowDefault=1", c.cli(), o.network)
			c.until("ip route get %s | grep ' dev zt' && %s", webIP, ping)
			c.until("ip -6 route get 2001:db8::1 | grep ' dev zt'") // IPv6 does not go past the exit node
			before := direct()
			if before == 0 {
				t.Fatal("the counter misses packets that leave directly")
			}
			leaked = append(leaked, func() int { return direct() - before })
			procs.StartTest(t, c.command("exec ping -n -q -i 0.05 "+webIP))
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
			if i%25 == 0 || i == faults { // a dead network leaks nothing either
				d.awaitUsers(ping)
			}
		}
		t.Logf("figure: no packet left directly in %d faults and %s: %v", faults, time.Since(began).Round(time.Second), kinds)
	})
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

// TestGatewayWithoutCluster: no packet is lost while no member runs. ROOTD_GATEWAY_OUTAGE sets for how long.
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
	})
}

// TestGatewayForIPv6: the next hop and the probes work in IPv6, too.
func TestGatewayForIPv6(t *testing.T) {
	inOffice(t, func(o *office) {
		const lan, printer = "fd07::/64", "fd07::1"
		for i, c := range []*container{o.printer, o.pi1, o.pi2} {
			c.must("ip addr add fd07::%d/64 dev eth0 nodad", 1+10*i)
		}
		o.ctl("network set home --yes --add-assign rfc4193")
		o.invite(o.pi1, "--gateway "+lan)
		o.invite(o.pi2, "--gateway "+lan)
		reach := func(gateway *container) {
			o.laptop.until("%s", o.sendsTo(printer, gateway))
			o.laptop.until("ping -c 1 -W 1 " + printer)
		}
		reach(o.pi1)
		o.laptop.must("ip route get %s | grep ' via fe80::'", printer)
		o.pi1.must("echo 0 >/proc/sys/net/ipv6/conf/all/forwarding")
		reach(o.pi2)
	})
}
