//go:build !quick

package e2e_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// whyLab is a cluster of three, and real clients behind NATs, on an internet of namespaces.
type whyLab struct {
	*testing.T
	bin       binaries
	first     binaries // of the first member
	dir       string
	internet  *internet.Internet
	members   []*internet.Site
	processes [3]*procs.Process // of the members
	outside   *internet.Site    // a server that is in no network
	clients   []*whyClient
	network   string // the ID
	asked     int    // questions so far; each goes to the next member
	slowest   time.Duration
}

type whyClient struct {
	*internet.Home
	zerotier.Node
	name, address string
	ip            string
	hasOnePort    bool // from its next start on
}

func (l *whyLab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// newWhyLab starts the cluster. The clients take the given programs, and have not started.
func newWhyLab(t *testing.T, bin, first binaries, programs ...string) *whyLab {
	t.Helper()
	l := &whyLab{T: t, bin: bin, first: first, dir: t.TempDir()}
	l.internet = &internet.Internet{Pass: func(*internet.Packet) bool { return true }}
	site := func(name string, x float64) *internet.Site {
		place := internet.Place{X: x, Line: 1}
		s, err := l.internet.AddSite(t.Context(), name, place, place)
		l.must(err)
		return s
	}
	for i := range 3 {
		l.members = append(l.members, site(fmt.Sprint("m", i+1), 15*float64(i)))
	}
	l.outside = site("outside", 10)
	for i, program := range programs {
		name := fmt.Sprint("client", i)
		home, err := internet.AddHome(t.Context(), site(name, 30*float64(i%2)), internet.Ordinary, true, false)
		l.must(err)
		ip := fmt.Sprint("10.99.0.", 10+i)
		l.clients = append(l.clients, l.newClient(home, program, ip))
	}
	var running sync.WaitGroup
	running.Go(func() { _ = l.internet.Run(t.Context()) })
	t.Cleanup(running.Wait)
	for i := range l.members {
		l.startMember(i)
	}
	l.await("both followers vote", func() bool { return strings.Count(l.ctl("member", "list"), " voter") == len(l.members)-1 })
	return l
}

func (l *whyLab) newClient(home *internet.Home, program, ip string) *whyClient {
	return &whyClient{Home: home, On: home.Machine, Program: program, Dir: filepath.Join(l.dir, home.Name), ip: ip}
}

func (l *whyLab) programsOf(member int) binaries {
	if member == 0 {
		return l.first
	}
	return l.bin
}

func (l *whyLab) start(m *internet.Machine, program string, args ...string) *procs.Process {
	l.Helper()
	p, err := m.Start(io.Discard, program, args...)
	l.must(err)
	l.Cleanup(func() { p.Kill() })
	return p
}

func (l *whyLab) startMember(i int) {
	l.Helper()
	m := l.members[i]
	endpoint := netip.AddrPortFrom(m.IPv4(), 9993).String()
	args := []string{"init"}
	if i > 0 {
		var created struct{ Token string }
		l.must(json.Unmarshal([]byte(l.ctl("token", "create", "-o", "json")), &created))
		args = []string{"join", created.Token, "--yes", "--wait", "0"}
	}
	l.await("enrol "+m.Name, func() bool {
		_, err := l.ctlAt(i, append(args, "--name", m.Name, "--endpoint", endpoint)...)
		return err == nil
	})
	dir := filepath.Join(l.dir, m.Name)
	const template = "data_dir = %q\nendpoints = [%q]\n[cluster]\naddress = \"%v:9995\"\n[udp]\nworkers = 1\n"
	config := fmt.Sprintf(template, dir, endpoint, m.IPv4())
	l.must(os.WriteFile(dir+".toml", []byte(config), 0o600))
	l.runMember(i)
}

// runMember starts the process of a member that has its data directory.
func (l *whyLab) runMember(i int) {
	l.Helper()
	l.startRootd(i, "-config", filepath.Join(l.dir, l.members[i].Name+".toml"))
}

// startRootd starts the process of a member. If the test fails, its output is logged.
func (l *whyLab) startRootd(i int, args ...string) {
	l.Helper()
	m := l.members[i]
	p := l.start(m.Machine, l.programsOf(i).rootd(), args...)
	l.processes[i] = p
	l.Cleanup(func() {
		if l.Failed() {
			l.Logf("output of %s:\n%s", m.Name, p.Output())
		}
	})
}

var whyWaiter = testenv.Waiter{Limit: waitLimit, Pause: 300 * time.Millisecond}

// await is [eventually] for conditions that start programs.
func (l *whyLab) await(what string, met func() bool) {
	l.Helper()
	whyWaiter.Until(l, what, met)
}

// ctlAt returns the standard output also if the command fails.
func (l *whyLab) ctlAt(member int, args ...string) (output string, err error) {
	m := l.members[member]
	args = append([]string{"--data-dir", filepath.Join(l.dir, m.Name)}, args...)
	var stderr strings.Builder
	cmd := exec.CommandContext(l.Context(), l.programsOf(member).rootctl(), args...)
	cmd.Stderr = &stderr
	err = m.Do(func() error {
		b, err := cmd.Output()
		output = string(b)
		return err
	})
	if err != nil {
		err = fmt.Errorf("rootctl %q: %w\n%s", args, err, &stderr)
	}
	return output, err
}

// ctl repeats a command while the cluster is not ready for it.
func (l *whyLab) ctl(args ...string) (output string) {
	l.Helper()
	var err error
	whyWaiter.Poll(func() bool {
		output, err = l.ctlAt(0, args...)
		exit, failed := errors.AsType[*exec.ExitError](err)
		return !failed || exit.ExitCode() != 1
	})
	l.must(err)
	return output
}

func (l *whyLab) setDevice(c *whyClient, flags ...string) {
	l.Helper()
	l.ctl(append([]string{"network", "device", "set", "home", c.address}, flags...)...)
}

func (l *whyLab) setRules(text string) {
	l.Helper()
	file := filepath.Join(l.dir, "rules")
	l.must(os.WriteFile(file, []byte(text), 0o600))
	l.ctl("network", "rules", "set", "home", file, "--yes")
}

func (l *whyLab) sh(m *internet.Machine, script string) string {
	l.Helper()
	output, err := m.Run(l.Context(), "", "sh", "-ec", script)
	l.must(err)
	return string(output)
}

// filter adds a firewall rule to a hook of a machine, until undo is called.
func (l *whyLab) filter(m *internet.Machine, hook, rule string) (undo func()) {
	l.Helper()
	table := fmt.Sprintf("table inet staged { chain %[1]s { type filter hook %[1]s priority -5; %s; }; }", hook, rule)
	_, err := m.Run(l.Context(), table, "nft", "-f", "-")
	l.must(err)
	return func() { l.sh(m, "nft delete table inet staged") }
}

// startClient starts a client with a planet, and has it join the network.
func (l *whyLab) startClient(c *whyClient, planetDir string) {
	l.Helper()
	status := startNode(l.T, &c.Node, planetDir, zerotier.Home{Settings: map[string]any{"allowSecondaryPort": !c.hasOnePort}})
	c.address, c.name = status.Address, cmp.Or(c.name, "v"+status.Version)
	l.cli(c, "join "+l.network)
}

func (l *whyLab) restart(c *whyClient) {
	l.Helper()
	c.Process.Kill()
	l.startClient(c, filepath.Join(l.dir, "m1"))
}

func (l *whyLab) createNetwork() {
	l.Helper()
	l.createIPv4Network()
	l.ctl("network", "set", "home", "--add-assign", "rfc4193")
}

func (l *whyLab) createIPv4Network() {
	l.Helper()
	var created admin.Network
	l.must(json.Unmarshal([]byte(l.ctl("network", "create", "home", "--subnet", "10.99.0.0/24", "-o", "json")), &created))
	l.network = created.ID.String()
}

// admit starts a client, and lets it in. It listens on TCP port 9100.
func (l *whyLab) admit(i int) {
	l.Helper()
	c := l.clients[i]
	l.startClient(c, filepath.Join(l.dir, "m1"))
	c.name = fmt.Sprint(c.name, "-", i)
	l.ctl("network", "device", "authorize", "home", c.address)
	l.ctl("network", "device", "name", "home", c.address, c.name)
	l.setDevice(c, "--address", c.ip)
	l.listen(c.Machine, 9100)
}

func (l *whyLab) cli(c *whyClient, command string) string {
	l.Helper()
	output, err := c.CLI(l.Context(), strings.Fields(command)...)
	l.must(err)
	return output
}

// listen accepts TCP connections until stop is called, or the test ends.
func (l *whyLab) listen(m *internet.Machine, port int) (stop func()) {
	l.Helper()
	var listener net.Listener
	l.must(m.Do(func() (err error) {
		listener, err = new(net.ListenConfig).Listen(l.Context(), "tcp4", fmt.Sprint(":", port))
		return err
	}))
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			_ = c.Close()
		}
	})
	stop = func() {
		_ = listener.Close()
		accepting.Wait()
	}
	l.Cleanup(stop)
	return stop
}

// connection is a question to why, and the same for the real system.
type connection struct {
	from     *whyClient
	to, ip   string
	protocol string // icmp or tcp/PORT
}

// works pings or connects.
func (l *whyLab) works(c connection) bool {
	port, isTCP := strings.CutPrefix(c.protocol, "tcp/")
	if !isTCP {
		_, err := c.from.Run(l.Context(), "", "ping", "-c", "1", "-W", "1", c.ip)
		return err == nil
	}
	ctx, cancel := context.WithTimeout(l.Context(), 1500*time.Millisecond)
	defer cancel()
	conn, err := c.from.Dial(ctx, "tcp", net.JoinHostPort(c.ip, port))
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// whyAt runs the command, and checks its exit code and its time.
func (l *whyLab) whyAt(member int, c connection) *admin.Diagnosis {
	l.Helper()
	began := time.Now()
	output, failure := l.ctlAt(member, "network", "why", "home", c.from.address, c.to, c.protocol, "-o", "json")
	took := time.Since(began)
	var d admin.Diagnosis
	if err := json.Unmarshal([]byte(output), &d); err != nil {
		l.Fatalf("%v: %v\n%s", err, failure, output)
	}
	if d.OK != (failure == nil) {
		l.Errorf("%s: the command ends with %v", d.Finding, failure)
	}
	if l.slowest = max(l.slowest, took); took > 5*time.Second {
		l.Errorf("%s: took %v", d.Finding, took)
	}
	l.Logf("%.1f s at m%d: %s", took.Seconds(), member+1, d.Finding)
	return &d
}

func (l *whyLab) why(c connection) *admin.Diagnosis {
	l.Helper()
	l.asked++
	return l.whyAt(l.asked%len(l.members), c)
}

// whyWhenSettled asks again, as the hint says, while a move between members prevents the check. A client that was unplugged may move twice:
// the reset of its standby can take it there, and the standby hands it back.
func (l *whyLab) whyWhenSettled(c connection) (d *admin.Diagnosis) {
	l.Helper()
	l.await("the devices have settled at their members", func() bool {
		d = l.why(c)
		hasMoved := strings.Contains(d.Finding, "has just come to its server") || strings.Contains(d.Finding, "moving to another server")
		return d.Cause != admin.CauseUnknown || !hasMoved
	})
	return d
}

// well waits until a connection works, and then expects why to say so.
func (l *whyLab) well(c connection) *admin.Diagnosis {
	l.Helper()
	l.await(fmt.Sprint(c.from.name, " reaches ", c.to, " on ", c.protocol), func() bool { return l.works(c) })
	d := l.whyWhenSettled(c)
	if !d.OK {
		l.Errorf("%s reaches %s on %s, but: %+v", c.from.name, c.to, c.protocol, d)
	}
	return d
}

// broken waits until a connection fails, and then expects why to name a cause. The connection must still fail after that.
func (l *whyLab) broken(c connection, cause, text string) {
	l.Helper()
	l.await(fmt.Sprint(c.from.name, " does not reach ", c.to, ": ", text), func() bool { return !l.works(c) })
	d := l.whyWhenSettled(c)
	if d.OK || d.Cause != cause || !strings.Contains(d.Finding+"\n"+d.Command, text) {
		l.Errorf("want %s with %q, got %+v", cause, text, d)
	}
	if l.works(c) {
		l.Errorf("%s, but the connection works", d.Finding)
	}
}

func buildForWhy(t *testing.T) (bin binaries, inside bool) {
	t.Helper()
	testenv.ZeroTier(t)
	return isolatedAsRoot(t, []string{"nft", "conntrack"}, nil)
}
