//go:build !quick

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

func TestWhy(t *testing.T) { stageAllCauses(t, 0) }

func TestWhyInTheOtherDirection(t *testing.T) { stageAllCauses(t, 1) }

// stageAllCauses stages one cause after the other between two real clients behind NATs, of which one is the sender. Each answer of rootctl
// network why is compared with a real ping or connection. A check waits only seconds for the clients, which a busy machine delays longer.
func stageAllCauses(t *testing.T, sender int) {
	t.Helper()
	needsIdleMachine(t)
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	zerotier := testenv.ZeroTier(t)
	one, other := zerotier.One, zerotier.Other
	l := newWhyLab(t, bin, bin, one, other, one, other)
	l.createNetwork()
	l.admit(0)
	l.admit(1)
	from, to := l.clients[sender], l.clients[1-sender]
	s := &whyStage{whyLab: l, from: from, to: to, stranger: l.clients[2+sender]}
	s.ping, s.print = connection{from, to.name, to.ip, "icmp"}, connection{from, to.name, to.ip, "tcp/9100"}
	stages := 0
	for _, stage := range whyStages {
		if only := os.Getenv("WHY_STAGES"); strings.Contains(only, stage.name) || only == "" {
			l.Logf("%s to %s: %s", from.name, to.name, stage.name)
			l.well(s.ping)
			stage.run(s)
			stages++
		}
	}
	t.Logf("figure: %d stages, %d questions, the slowest answer after %.1f s", stages, l.asked, l.slowest.Seconds())
}

// TestWhyBesideRelease: the first member runs the last release, so the cluster has its feature level. Each client reaches only one member.
func TestWhyBesideRelease(t *testing.T) {
	t.Parallel()
	release := os.Getenv("ROOTD_RELEASE")
	if release == "" {
		t.Skip("needs the programs of a release: make long NAME=release")
	}
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	program := testenv.ZeroTier(t).One
	l := newWhyLab(t, bin, binaries{release}, program, program, program)
	l.createNetwork()
	for i, c := range l.clients {
		others := fmt.Sprintf("%v, %v", l.members[(i+1)%3].IPv4(), l.members[(i+2)%3].IPv4())
		l.filter(c.Machine, "output", "ip daddr { "+others+" } drop")
		l.admit(i)
	}
	atOld, from, atNew := l.clients[0], l.clients[1], l.clients[2]
	want := func(to *whyClient, works bool, cause, text string) {
		t.Helper()
		c := connection{from, to.name, to.ip, "icmp"}
		l.await(fmt.Sprint("the ping works: ", works), func() bool { return l.works(c) == works })
		if d := l.whyAt(2, c); d.Cause != cause || !strings.Contains(d.Finding, text) {
			t.Errorf("want %q with %q, got %+v", cause, text, d)
		}
	}
	want(atNew, true, "", "all is well")
	want(atOld, true, "", "all is well")
	l.setRules("drop icmp 8 -1;\naccept;")
	want(atOld, false, admin.CauseRule, "drop in line 1")
	l.filter(atOld.Router.Machine, "forward", "drop")
	want(atOld, false, admin.CauseSilent, atOld.name)
}

// whyStage is the lab with the roles of its clients.
type whyStage struct {
	*whyLab
	from, to    *whyClient
	stranger    *whyClient // has not started
	ping, print connection
}

// Each stage removes its fault at the end.
var whyStages = []struct {
	name string
	run  func(*whyStage)
}{
	{"all is well", (*whyStage).allIsWell},
	{"shut out", func(s *whyStage) {
		s.ctl("network", "device", "deauthorize", "home", s.to.address)
		s.broken(s.ping, admin.CauseNotAuthorized, s.to.name+" is not authorized")
		s.ctl("network", "device", "authorize", "home", s.to.address)
	}},
	{"access ended", func(s *whyStage) {
		s.ctl("network", "device", "authorize", "home", s.from.address, "--for", "2s")
		s.broken(s.ping, admin.CauseAccessEnded, s.from.name)
		s.ctl("network", "device", "authorize", "home", s.from.address, "--for", "never")
	}},
	{"no address", func(s *whyStage) {
		s.setDevice(s.to, "--auto-assign=false", "--remove-address", s.to.ip)
		s.broken(s.ping, admin.CauseNoAddress, s.to.name+" has no IP address")
		s.setDevice(s.to, "--auto-assign", "--address", s.to.ip)
	}},
	{"address not allowed", func(s *whyStage) {
		s.cli(s.to, "set "+s.network+" allowManaged=0")
		s.restart(s.to) // 1.14 keeps its address until then
		s.broken(s.ping, admin.CauseNoAddress, "allowManaged=1")
		s.cli(s.to, "set "+s.network+" allowManaged=1")
		s.restart(s.to)
	}},
	{"no route", func(s *whyStage) { s.broken(s.lanHost("icmp"), admin.CauseNoRoute, "gets no route to") }},
	{"old configuration", func(s *whyStage) {
		undo := s.filter(s.to.Router.Machine, "forward", `iifname "wan" udp length > 600 drop`)
		s.setDevice(s.to, "--address", "10.99.0.99")
		s.broken(connection{s.from, s.to.name, "10.99.0.99", "icmp"}, admin.CauseOldConfig, s.to.name)
		s.setDevice(s.to, "--address", s.to.ip) // first: 1.14 does not take back an address that it has lost in the last second
		undo()
	}},
	{"another planet", (*whyStage).anotherPlanet},
	{"left the network", func(s *whyStage) {
		s.cli(s.to, "leave "+s.network)
		s.broken(s.ping, admin.CauseNotJoined, s.to.name)
		s.cli(s.to, "join "+s.network)
	}},
	{"restart", func(s *whyStage) {
		for range 5 {
			s.restart(s.to)
			s.well(s.ping)
		}
	}},
	{"unplugged", func(s *whyStage) {
		undo := s.filter(s.to.Router.Machine, "forward", "drop")
		s.broken(s.ping, admin.CauseSilent, s.to.name+" does not answer now")
		undo()
	}},
	{"rules", (*whyStage).rules},
	{"policy", (*whyStage).policy},
	{"firewall", (*whyStage).firewall},
	{"gateway", (*whyStage).gateway},
	{"route through devices", (*whyStage).routeThroughDevices},
	{"service", (*whyStage).service},
	{"path that the check restores", (*whyStage).restoredPath},
	{"dead path", (*whyStage).deadPath},
	{"cut-off member", (*whyStage).cutOffMember},
}

func (s *whyStage) allIsWell() {
	s.await("a direct path", func() bool { return s.works(s.ping) && s.isDirect() })
	if d := s.well(s.print); d.Path == nil || d.Path.Relayed {
		s.Errorf("the client has a direct path, but: %+v", d.Path)
	}
	ip := strings.TrimSpace(s.sh(s.to.Machine, `ip -6 -o address show scope global | sed -n 's|.* inet6 \(fd[^/]*\)/.*|\1|p'`))
	s.well(connection{s.from, ip, ip, "icmp"})
	s.broken(connection{s.from, ip, ip, "tcp/9100"}, admin.CauseClosed, "refuses tcp/9100") // the program listens only on IPv4
	table, _ := s.ctlAt(0, "network", "why", "home", s.from.name, s.to.name, "tcp/9100")
	s.Log("\n" + table)
	s.await("the devices have their plain rules again", func() bool { return !s.hasCheckRules(s.from) && !s.hasCheckRules(s.to) })
}

// hasCheckRules reports whether the stored rules of a client are longer than those of a new network.
func (s *whyStage) hasCheckRules(c *whyClient) bool {
	stored, err := os.ReadFile(filepath.Join(c.Dir, "networks.d", s.network+".conf"))
	_, rules, _ := strings.Cut(string(stored), "\nR=")
	rules, _, _ = strings.Cut(rules, "\n")
	return err != nil || len(rules) == 0 || len(rules) > 40
}

// isDirect asks the client of the sender.
func (s *whyStage) isDirect() bool {
	for line := range strings.Lines(s.cli(s.from, "peers")) {
		if strings.HasPrefix(line, s.to.address) {
			return strings.Contains(line, "DIRECT")
		}
	}
	return false
}

// anotherPlanet starts a client of a foreign root. First that is unknown, and then it is the upstream.
func (s *whyStage) anotherPlanet() {
	foreign := filepath.Join(s.dir, "foreign")
	if _, err := os.Stat(foreign); err != nil {
		s.sh(s.outside.Machine, fmt.Sprintf("%s init --data-dir %s --endpoint %v:9993", s.bin.rootctl(), foreign, s.outside.IPv4()))
		s.start(s.outside.Machine, s.bin.rootd(), "-data-dir", foreign)
	}
	s.startClient(s.stranger, foreign)
	s.ctl("network", "device", "authorize", "home", s.stranger.address)
	s.setDevice(s.stranger, "--address", s.stranger.ip) // one from the pool might be one that a later stage needs
	ping := connection{s.stranger, s.to.name, s.to.ip, "icmp"}
	s.broken(ping, admin.CausePlanet, "has never contacted this root")

	s.ctl("upstream", "set", filepath.Join(foreign, "planet"))
	s.ctl("network", "service", "add", "home", "dns", "--address", "10.99.0.53")
	s.well(connection{s.stranger, "dns", "10.99.0.53", "icmp"})
	s.await("the device has settled at a member", func() bool { return s.why(ping).Cause != admin.CauseUnknown })
	s.well(ping)
	s.stranger.Process.Kill()
	s.ctl("network", "service", "remove", "home", "dns", "--yes")
	s.ctl("upstream", "off", "--yes")
}

// cutOffMember asks a member that reaches no other. It may lack the devices, but must not blame them.
func (s *whyStage) cutOffMember() {
	for i, m := range s.members {
		undo := s.filter(m.Machine, "input", "th dport 9995 drop; th sport 9995 drop")
		s.await(m.Name+" has no leader", func() bool {
			status, _ := s.ctlAt(i, "status")
			return strings.Contains(status, "no leader")
		})
		if d := s.whyAt(i, s.ping); d.OK && !s.works(s.ping) || !d.OK && d.Cause != admin.CauseUnknown && s.works(s.ping) {
			s.Errorf("the ping contradicts %+v", d)
		}
		undo()
		s.await("the member is back", func() bool { return strings.Count(s.ctl("member", "list"), " up ") == len(s.members) })
		for asked := range s.members { // each of their connections to it recovers at its own time
			s.await("all is well again", func() bool { return s.whyAt(asked, s.ping).OK })
		}
	}
}

func (s *whyStage) rules() {
	s.setRules("drop dport 9100;\naccept;")
	s.broken(s.print, admin.CauseRule, "drop in line 1")
	s.well(s.ping)
	s.setRules("accept ethertype arp;\naccept dport 9100;\ndrop;")
	s.broken(s.print, admin.CauseRule, "the answer from "+s.to.name)

	// Rules that have no room for the root do not hide the firewall.
	const between = "accept ztsrc %[1]s and ztdest %[2]s and dport 9100;\naccept ztsrc %[2]s and ztdest %[1]s and sport 9100;\n"
	s.setRules("tee -1 1122334455;\naccept ethertype arp;\n" + fmt.Sprintf(between, s.from.address, s.to.address) + "drop;")
	s.well(s.print)
	undo := s.filter(s.to.Machine, "input", "tcp dport 9100 drop")
	s.broken(s.print, admin.CauseFirewall, "drops tcp/9100")
	undo()
	s.setRules(openRules)
}

const openRules = "drop not ethertype ipv4 and not ethertype arp and not ethertype ipv6;\naccept;"

func (s *whyStage) policy() {
	host := s.lanHost("tcp/80")
	lan := strings.TrimSuffix(host.ip, "1") + "0/24"
	stop := s.listen(s.to.Router.Machine, 80)
	s.must(s.to.Sysctl("ipv4/ip_forward", 1))
	s.sh(s.to.Machine, masquerade)
	s.ctl("network", "set", "home", "--add-route", lan+" through "+s.to.address)
	sentence := fmt.Sprintf("%s reaches %s on tcp/9100", s.from.name, s.to.name)
	s.setRules(fmt.Sprintf("%s\n%s reaches %s on tcp/80\n", sentence, s.from.name, lan))
	s.broken(s.ping, admin.CauseRule, fmt.Sprintf("no sentence lets %s reach %s on icmp", s.from.name, s.to.name))
	s.broken(connection{s.to, s.from.name, s.from.ip, "tcp/9100"}, admin.CauseRule, "no sentence lets "+s.to.name)
	s.broken(s.lanHost("icmp"), admin.CauseRule, "no sentence lets "+s.from.name)
	if d := s.well(s.print); !strings.Contains(fmt.Sprint(d.Checks), sentence) {
		s.Errorf("no check names the sentence: %v", d.Checks)
	}
	s.well(host)
	undo := s.filter(s.to.Machine, "input", "tcp dport 9100 drop")
	s.broken(s.print, admin.CauseFirewall, "drops tcp/9100")
	undo()
	stop()
	s.broken(host, admin.CauseClosed, "refuses tcp/80")
	s.setRules(openRules)
	s.ctl("network", "set", "home", "--remove-route", lan)
	s.sh(s.to.Machine, "nft delete table ip gateway")
}

func (s *whyStage) firewall() {
	undo := s.filter(s.to.Machine, "input", "ip saddr "+s.from.ip+" icmp type echo-request drop")
	s.broken(s.ping, admin.CauseFirewall, "a firewall on "+s.to.name+" drops icmp")
	s.well(s.print)
	undo()
	undo = s.filter(s.to.Machine, "input", "tcp dport 9100 reject with icmpx admin-prohibited")
	s.broken(s.print, admin.CauseFirewall, "rejects tcp/9100")
	undo()
	s.broken(connection{s.from, s.to.name, s.to.ip, "tcp/631"}, admin.CauseClosed, "refuses tcp/631")

	undo = s.filter(s.from.Machine, "output", "tcp dport 9100 drop")
	s.broken(s.print, admin.CauseUnknown, "its firewall drops a test packet of tcp/9100")
	undo()
	undo = s.filter(s.from.Machine, "output", "ip daddr "+s.to.ip+" drop")
	s.broken(s.ping, admin.CauseUnknown, s.from.name+" ignores test packets")
	undo()
}

// lanHost is the router in the home of the second client.
func (s *whyStage) lanHost(protocol string) connection {
	ip := strings.Fields(s.sh(s.to.Machine, "ip -4 route show default"))[2]
	return connection{s.from, ip, ip, protocol}
}

const masquerade = `nft 'table ip gateway { chain out { type nat hook postrouting priority 100; oifname "eth0" masquerade; }; }'`

func (s *whyStage) gateway() {
	host := s.lanHost("icmp")
	lan := strings.TrimSuffix(host.ip, "1") + "0/24"
	s.must(s.to.Sysctl("ipv4/ip_forward", 0))
	s.ctl("network", "set", "home", "--add-route", lan+" via "+s.to.ip)
	s.await("the route", func() bool { return strings.Contains(s.sh(s.from.Machine, "ip route"), lan) })
	s.broken(host, admin.CauseGateway, "does not forward")
	s.must(s.to.Sysctl("ipv4/ip_forward", 1))
	s.broken(host, admin.CauseHost, "routes packets, but")
	s.sh(s.to.Machine, masquerade)
	s.well(host)
	absent := host.ip + "77"
	s.broken(connection{s.from, absent, absent, "icmp"}, admin.CauseHost, absent)

	undo := s.filter(s.to.Router.Machine, "forward", "drop")
	s.broken(host, admin.CauseGateway, "the gateway to "+lan+" is down: "+s.to.name+" does not answer now")
	undo()
	s.well(host)

	// A client takes no default route until its user allows that. The server answers only the address of the gateway.
	server := s.outside.IPv4().String()
	undo = s.filter(s.outside.Machine, "input", fmt.Sprintf("ip saddr != %v drop", s.to.Router.IPv4()))
	s.ctl("network", "set", "home", "--add-route", "0.0.0.0/0 via "+s.to.ip, "--remove-route", lan)
	s.broken(connection{s.from, server, server, "icmp"}, admin.CauseNoRoute, "allowDefault=1")
	undo()
	s.ctl("network", "set", "home", "--remove-route", "0.0.0.0/0")
	s.sh(s.to.Machine, "nft delete table ip gateway")
}

// routeThroughDevices has a route that names its gateway, which members probe.
func (s *whyStage) routeThroughDevices() {
	host := s.lanHost("icmp")
	lan := strings.TrimSuffix(host.ip, "1") + "0/24"
	s.must(s.to.Sysctl("ipv4/ip_forward", 1))
	s.sh(s.to.Machine, masquerade)
	s.ctl("network", "set", "home", "--add-route", lan+" through "+s.to.address+" for "+s.to.name)
	s.broken(host, admin.CauseNoRoute, "is only for "+s.to.name)
	s.ctl("network", "set", "home", "--remove-route", lan)
	s.ctl("network", "set", "home", "--add-route", lan+" through "+s.to.address)
	s.well(host)

	// A check must not take the route away, not even for a moment.
	monitor := s.start(s.from.Machine, "ip", "monitor", "route")
	s.well(host)
	s.well(s.ping)
	monitor.Kill()
	if changes := monitor.Output(); strings.Contains(changes, lan) {
		s.Errorf("the routes of the sender have changed:\n%s", changes)
	}

	undo := s.filter(s.to.Router.Machine, "forward", "drop")
	s.broken(host, admin.CauseGateway, "the gateway to "+lan+" is down")
	undo()
	s.well(host)
	s.ctl("network", "device", "deauthorize", "home", s.to.address)
	s.broken(host, admin.CauseGateway, s.to.name+" is not authorized")
	s.ctl("network", "device", "authorize", "home", s.to.address)
	s.ctl("network", "set", "home", "--remove-route", lan)
	s.sh(s.to.Machine, "nft delete table ip gateway")
}

func (s *whyStage) service() {
	const ip = "10.99.0.200"
	stop := s.listen(s.outside.Machine, 8080)
	s.ctl("network", "service", "add", "home", "web", "--address", ip, "--to", fmt.Sprintf("80=%v:8080/tcp", s.outside.IPv4()))
	web := connection{s.from, "web", ip, "tcp/80"}
	s.well(web)
	s.well(connection{s.from, ip, ip, "icmp"})
	s.well(s.print)
	s.broken(connection{s.from, "web", ip, "tcp/81"}, admin.CauseClosed, "no forward for tcp/81")
	stop()
	s.broken(web, admin.CauseHost, "connection refused")
	s.ctl("network", "service", "remove", "home", "web", "--yes")
}

// restoredPath leaves the sender with a direct path that the receiver's router has forgotten. Resets are off, as if one were lost.
//
// Each client has one port meanwhile. The second one changes at each start. If the root used it, the receiver would count as roaming, and
// have the sender reset. If the sender used it, it could prefer that dead path to the one that the check opens.
func (s *whyStage) restoredPath() {
	for _, c := range []*whyClient{s.from, s.to} {
		c.hasOnePort = true
		s.restart(c)
	}
	s.await("a direct path", func() bool { return s.works(s.ping) && s.isDirect() })
	s.awaitDueIntroduction() // the check restores the path by one
	rate := strings.TrimSpace(s.ctl("config", "get", "rescue_rate"))
	s.ctl("config", "set", "rescue_rate", "0")
	s.to.Process.Kill()
	s.sh(s.to.Router.Machine, "conntrack -F")
	s.restart(s.to)
	s.await("the receiver has its configuration", func() bool { return strings.Contains(s.cli(s.to, "listnetworks"), " OK ") })
	if s.works(s.ping) {
		s.Fatal("the sender has found a new path by itself")
	}
	if d := s.whyWhenSettled(s.ping); d.Cause != admin.CausePath || !strings.Contains(d.Finding, "have restored the path") {
		s.Errorf("want the dead path that the check has found, got %+v", d)
	}
	s.ctl("config", "set", "rescue_rate", rate)
	s.from.hasOnePort, s.to.hasOnePort = false, false // without a restart, whose resets would end the fault of the next stage
}

// awaitDueIntroduction waits until the members would introduce the sender and the receiver again. The two ping meanwhile.
func (s *whyStage) awaitDueIntroduction() {
	counts, since := s.introductions(), time.Now()
	s.await("a whole interval without an introduction", func() bool {
		if latest := s.introductions(); !slices.Equal(latest, counts) {
			counts, since = latest, time.Now()
		}
		return s.works(s.ping) && time.Since(since) > packetpath.DefaultLimits().IntroductionInterval
	})
}

// introductions returns the line of each member's metrics that counts them.
func (s *whyStage) introductions() (lines []string) {
	counter := regexp.MustCompile(`(?m)^rootd_introduction_pairs_total .*`)
	for _, m := range s.members {
		metrics, err := m.Get(s.Context(), "http://127.0.0.1:9994/metrics")
		s.must(err)
		line := counter.Find(metrics)
		if line == nil {
			s.Fatalf("the metrics of %s lack %s", m.Name, counter)
		}
		lines = append(lines, string(line))
	}
	return lines
}

// deadPath blocks the direct path. Both devices still answer the root, and have all they need. Later they fall back to the relay.
func (s *whyStage) deadPath() {
	s.await("a direct path", func() bool { return s.works(s.ping) && s.isDirect() })
	peer := s.from.Router.IPv4()
	undo := s.filter(s.to.Router.Machine, "forward", fmt.Sprintf("ip saddr %[1]v drop; ip daddr %[1]v drop", peer))
	s.broken(s.ping, admin.CausePath, "do not arrive")
	for _, c := range []*whyClient{s.from, s.to} {
		s.restart(c)
	}
	if d := s.well(s.ping); d.Path == nil || !d.Path.Relayed || len(d.Path.Members) == 0 || s.isDirect() {
		s.Errorf("the clients are relayed, but: %+v", d.Path)
	} else {
		s.Logf("%+v", d.Path)
	}
	undo()
}
