package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
	"github.com/rootd/rootd/transport/wait"
)

// policyLab is a root, and six real clients behind routers. Two of these have a strict NAT.
type policyLab struct {
	*testing.T
	rootctl string
	data    string // directory of the root
	api     *admin.Client
	id      vl2.NetworkID
	clients []*policyClient

	redirected int // of the frames

	frames, passed, connections, opened, explained, diagnosed int
}

type policyClient struct {
	*internet.Home
	address vl1.Address
	owner   string
	node    zerotier.Node
	tap     *frameTap
}

// The times in which a change of rights must take effect: see docs/internals/controller.md. They need an idle machine.
const (
	rightsHoldWithin           = 3 * time.Second
	rightsWithRoutesHoldWithin = 15 * time.Second // a client reads no packets while it removes routes
)

// TestPolicyOnRealClients applies random policies with random devices. Between all pairs it sends random frames and opens connections, and
// compares what arrives with the model of the sentences.
func TestPolicyOnRealClients(t *testing.T) {
	needsIdleMachine(t)
	testenv.ZeroTier(t)
	bin, inside := isolatedAsRoot(t, []string{"nft"}, nil)
	if !inside {
		return
	}
	policies, err := strconv.ParseUint(cmp.Or(os.Getenv("ROOTD_POLICIES"), "10"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	l := newPolicyLab(t, bin)
	addresses := l.addresses()
	l.apply(0, namedCase(addresses, model.Sentence{From: []string{"pc0"}, To: []string{"pc1"}}))
	var previous *model.Case
	for seed := range policies {
		r := rand.New(rand.NewPCG(seed, 0))
		c, holdsWithin := model.Random(r, addresses, false), rightsWithRoutesHoldWithin
		if keepsRoutes := seed%2 == 1; keepsRoutes {
			c.Gateway, c.Exit, holdsWithin = previous.Gateway, previous.Exit, rightsHoldWithin
		}
		previous = c
		dropIdleWords(c)
		l.apply(seed, c)
		// Owners and the policy change within a second, and clients read the tags of another one once a second. The receivers stay silent.
		wait.For(t.Context(), holdsWithin)
		l.compareFrames(r, c)
		l.compareConnections(r, c)
		l.compareAnswers(r, c)
		if t.Failed() {
			t.Fatalf("seed %d:\n%s%+v", seed, c.Text(), c)
		}
	}
	t.Logf("figure: %d policies: %d of %d frames have passed, and %d of %d connections were opened, all as the sentences say",
		policies, l.passed, l.frames, l.opened, l.connections)
	t.Logf("figure: explain, tests and the preview have agreed on %d pairs, and why on %d", l.explained, l.diagnosed)
	t.Logf("figure: %d of the frames had the MAC of another gateway, so that only the exit node has judged them", l.redirected)
	l.askWhy(addresses)
}

// TestPolicyChangesUnderTraffic judges by the time that a change needs.
func TestPolicyChangesUnderTraffic(t *testing.T) {
	needsIdleMachine(t)
	testenv.ZeroTier(t)
	bin, inside := isolatedAsRoot(t, []string{"nft"}, nil)
	if !inside {
		return
	}
	l := newPolicyLab(t, bin)
	l.changeUnderTraffic(l.addresses())
}

func (l *policyLab) addresses() (all []string) {
	for _, c := range l.clients {
		all = append(all, c.address.String())
	}
	return all
}

// namedCase calls the devices pc0, pc1 and so on.
func namedCase(addresses []string, sentences ...model.Sentence) *model.Case {
	c := &model.Case{Sentences: sentences}
	for i, address := range addresses {
		c.Devices = append(c.Devices, model.Device{Address: address, Name: fmt.Sprint("pc", i)})
	}
	return c
}

// askWhy checks that the probes of rootctl network why work under a policy, and that its answer names the sentence.
func (l *policyLab) askWhy(addresses []string) {
	sentence := model.Sentence{From: []string{"pc0"}, To: []string{"pc1"}, On: []model.Ports{{Protocol: "tcp", First: 22, Last: 22}}}
	l.apply(0, namedCase(addresses, sentence))
	for _, tc := range []struct{ from, to, want string }{
		{"pc0", "pc1", `(?s)pc0 reach pc1 on tcp/22.*all is well`}, {"pc1", "pc0", "no sentence lets pc1 reach pc0 on tcp/22"},
	} {
		var output []byte
		isPrinted := testenv.Waiter{Limit: 30 * time.Second, Pause: time.Second}.Poll(func() bool {
			args := []string{"network", "why", "lab", tc.from, tc.to, "tcp/22", "--data-dir", l.data}
			output, _ = exec.CommandContext(l.Context(), l.rootctl, args...).CombinedOutput() // it fails if it finds a cause
			return regexp.MustCompile(tc.want).Match(output)
		})
		if !isPrinted {
			l.Errorf("why from %s to %s does not print %q:\n%s", tc.from, tc.to, tc.want, output)
		}
	}
}

func (l *policyLab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// restoreTTL prevents a loss that the client causes. It lowers the TTL of its socket for the four bytes that open its NAT, and a packet
// that another thread sends at that moment ends on the way. If that one has the client's new tags, they arrive a minute late.
const restoreTTL = `table ip lab { chain output { type filter hook output priority 0; udp length > 12 ip ttl 2 ip ttl set 64; }; }`

func newPolicyLab(t *testing.T, bin binaries) *policyLab {
	t.Helper()
	l, ctx, dir := &policyLab{T: t}, t.Context(), t.TempDir()
	world := &internet.Internet{Pass: func(*internet.Packet) bool { return true }}
	server, err := world.AddSite(ctx, "root", internet.Place{}, internet.Place{})
	l.must(err)
	nats := []internet.NAT{internet.Ordinary, internet.Ordinary, internet.Ordinary, internet.Ordinary, internet.Strict, internet.Strict}
	for i, nat := range nats {
		router, err := world.AddSite(ctx, fmt.Sprint("home", i), internet.Place{}, internet.Place{})
		l.must(err)
		home, err := internet.AddHome(ctx, router, nat, true, false)
		l.must(err)
		_, err = home.Run(ctx, restoreTTL, "nft", "-f", "-")
		l.must(err)
		l.clients = append(l.clients, &policyClient{Home: home, node: zerotier.Node{On: home.Machine, Dir: filepath.Join(dir, router.Name)}})
	}
	var running sync.WaitGroup
	running.Go(func() { _ = world.Run(ctx) }) // without it, nothing arrives
	t.Cleanup(running.Wait)

	data := filepath.Join(dir, "root")
	l.rootctl, l.data = bin.rootctl(), data
	_, err = server.Run(ctx, "", bin.rootctl(), "init", "--data-dir", data, "--name", "root", "--endpoint", server.IPv4().String()+":9993")
	l.must(err)
	procs.StartTest(t, server.Command(bin.rootd(), "-data-dir", data))
	l.api = admin.NewClient((&procs.Member{DataDir: data}).Socket())
	t.Cleanup(func() { l.api.Close() })
	eventually(t, "the network exists", func() bool {
		applied, err := l.api.ApplyNetwork(ctx, &admin.NetworkFile{File: []byte(`name = "lab"`)})
		if err == nil {
			l.id = applied.ID
		}
		return err == nil
	})
	l.startClients()
	return l
}

func (l *policyLab) startClients() {
	identities, err := os.ReadFile("../demo/identities.txt")
	l.must(err)
	versions := testenv.ZeroTier(l)
	programs := []string{versions.One, versions.Other}
	for i, c := range l.clients {
		c.node.Program = programs[i%len(programs)]
		home := zerotier.Home{Secret: strings.Fields(string(identities))[i], Joined: []string{l.id.String()}}
		status := startNode(l.T, &c.node, l.data, home)
		c.address, err = vl1.ParseAddress(status.Address)
		l.must(err)
		l.listen(c)
		if i < len(programs) {
			l.Logf("figure: three clients of version %s", status.Version)
		}
	}
}

// startNode starts a zerotier-one with the planet in a directory, and waits until it answers. It runs until the test ends.
func startNode(t *testing.T, n *zerotier.Node, planetDir string, home zerotier.Home) zerotier.Status {
	t.Helper()
	var err error
	home.Planet, err = os.ReadFile(filepath.Join(planetDir, "planet"))
	if err := cmp.Or(err, home.Write(n.Dir)); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Process.Kill)
	status, err := n.WaitReady(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// listenedPorts are those at which each client accepts connections.
var listenedPorts = []uint16{22, 8100, 9100}

func (l *policyLab) listen(c *policyClient) {
	for _, port := range listenedPorts {
		l.must(c.Do(func() error {
			listener, err := new(net.ListenConfig).Listen(l.Context(), "tcp", fmt.Sprint(":", port))
			if err != nil {
				return err
			}
			l.Cleanup(func() { _ = listener.Close() })
			go func() {
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					_ = conn.Close()
				}
			}()
			return nil
		}))
	}
}

// absentExit is a second exit node that never joins. Clients redirect the frames for its MAC to the real one without applying the policy,
// as a modified client could.
const absentExit vl1.Address = 0xaa00000001

// takeRedirects sets a client up as the install command does for a gateway.
func (l *policyLab) takeRedirects(c *policyClient, device string, hop netip.Addr) {
	const table = `table netdev lab {
		chain arrive { type filter hook ingress device %q priority 0; meta pkttype other meta pkttype set host; }; }`
	_, err := c.Run(l.Context(), fmt.Sprintf(table, device), "nft", "-f", "-")
	l.must(err)
	_, err = c.Run(l.Context(), "", "ip", "addr", "add", hop.String()+"/32", "dev", "lo", "scope", "host")
	l.must(err)
}

// apply sets the policy and the devices of a case in one change, and returns when all clients have it.
func (l *policyLab) apply(seed uint64, c *model.Case) {
	file := fmt.Sprintf("name = 'lab'\nroutes = ['%s', '%s', '%s via %s', '%s via %s', '%s through %s else %s']\n"+
		"policy = '''\n# %d\n%s'''\n",
		model.Subnet4, model.Subnet6, model.LAN4, model.IPv4(c.Gateway), model.LAN6, model.IPv6(c.Gateway), model.Default,
		c.Devices[c.Exit].Address, absentExit, seed, c.Text())
	for name, ip := range model.Services {
		file += fmt.Sprintf("[services.%s]\naddresses = ['%s']\ndns = true\n", name, ip)
	}
	for i, d := range c.Devices {
		var tags []string
		if d.Role != "" {
			tags = append(tags, "'role="+d.Role+"'")
		}
		if len(d.May) > 0 {
			tags = append(tags, "'may="+strings.Join(d.May, ",")+"'")
		}
		file += fmt.Sprintf("[devices.%s]\nname = %q\nauthorized = true\naddresses = ['%s', '%s']\ntags = [%s]\n",
			d.Address, d.Name, model.IPv4(i), model.IPv6(i), strings.Join(tags, ", "))
	}
	for i, d := range c.Devices {
		if client := l.clients[i]; client.owner != d.Owner {
			_, err := l.api.GiveDevice(l.Context(), &admin.DeviceOwner{Network: l.id, Device: client.address, Owner: d.Owner})
			l.must(err)
			client.owner = d.Owner
		}
	}
	_, err := l.api.ApplyNetwork(l.Context(), &admin.NetworkFile{File: []byte(file)})
	l.must(err)
	n, err := l.api.ShowNetwork(l.Context(), l.id)
	l.must(err)
	var hop netip.Addr
	var unprepared []func()
	for _, client := range l.clients {
		var has clientNetwork
		eventually(l.T, client.Name+" has the policy", func() bool {
			err := client.node.Call(l.Context(), http.MethodGet, "/network/"+l.id.String(), "", &has)
			return err == nil && uint64(uint32(has.NetconfRevision)) == n.Revision
		})
		if client.tap == nil {
			client.tap = openFrameTap(l.T, client.Machine, has.PortDeviceName, l.id.MAC(client.address))
			unprepared = append(unprepared, func() { l.takeRedirects(client, has.PortDeviceName, hop) })
		}
		for _, r := range has.Routes {
			if r.Target == model.Default {
				hop = r.Via
			}
		}
	}
	for _, prepare := range unprepared {
		prepare()
	}
}

// dropIdleWords removes what rootd may refuse, because it does nothing: a port beside its whole protocol, and an exception for devices
// after a list that has only names and values of one tag.
func dropIdleWords(c *model.Case) {
	meansAnyDevice := func(word string) bool {
		return slices.Contains([]string{"everybody", "print", "scan", "crew"}, word) || strings.Contains(word, "@")
	}
	kept := func(list, except []string) []string {
		isRange := func(word string) bool { return word == "lab" || strings.HasPrefix(word, "192.") }
		if slices.ContainsFunc(list, meansAnyDevice) || slices.ContainsFunc(except, isRange) {
			return except
		}
		return nil
	}
	for i := range c.Sentences {
		s := &c.Sentences[i]
		s.ExceptFrom, s.ExceptTo = kept(s.From, s.ExceptFrom), kept(s.To, s.ExceptTo)
		all := slices.Clone(s.On)
		s.On = slices.DeleteFunc(s.On, func(p model.Ports) bool {
			isWhole := func(other model.Ports) bool { return other.Protocol == p.Protocol && other.First == 0 }
			return p.First != 0 && slices.ContainsFunc(all, isWhole)
		})
	}
}

// clientNetwork is what a client says about its network.
type clientNetwork struct {
	NetconfRevision uint64 // the upper half is a digest of the routes
	PortDeviceName  string
	Routes          []struct {
		Target netip.Prefix
		Via    netip.Addr
	}
}

// pairs calls f at once for all ordered pairs of clients.
func (l *policyLab) pairs(prepare func(from, to int) func()) {
	var all sync.WaitGroup
	for from := range l.clients {
		for to := range l.clients {
			if from != to {
				all.Go(prepare(from, to))
			}
		}
	}
	all.Wait()
}

// compareFrames sends frames that bypass ARP, so a receiver need not send anything.
func (l *policyLab) compareFrames(r *rand.Rand, c *model.Case) {
	l.pairs(func(from, to int) func() {
		sender, receiver := l.clients[from].tap, l.clients[to].tap
		packets := slices.DeleteFunc(c.Packets(r, from, to, 60), func(p model.Packet) bool { return !c.Decides(&p) })
		var frames, due [][]byte
		for i := range packets {
			frames = append(frames, sender.frame(receiver, &packets[i]))
			if to == c.Exit && packets[i].Kind != model.ARP && takesDefaultRoute(packets[i].Destination.Addr()) && r.IntN(2) == 0 {
				copy(frames[i], l.id.MAC(absentExit))
				l.redirected++
			}
			if c.Passes(&packets[i]) {
				due = append(due, frames[i])
			}
		}
		l.frames, l.passed = l.frames+len(frames), l.passed+len(due)
		marker := &model.Packet{Source: netip.AddrPortFrom(model.IPv4(from), 0), Destination: netip.AddrPortFrom(model.IPv4(to), 0)}
		marker.Kind = model.TooBig // every policy lets it pass
		return func() {
			// All are sent twice, or more often if a frame is lost. Clients keep the order, so those before a marker have arrived.
			ctx, cancel := context.WithTimeout(l.Context(), 30*time.Second)
			defer cancel()
			for rounds := 0; ctx.Err() == nil && (rounds < 2 || slices.ContainsFunc(due, receiver.lacks)); {
				last := sender.frame(receiver, marker)
				sender.send(append(slices.Clip(frames), last))
				if receiver.await(last) {
					rounds++
				}
			}
			for i := range packets {
				if arrived := !receiver.lacks(frames[i]); arrived != c.Passes(&packets[i]) {
					l.Errorf("%+v has arrived: %t", packets[i], arrived)
				}
			}
		}
	})
}

func takesDefaultRoute(ip netip.Addr) bool {
	return model.Default.Contains(ip) && ip.IsGlobalUnicast() && !model.Subnet4.Contains(ip) && !model.LAN4.Contains(ip)
}

// compareConnections lets the kernels do all that a connection needs: ARP or neighbour discovery, and the answers.
func (l *policyLab) compareConnections(r *rand.Rand, c *model.Case) {
	connect := func(from, to int, source netip.Addr, target netip.AddrPort) func() {
		want := c.Passes(&model.Packet{From: from, To: to, Source: netip.AddrPortFrom(source, 50_000), Destination: target, Kind: model.SYN})
		patience := 300 * time.Millisecond
		if l.connections++; want {
			l.opened, patience = l.opened+1, 30*time.Second
		}
		return func() {
			ctx, cancel := context.WithTimeout(l.Context(), patience)
			defer cancel()
			conn, err := l.clients[from].Dial(ctx, "tcp", target.String())
			for want && errors.Is(err, syscall.EHOSTUNREACH) { // a client takes some seconds to join the multicast groups of its addresses
				conn, err = l.clients[from].Dial(ctx, "tcp", target.String())
			}
			if err == nil {
				_ = conn.Close()
			}
			if (err == nil) != want {
				l.Errorf("connection from device %d to %s: %v, want one: %t", from, target, err, want)
			}
		}
	}
	l.pairs(func(from, to int) func() {
		if to == (from+1)%len(l.clients) {
			service := model.Services[[]string{"dns", "web"}[r.IntN(2)]]
			return connect(from, model.Root, model.IPv4(from), netip.AddrPortFrom(service, 53))
		}
		ip, port := []func(int) netip.Addr{model.IPv4, model.IPv6}[r.IntN(2)], listenedPorts[r.IntN(len(listenedPorts))]
		return connect(from, to, ip(from), netip.AddrPortFrom(ip(to), port))
	})
}
