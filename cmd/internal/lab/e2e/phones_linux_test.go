//go:build !quick

package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// phonesVariable lists the programs of the phones. A build for ARM takes a new identity only every 10 s. Without the variable, the phones
// run the usual clients, which take one every 2 s on amd64.
const phonesVariable = "ROOTD_ZEROTIER_PHONES"

const (
	identityPause = 10 * time.Second

	firstPingWithin  = 3 * time.Second
	secondPingWithin = 12 * time.Second
	backWithin       = 15 * time.Second
)

// phoneLab is a cluster of three with an upstream, whose root is a real client. Its computers have the cluster's planet.
type phoneLab struct {
	*moonLab
	phones, computers []*whyClient
	foreignRoot       *internet.Site

	mu      sync.Mutex           // guards what follows
	senders map[vl1.Address]bool // of the packets that have come to the foreign root
	relayed map[vl1.Address]int  // by members, by sender
	asleep  map[*internet.Site]bool
	figures map[string][]time.Duration
}

// newPhoneLab gives every other phone, and every other computer, a strict NAT. Each pair of them takes the other version.
func newPhoneLab(t *testing.T, bin binaries, phones, computers int) *phoneLab {
	t.Helper()
	versions := testenv.ZeroTier(t)
	ofComputers := []string{versions.One, versions.Other}
	ofPhones := strings.Fields(cmp.Or(os.Getenv(phonesVariable), strings.Join(ofComputers, " ")))
	l := &phoneLab{
		moonLab: &moonLab{whyLab: &whyLab{T: t, bin: bin, first: bin, dir: t.TempDir()}},
		senders: map[vl1.Address]bool{}, relayed: map[vl1.Address]int{}, asleep: map[*internet.Site]bool{}, figures: map[string][]time.Duration{},
	}
	l.internet = &internet.Internet{Pass: l.observe}
	site := func(name string, x float64) *internet.Site {
		place := internet.Place{X: x, Line: 1}
		s, err := l.internet.AddSite(t.Context(), name, place, place)
		l.must(err)
		return s
	}
	for i := range 3 {
		l.members = append(l.members, site(fmt.Sprint("m", i+1), 20*float64(i)))
	}
	l.foreignRoot = site("foreign-root", 70)
	add := func(name string, count int, programs []string, x func(i int) float64) (all []*whyClient) {
		for i := range count {
			nat := []internet.NAT{internet.Ordinary, internet.Strict}[i%2]
			home, err := internet.AddHome(t.Context(), site(fmt.Sprint(name, i), x(i)), nat, true, false)
			l.must(err)
			c := l.newClient(home, programs[i/2%len(programs)], fmt.Sprint("10.99.0.", 10+len(l.clients)))
			c.name = home.Name
			all, l.clients = append(all, c), append(l.clients, c)
		}
		return all
	}
	l.phones = add("phone", phones, ofPhones, func(int) float64 { return 42 })
	l.computers = add("computer", computers, ofComputers, func(i int) float64 { return float64(i % 3 * 20) })
	var running sync.WaitGroup
	running.Go(func() { _ = l.internet.Run(t.Context()) })
	t.Cleanup(running.Wait)

	l.startForeignRoots(versions.One, []*internet.Site{l.foreignRoot})
	for i := range l.members {
		l.startMember(i)
	}
	l.await("both followers vote", func() bool { return strings.Count(l.ctl("member", "list"), " voter") == len(l.members)-1 })
	l.ctl("upstream", "set", l.planet)
	l.createIPv4Network()
	for _, c := range l.clients {
		l.startClient(c, l.planetOf(c))
		l.ctl("network", "device", "authorize", "home", c.address, "--yes")
		l.setDevice(c, "--address", c.ip)
	}
	for _, c := range l.clients {
		l.awaitAddress(c)
	}
	t.Cleanup(l.report)
	return l
}

func (l *phoneLab) planetOf(c *whyClient) string {
	if slices.Contains(l.phones, c) {
		return l.planet
	}
	return filepath.Join(l.dir, "m1")
}

func (l *phoneLab) awaitAddress(c *whyClient) {
	l.Helper()
	l.await(c.name+" has its address", func() bool { return strings.Contains(l.sh(c.Machine, "ip -o address"), " "+c.ip+"/") })
}

func (l *phoneLab) observe(p *internet.Packet) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if head, err := vl1.ParsePacket(p.Payload); p.UDP && err == nil && !vl1.IsFragment(p.Payload) {
		if p.To == l.foreignRoot {
			l.senders[head.Source()] = true
		} else if slices.Contains(l.members, p.From) && p.Source.Port() == 9993 {
			l.relayed[head.Source()]++
		}
	}
	return !l.asleep[p.From] && !l.asleep[p.To]
}

// firstPing returns the time until a ping is answered, or a minute.
func (l *phoneLab) firstPing(from *whyClient, ip string) time.Duration {
	const limit = time.Minute
	began := time.Now()
	for time.Since(began) < limit {
		// With a deadline, ping goes on until it has an answer. It ends earlier if ARP fails.
		if _, err := from.Run(l.Context(), "", "ping", "-n", "-c", "1", "-i", "0.2", "-w", "5", ip); err == nil {
			return time.Since(began)
		}
	}
	return limit
}

// measure records the time until the first ping.
func (l *phoneLab) measure(what string, goal time.Duration, from, to *whyClient, since time.Time) {
	l.record(what, time.Since(since)+l.firstPing(from, to.ip), goal, from, to)
}

// record judges a time by its goal. A busy machine gets one more turn of the phone.
func (l *phoneLab) record(what string, took, goal time.Duration, from, to *whyClient) {
	if os.Getenv("ROOTD_IDLE_MACHINE") == "" {
		goal += identityPause
	}
	if took > goal {
		l.Errorf("%s: %s reaches %s after %v, and the goal is %v", what, from.name, to.name, took, goal)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.figures[what] = append(l.figures[what], took.Round(100*time.Millisecond))
}

// eachPhone runs f for all phones at once.
func (l *phoneLab) eachPhone(f func(i int, phone *whyClient)) {
	var all sync.WaitGroup
	for i, phone := range l.phones {
		all.Go(func() { f(i, phone) })
	}
	all.Wait()
}

func (l *phoneLab) report() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(l.figures)) {
		times := slices.Sorted(slices.Values(l.figures[what]))
		l.Logf("figure: %s: median %v, longest %v, of %d", what, times[len(times)/2], times[len(times)-1], len(times))
	}
	for _, c := range l.clients {
		if isPhone := slices.Contains(l.phones, c); l.senders[addressOf(l.T, c)] != isPhone {
			l.Errorf("the foreign root has packets of %s: %v", c.name, !isPhone)
		}
	}
}

func addressOf(t *testing.T, c *whyClient) vl1.Address {
	t.Helper()
	a, err := vl1.ParseAddress(c.address)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// keepPinging makes a device ping another one for a while, in which it must be answered in the end.
func (l *phoneLab) keepPinging(from, to *whyClient, d time.Duration) {
	const perSecond = 5
	if len(l.roundTrips(from, to, int(d.Seconds()*perSecond))) == 0 {
		l.Errorf("%s does not reach %s", from.name, to.name)
	}
}

func natOf(i int) string { return []string{"ordinary", "strict"}[i%2] }

// TestPhonesMeetComputers times the first pings between phones and the 30 computers of their network.
func TestPhonesMeetComputers(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	const rounds = 5
	l := newPhoneLab(t, bin, 4, 30)
	defer l.explainPhones()
	l.eachPhone(func(i int, phone *whyClient) {
		var strangers []*whyClient // behind its kind of NAT; the phones begin at different ones, because many phones make a computer popular
		for k := range 3 * rounds {
			strangers = append(strangers, l.computers[(2*(k+i/2*rounds)+i%2)%len(l.computers)])
		}
		for round := range slices.Chunk(strangers, 3) {
			first, second, caller := round[0], round[1], round[2]
			l.measure("the phone begins, "+natOf(i), firstPingWithin, phone, first, time.Now())
			l.measure("a second computer in a row, "+natOf(i), secondPingWithin, phone, second, time.Now())
			l.keepPinging(phone, second, identityPause)
			l.measure("the computer begins, "+natOf(i), firstPingWithin, caller, phone, time.Now())
			l.keepPinging(caller, phone, identityPause)
		}
	})
}

func (l *phoneLab) explainPhones() {
	if !l.Failed() {
		return
	}
	for _, phone := range l.phones {
		l.Log(l.ctlAt(0, "network", "device", "show", "home", phone.address))
		l.Log(l.cli(phone, "peers"))
	}
}

// TestPhonesComeBack has phones that ping a computer, and phones that a computer pings, go through changes.
func TestPhonesComeBack(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	const pairs = 10
	l := newPhoneLab(t, bin, pairs, pairs)
	defer l.explainPhones()
	ends := func(i int) (from, to *whyClient) {
		if i%3 == 0 {
			return l.computers[i], l.phones[i]
		}
		return l.phones[i], l.computers[i]
	}
	// A change costs most when the pair has a direct path, and its home has had the time to make itself seem far.
	after := func(what string, since time.Time) {
		l.eachPhone(func(i int, _ *whyClient) {
			from, to := ends(i)
			l.measure(what, backWithin, from, to, since)
			l.keepPinging(from, to, 30*time.Second)
		})
	}
	after("the first contact", time.Now())
	for i := 0; i < pairs; i += 2 {
		l.await("ordinary NATs give a direct path", func() bool { return l.isUnrelayed(l.phones[i], l.computers[i]) })
	}

	began := time.Now()
	for _, phone := range l.phones {
		l.must(phone.Router.Renumber(t.Context()))
	}
	after("a new address", began)

	upgrading, upgraded := context.WithCancel(t.Context())
	var pinging sync.WaitGroup
	pinging.Go(func() {
		l.eachPhone(func(i int, _ *whyClient) {
			from, to := ends(i)
			var longest time.Duration
			for wait.For(upgrading, 200*time.Millisecond) {
				longest = max(longest, l.firstPing(from, to.ip))
			}
			l.record("during an upgrade", longest, backWithin, from, to)
		})
	})
	_, err := l.ctlAt(0, "restart", "--settle", "2s", "--force", "--yes")
	upgraded()
	pinging.Wait()
	l.must(err)
	after("after an upgrade", time.Now())

	l.eachPhone(func(_ int, phone *whyClient) {
		phone.Process.Kill()
		l.must(os.RemoveAll(filepath.Join(phone.Dir, "peers.d")))
		startNode(t, &phone.Node, l.planet, zerotier.Home{})
	})
	after("a restart without the cache", time.Now())

	l.sleepPhones(5 * time.Minute)
	after("a sleep of five minutes", time.Now())

	l.await("the phones are at their nearest server", func() bool { return strings.Count(l.ctl("upstream", "devices"), " m3 ") == pairs })
	after("without a change", time.Now())
	l.must(l.members[2].Signal(syscall.SIGKILL))
	after("the death of the phone's server", time.Now())
}

// isUnrelayed reports whether pings pass that no member relays.
func (l *phoneLab) isUnrelayed(phone, computer *whyClient) bool {
	const pings = 10
	before := l.relayedFrom(phone) + l.relayedFrom(computer)
	answered := len(l.roundTrips(phone, computer, pings))
	return answered == pings && l.relayedFrom(phone)+l.relayedFrom(computer)-before < pings/2
}

func (l *phoneLab) relayedFrom(c *whyClient) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.relayed[addressOf(l.T, c)]
}

// sleepPhones stops their clients. Nothing arrives meanwhile, as at a radio that is off.
func (l *phoneLab) sleepPhones(d time.Duration) {
	set := func(isAsleep bool, signal syscall.Signal) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, phone := range l.phones {
			l.asleep[phone.Router] = isAsleep
			l.must(phone.Process.Signal(signal))
		}
	}
	set(true, syscall.SIGSTOP)
	wait.For(l.Context(), d) // the length of the fault
	set(false, syscall.SIGCONT)
}

// TestPhonesReachAllOfANetwork has what a network offers besides pings, and what it refuses.
func TestPhonesReachAllOfANetwork(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	l := newPhoneLab(t, bin, 4, 4)
	defer l.explainPhones()
	phone, stranger, nas, gateway := l.phones[1], l.phones[3], l.computers[1], l.computers[3]
	reaches := func(what string, from *whyClient, ip string) {
		t.Helper()
		took := l.firstPing(from, ip)
		t.Logf("figure: %s after %v", what, took.Round(100*time.Millisecond))
		if took > 2*identityPause+firstPingWithin {
			t.Errorf("%s does not reach %s", from.name, what)
		}
	}
	l.listen(nas.Machine, 9100)
	if d := l.why(connection{phone, nas.address, nas.ip, "tcp/9100"}); !d.OK {
		t.Errorf("why does not join a pair: %+v", d)
	}
	l.ctl("network", "device", "name", "home", nas.address, "nas")
	if shown := l.ctl("network", "device", "show", "home", phone.address); !regexp.MustCompile(`upstream's(?s:.*)joined with +nas`).MatchString(shown) {
		t.Errorf("device show lacks the planet or the pair:\n%s", shown)
	}
	l.sh(phone.Machine, "ping -c 1 -w 5 -s 2700 "+nas.ip) // in fragments

	l.ctl("network", "set", "home", "--add-route", "fd99::/64")
	l.setDevice(l.phones[0], "--address", l.phones[0].ip, "--address", "fd99::1")
	l.setDevice(l.computers[0], "--address", l.computers[0].ip, "--address", "fd99::2")
	reaches("an assigned IPv6 address", l.phones[0], "fd99::2")

	l.sh(gateway.Machine, "ip address add 192.168.77.5/32 dev lo")
	l.ctl("network", "set", "home", "--add-route", "192.168.77.0/24 through "+gateway.address, "--yes")
	reaches("a host behind a gateway", l.phones[2], "192.168.77.5")

	exit := l.computers[2]
	l.sh(exit.Machine, "ip address add 46.0.0.5/32 dev lo") // the internet of the lab has no such site
	l.cli(l.phones[2], "set "+l.network+" allowDefault=1")
	l.ctl("network", "set", "home", "--add-route", "internet through "+exit.address, "--yes")
	reaches("a host behind an exit node", l.phones[2], "46.0.0.5")

	l.ctl("network", "set", "home", "--add-assign", "rfc4193")
	id, err := vl2.ParseNetworkID(l.network)
	l.must(err)
	reaches("a computed IPv6 address", l.computers[2], id.RFC4193(addressOf(t, l.phones[0])).Addr().String())

	reaches("a computer, before it becomes a stranger", stranger, nas.ip)
	l.ctl("network", "device", "block", "home", phone.address, "--yes")
	l.ctl("network", "device", "forget", "home", stranger.address, "--yes")
	l.await("both are out", func() bool { return len(l.roundTrips(phone, nas, 1))+len(l.roundTrips(stranger, nas, 1)) == 0 })
	for _, out := range []*whyClient{phone, stranger} {
		l.sendAs(out, nas)
	}
}

// sendAs sends packets from the machine of a device that is out, as a client would that ignores that, and expects no member to relay them.
func (l *phoneLab) sendAs(out, to *whyClient) {
	l.Helper()
	before := l.relayedFrom(out)
	packet := append(vl1.NewPacket(nil, 1, addressOf(l.T, to), addressOf(l.T, out), vl1.VerbFrame), make([]byte, 100)...)
	vl1.Armor(packet, &vl1.Key{}, vl1.SuiteSalsa)
	for _, m := range l.members {
		conn, err := out.Dial(l.Context(), "udp4", fmt.Sprint(m.IPv4(), ":9993"))
		l.must(err)
		_, err = conn.Write(packet)
		l.must(errors.Join(err, conn.Close()))
	}
	l.roundTrips(to, out, 10)
	if n := l.relayedFrom(out) - before; n > 0 {
		l.Errorf("the members have relayed %d packets of %s", n, out.name)
	}
}
