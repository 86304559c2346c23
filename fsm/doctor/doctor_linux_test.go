package doctor_test

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/doctor"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

// TestBrokenNetworks breaks the path to a root in many different ways. The user's machine and the roots' machine are separate network
// namespaces. The first finding must name the cause.
func TestBrokenNetworks(t *testing.T) {
	if testing.Short() {
		t.Skip("needs some seconds")
	}
	if !inNamespace(t) {
		return
	}
	w := newWorld(t)
	day := uint64(24 * time.Hour / time.Millisecond)
	for _, c := range []struct {
		name   string
		v6     bool                    // the root has an IPv6 address, too
		ports  []uint16                // of the root; 9993 if there are none
		hosts  int                     // number of machines, with one member each; default 1
		via    int                     // the link to the root; link 1 drops packets of more than 1400 bytes
		roots  func(host int, r *root) // changes a member
		breaks func(*place)            // breaks the network
		want   string                  // kind of the first finding, "" = none
		text   string                  // expected in the finding's text
	}{
		{name: "all is well", v6: true, ports: []uint16{9993, 443}, hosts: 3},
		{name: "UDP is blocked", hosts: 2, breaks: func(p *place) { p.drop("ipproto udp") }, want: "udp", text: "TCP passes"},
		{name: "only one port passes", ports: []uint16{9993, 443}, breaks: func(p *place) { p.drop("ipproto udp dport 9993") }, want: "port", text: ":9993, but to port 443"},
		{name: "the firewall here", breaks: func(p *place) { p.refuse("ipproto udp") }, want: "firewall", text: "this machine"},
		{name: "nothing answers", v6: true, breaks: func(p *place) { p.drop("") }, want: "unreachable"},
		{name: "no route", via: 2, roots: func(_ int, r *root) { r.down = true }, want: "offline"},
		{name: "rootd is down", roots: func(_ int, r *root) { r.down = true }, want: "down", text: "nothing listens"},
		{name: "one member is down", v6: true, hosts: 2, roots: func(host int, r *root) { r.down = host == 1 }, want: "endpoint", text: "Nothing listens"},
		{name: "IPv6 does not work", v6: true, breaks: func(p *place) { p.drop6("") }, want: "ipv6", text: "does not work"},
		{name: "UDP over IPv6 is blocked", v6: true, breaks: func(p *place) { p.drop6("ipproto udp") }, want: "ipv6", text: "UDP over IPv6 is blocked"},
		{name: "large packets are lost", via: 1, want: "mtu", text: "more than 1380 bytes"},
		{name: "symmetric NAT", hosts: 2, roots: func(_ int, r *root) { r.nat = true }, want: "nat"},
		{name: "a proxy for IPv6", v6: true, roots: func(_ int, r *root) { r.proxy = true }, want: "proxy", text: "sees this machine as 172.17.0.1"},
		{name: "the clock here", hosts: 2, roots: func(_ int, r *root) { r.clock = time.Hour }, want: "clock", text: "this machine is wrong: it is 1h0m0s behind"},
		{name: "the clock of a member", hosts: 3, roots: func(host int, r *root) { r.clock = time.Duration(host/2) * -time.Hour }, want: "clock", text: "server m2 is wrong: it is 1h0m0s behind"},
		{name: "an old planet", roots: func(_ int, r *root) { r.planet += day }, want: "planet", text: "the roots have one from"},
		{name: "servers have different planets", hosts: 2, roots: func(host int, r *root) { r.planet += uint64(host) * day }, want: "planet", text: "different"},
		{name: "the planet of a root that was made again", roots: func(_ int, r *root) { r.world++ }, want: "planet", text: "another planet"},
	} {
		p := w.place(c.via)
		planet := &vl1.World{Type: vl1.WorldPlanet, ID: 7, Timestamp: uint64(time.Now().UnixMilli())}
		of := vl1.Root{Identity: w.root.Identity}
		for host := range max(1, c.hosts) {
			for _, at := range p.endpoints(host, c.v6, c.ports) {
				r := &root{world: planet.ID, planet: planet.Timestamp, member: fmt.Sprint("m", host)}
				if c.roots != nil {
					c.roots(host, r)
				}
				w.serve(r, at)
				of.Endpoints = append(of.Endpoints, at)
			}
		}
		planet.Roots = append(planet.Roots, of)
		if c.breaks != nil {
			c.breaks(p)
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r, err := doctor.Examine(t.Context(), doctor.Options{Planet: planet, Identity: w.user})
			if err != nil {
				t.Fatal(err)
			}
			kind, text := "", ""
			if len(r.Findings) > 0 {
				kind, text = r.Findings[0].Kind, r.Findings[0].Text
			}
			if kind != "" && !slices.Contains(doctor.Kinds, kind) {
				t.Errorf("%s is missing in Kinds", kind)
			}
			if kind != c.want || !strings.Contains(text, c.text) || len(r.Findings) > 1 {
				t.Errorf("found %+v\nwant %s: %s\n%+v", r.Findings, c.want, c.text, r.Endpoints)
			}
		})
	}
}

// TestPortTaken: another program uses the port of rootd, or that of a client.
func TestPortTaken(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	run(t, "ip link set lo up")
	dir, client := filepath.Join(t.TempDir(), "rootd"), t.TempDir()
	id, err := vl1.NewHasher().Generate()
	if err != nil {
		t.Fatal(err)
	}
	d, err := datadir.OpenOrCreate(dir, datadir.Options{Name: "m1", Endpoints: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9993")}, Identity: id, Now: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	examine := func(o doctor.Options) string {
		o.Identity = id
		r, err := doctor.Examine(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		var texts []string
		for _, f := range r.Findings {
			texts = append(texts, f.Kind+": "+f.Text)
		}
		return strings.Join(texts, "\n")
	}
	member := doctor.Options{Member: stopped{}, Machine: doctor.Machine{DataDir: dir}}
	device := doctor.Options{Machine: doctor.Machine{Client: client}}
	if got := examine(member); got != "rootd: rootd does not run on this machine." {
		t.Errorf("found %s", got)
	}
	if got := examine(device); !strings.Contains(got, "does not run") || !strings.Contains(got, "ZeroTier's own roots") {
		t.Errorf("found %s", got)
	}
	c, err := net.ListenUDP("udp", &net.UDPAddr{Port: 9993})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	taken := fmt.Sprintf("(process %d) has UDP port 9993", os.Getpid())
	for _, o := range []doctor.Options{member, device} {
		if got := examine(o); !strings.HasPrefix(got, "port-taken: ") || !strings.Contains(got, taken) {
			t.Errorf("found %s\nwant %s", got, taken)
		}
	}
}

// inNamespace runs the current test again in a network namespace of its own, and reports whether the caller is that copy.
func inNamespace(t *testing.T) bool {
	t.Helper()
	testenv.Program(t, "ip")
	return testenv.InNamespaces(t, syscall.CLONE_NEWNET, "-test.parallel=32") // the cases mostly wait
}

func run(t *testing.T, command string) {
	t.Helper()
	args := strings.Fields(command)
	if said, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, said)
	}
}

// world is the roots' machine. The test itself runs in the namespace of the user's machine.
type world struct {
	*testing.T
	user, root *vl1.SecretIdentity
	far        chan func() // run in the namespace of the root
	places     int
}

// place is the address range of one test case.
type place struct {
	*world
	v4, v6 string // networks, without the length of the prefix
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, far: make(chan func())}
	for _, id := range []**vl1.SecretIdentity{&w.user, &w.root} {
		var err error
		if *id, err = vl1.NewHasher().Generate(); err != nil {
			t.Fatal(err)
		}
	}
	thread := make(chan int)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
		}
		thread <- unix.Gettid()
		for f := range w.far {
			f()
		}
	}()
	id := <-thread
	run(t, "ip link set lo up")
	for via := range 2 {
		run(t, fmt.Sprintf("ip link add v%d type veth peer name eth%d netns %d", via, via, id))
		run(t, fmt.Sprintf("ip addr add 10.9%d.0.1/24 dev v%d", via, via))
		run(t, fmt.Sprintf("ip addr add fd9%d::1/64 dev v%d nodad", via, via))
		run(t, fmt.Sprintf("ip link set v%d up", via))
		w.there(fmt.Sprintf("ip addr add 10.9%d.0.2/24 dev eth%d", via, via))
		w.there(fmt.Sprintf("ip addr add fd9%d::2/64 dev eth%d nodad", via, via))
		w.there(fmt.Sprintf("ip link set eth%d up", via))
		run(t, fmt.Sprintf("ip route add 10.10%d.0.0/16 via 10.9%d.0.2", via, via))
		run(t, fmt.Sprintf("ip route add fd1%d::/16 via fd9%d::2", via, via))
	}
	w.there("ip link set lo up")
	w.there("ip link set eth1 mtu 1380")               // it drops larger packets, and reports nothing
	w.there("ip route add local 10.100.0.0/15 dev lo") // it has all of these addresses
	w.there("ip route add local fd10::/15 dev lo")
	for _, family := range []string{"-4", "-6"} {
		w.there("ip " + family + " rule add pref 100 lookup local") // so that rules of a firewall come first
		w.there("ip " + family + " rule del pref 0")
	}
	return w
}

// there runs a command at the machine of the root.
func (w *world) there(command string) {
	w.Helper()
	done := make(chan struct{})
	w.far <- func() {
		defer close(done)
		args := strings.Fields(command)
		if said, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			w.Errorf("%s: %v\n%s", command, err, said)
		}
	}
	<-done
}

// place returns addresses that no other case has.
func (w *world) place(via int) *place {
	w.places++
	return &place{world: w, v4: fmt.Sprintf("10.10%d.%d.0", via, w.places), v6: fmt.Sprintf("fd1%d:%x::", via, w.places)}
}

func (p *place) endpoints(host int, v6 bool, ports []uint16) (all []netip.AddrPort) {
	addrs := []string{fmt.Sprintf("%s%d", strings.TrimSuffix(p.v4, "0"), host+1)}
	if v6 {
		addrs = append(addrs, fmt.Sprintf("%s%x", p.v6, host+1))
	}
	if len(ports) == 0 {
		ports = []uint16{9993}
	}
	for _, a := range addrs {
		for _, port := range ports {
			all = append(all, netip.AddrPortFrom(netip.MustParseAddr(a), port))
		}
	}
	return all
}

// drop makes the machine of the root lose packets to this place.
func (p *place) drop(what string) {
	p.there("ip rule add pref 1 iif eth0 to " + p.v4 + "/24 " + what + " blackhole")
	p.drop6(what)
}

func (p *place) drop6(what string) {
	p.there("ip -6 rule add pref 1 iif eth0 to " + p.v6 + "/64 " + what + " blackhole")
}

// refuse makes the machine of the user refuse to send to this place.
func (p *place) refuse(what string) {
	run(p.T, "ip rule add pref 1 to "+p.v4+"/24 "+what+" prohibit")
}

// root simulates one socket of a member.
type root struct {
	member        string
	world, planet uint64
	clock         time.Duration // how far its clock is ahead
	down          bool          // no socket
	nat           bool          // simulate a symmetric NAT: each socket reports a different port
	proxy         bool          // simulate a proxy that passes IPv6 on as IPv4
}

func (w *world) serve(r *root, at netip.AddrPort) {
	w.Helper()
	if r.down {
		return
	}
	var conn *net.UDPConn
	var err error
	done := make(chan struct{})
	w.far <- func() {
		defer close(done)
		l := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1) })
		}}
		var c net.PacketConn
		if c, err = l.ListenPacket(w.Context(), "udp", at.String()); err == nil {
			conn = c.(*net.UDPConn)
		}
	}
	if <-done; err != nil {
		w.Fatal(err)
	}
	var wg sync.WaitGroup
	w.Cleanup(func() {
		conn.Close()
		wg.Wait()
	})
	key, err := w.root.Agree(&w.user.Key)
	if err != nil {
		w.Fatal(err)
	}
	wg.Go(func() {
		proved := map[netip.AddrPort]bool{}
		buf := make([]byte, vl1.MaxPacket)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(buf)
			if err != nil {
				return
			}
			p, err := vl1.ParsePacket(buf[:n])
			if err != nil || vl1.Dearmor(p, &key) != nil {
				continue
			}
			send := func(v vl1.Verb, fill func(vl1.Packet) vl1.Packet) {
				out := fill(vl1.NewPacket(nil, uint64(time.Now().UnixNano()), w.user.Address, w.root.Address, v))
				vl1.Armor(out, &key, vl1.SuiteSalsa)
				_, _ = conn.WriteToUDPAddrPort(out, from)
			}
			switch p.Verb() {
			case vl1.VerbHello:
				ok := vl1.OKHello{Protocol: 11, Major: 1, SeenAt: from}
				if r.nat {
					last := at.Addr().As4()[3]
					ok.SeenAt = netip.AddrPortFrom(netip.MustParseAddr("198.51.100.7"), 20000+uint16(last))
				}
				if r.proxy && at.Addr().Is6() {
					ok.SeenAt = netip.AddrPortFrom(netip.MustParseAddr("172.17.0.1"), from.Port())
				}
				if proved[from] {
					ok.Report = &vl1.RootReport{Clock: uint64(time.Now().Add(r.clock).UnixMilli()), PlanetID: r.world, PlanetTimestamp: r.planet, Member: r.member}
				}
				send(vl1.VerbOK, func(out vl1.Packet) vl1.Packet { return vl1.AppendOKHello(out, p.ID(), &ok) })
				send(vl1.VerbEcho, func(out vl1.Packet) vl1.Packet { return out })
			case vl1.VerbEcho:
				send(vl1.VerbOK, func(out vl1.Packet) vl1.Packet { return vl1.AppendOKEcho(out, p.ID(), p.Payload()) })
			case vl1.VerbOK:
				proved[from] = true
			}
		}
	})
}
