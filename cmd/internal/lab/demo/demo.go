package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	readyTimeout = 30 * time.Second // until rootd or the planet is ready
	stopGrace    = 15 * time.Second // until rootd and the swarm have stopped
	askTimeout   = 3 * time.Second  // for a call of the admin API
)

// demo is one run. It belongs to one goroutine.
type demo struct {
	bin            string
	size           int // number of members
	clients        int
	duration       time.Duration // 0: until the context ends
	relay          bool          // drop direct packets between clients
	killEvery      time.Duration // 0: never
	stdout, stderr io.Writer

	dir     string // temporary; removed at the end
	members []*procs.Member
	network vl2.NetworkID
	swarm   *procs.Process
	kills   int
	ended   chan *procs.Member // members whose process ended
}

func (d *demo) run(ctx context.Context) (err error) {
	if d.dir, err = os.MkdirTemp("", "rootd-demo-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()

	defer d.killAll()
	if err := d.startRoot(ctx); err != nil {
		return unlessStopped(ctx, err)
	}
	known, err := d.knownClients()
	if err != nil {
		return err
	}
	if err := d.createNetwork(ctx, known); err != nil {
		return unlessStopped(ctx, err)
	}
	d.printMembers()

	if err := d.startSwarm(ctx, known); err != nil {
		return unlessStopped(ctx, err)
	}
	defer d.swarm.Kill()
	var steering sync.WaitGroup
	steered, stop := context.WithCancel(ctx)
	steering.Go(func() { d.steer(steered) })
	defer steering.Wait()
	defer stop()
	if err := d.watch(ctx); err != nil {
		return err
	}
	d.summary()
	return d.stopAll()
}

// unlessStopped returns err, or nil if the demo was asked to stop.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// startSwarm starts the clients with the root's planet.
func (d *demo) startSwarm(ctx context.Context, known []vl1.Identity) (err error) {
	args := []string{
		"-planet", filepath.Join(d.members[0].DataDir, "planet"), "-loopback", "-source", sources(),
		"-clients", strconv.Itoa(d.clients), "-frame-every", "200ms", "-network", d.network.String(), "-join",
		"-pid", strconv.Itoa(d.members[0].Process().PID()),
	}
	if d.relay {
		args = append(args, "-relay")
	}
	if d.duration > 0 {
		// Measuring starts when all clients have arrived.
		ramp, warmup := min(2*time.Second, d.duration/5), min(5*time.Second, d.duration/5)
		args = append(args, "-ramp", ramp.String(), "-warmup", warmup.String(), "-duration", (d.duration - ramp - warmup).String(), "-min-online", "0.99")
	}
	if len(known) > 0 {
		file := filepath.Join(d.dir, "identities")
		if err := os.WriteFile(file, []byte(readyMade), 0o600); err != nil {
			return err
		}
		if err := d.importIdentities(ctx, known); err != nil {
			return err
		}
		args = append(args, "-identities", file)
	}
	d.swarm, err = procs.Start(procs.Command{Path: filepath.Join(d.bin, "rootswarm"), Args: args, Tee: d.stdout})
	return err
}

// watch waits for the end of the swarm, or ends it with the context, and kills members at intervals.
func (d *demo) watch(ctx context.Context) error {
	var kill <-chan time.Time
	if d.killEvery > 0 {
		ticker := time.NewTicker(d.killEvery)
		defer ticker.Stop()
		kill = ticker.C
	}
	for {
		select {
		case <-d.swarm.Done():
			return d.swarm.Stop(stopGrace) // for its exit code
		case <-ctx.Done():
			fmt.Fprintln(d.stderr, "\nstopping")
			return d.endSwarm()
		case m := <-d.ended:
			if m.Running() {
				continue // killed on purpose and restarted
			}
			return fmt.Errorf("rootd exited unexpectedly; its output:\n%s", m.Process().Output())
		case <-kill:
			if err := d.crash(ctx); err != nil {
				return err
			}
		}
	}
}

// endSwarm asks the swarm to stop and print its summary. Its exit code does not matter, because it was interrupted.
func (d *demo) endSwarm() error {
	if err := d.swarm.Signal(syscall.SIGINT); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	_, err := d.swarm.Wait(ctx)
	return err
}

// crash kills a member, restarts it, and checks that it has lost no peers.
func (d *demo) crash(ctx context.Context) error {
	m := d.members[d.kills%len(d.members)]
	before, err := statusOf(m)
	if err != nil {
		return err
	}
	began := time.Now()
	m.Kill()
	if err := d.startMember(context.WithoutCancel(ctx), m); err != nil { // also after Ctrl-C, because the summary asks every member
		return fmt.Errorf("start again after kill %d: %w", d.kills+1, err)
	}
	d.kills++
	after, err := statusOf(m)
	if err != nil {
		return err
	}
	fmt.Fprintf(d.stderr, "killed rootd, %d: serves again after %v; knew %d peers, knows %d\n",
		d.kills, time.Since(began).Round(time.Millisecond), before.Peers.Known, after.Peers.Known)
	if after.Peers.Known < before.Peers.Known {
		return fmt.Errorf("rootd forgot %d of %d peers when it was killed", before.Peers.Known-after.Peers.Known, before.Peers.Known)
	}
	return nil
}

func statusOf(m *procs.Member) (*admin.Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	c := admin.NewClient(m.Socket())
	defer c.Close()
	return c.Status(ctx)
}

// printMembers prints the members and how to inspect them from another terminal.
func (d *demo) printMembers() {
	s, err := statusOf(d.members[0])
	if err != nil {
		fmt.Fprintln(d.stderr, "demo:", err)
		return
	}
	fmt.Fprintf(d.stderr, "root     %s, %d members\n", s.Address, len(d.members))
	for i, m := range d.members {
		fmt.Fprintf(d.stderr, "  m%d     %s, process %d, metrics %s\n", i+1, m.UDP, m.Process().PID(), m.URL("/metrics"))
	}
	fmt.Fprintf(d.stderr, "look     %s member list --data-dir %s\n", d.rootctl(), d.members[0].DataDir)
	fmt.Fprintf(d.stderr, "console  %s\n", d.consoleLink())
	fmt.Fprintf(d.stderr, "network  %s (%s); some devices wait for you to let them in\n", networkName, d.network)
	fmt.Fprintf(d.stderr, "clients  %d, simulated, on loopback\n\n", d.clients)
}

func (d *demo) summary() {
	fmt.Fprintln(d.stderr)
	for i, m := range d.members {
		s, err := statusOf(m)
		if err != nil {
			fmt.Fprintln(d.stderr, "demo:", err)
			continue
		}
		fmt.Fprintf(d.stderr, "m%d: %d peers known, %d here, %d packets received, %d sent, %d relayed, %d dropped\n",
			i+1, s.Peers.Known, s.Peers.Confirmed, s.Totals.PacketsReceived, s.Totals.PacketsSent, s.Totals.Relayed, s.Totals.Dropped)
	}
	d.printNetwork()
}

// readyMade has secret identities, one per line, because generating one takes about a second. The secrets are public, so only the demo may
// use them.
//
//go:embed identities.txt
var readyMade string

// knownClients returns the identities of the clients. It returns none if there are too many, because then the swarm makes its own.
func (d *demo) knownClients() (all []vl1.Identity, err error) {
	lines := strings.Fields(readyMade)
	if d.clients > len(lines) {
		return nil, nil
	}
	for _, line := range lines[:d.clients] {
		id, err := vl1.ParseSecretIdentity(line)
		if err != nil {
			return nil, err
		}
		all = append(all, id.Identity)
	}
	return all, nil
}

// importIdentities adds the clients to the log in advance. On a busy machine, validating them takes longer than a short demo.
func (d *demo) importIdentities(ctx context.Context, all []vl1.Identity) error {
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	_, err := c.ImportPeers(ctx, all)
	return err
}

func (d *demo) rootctl() string { return filepath.Join(d.bin, "rootctl") }

// startRoot starts a root with the requested number of members: the first creates the cluster, the others join.
func (d *demo) startRoot(ctx context.Context) error {
	d.ended = make(chan *procs.Member, 64)
	for i := range d.size {
		m, err := d.newMember(i)
		if err != nil {
			return err
		}
		if i > 0 {
			if err := d.join(ctx, m, i); err != nil {
				return err
			}
		}
		d.members = append(d.members, m)
		if err := d.startMember(ctx, m); err != nil {
			return err
		}
	}
	if err := d.mapCities(ctx); err != nil {
		return err
	}
	return d.waitPlanet(ctx)
}

// newMember returns member i with an address of its own, if the system has more than one on loopback. Clients distinguish members by
// address, not by port.
func (d *demo) newMember(i int) (*procs.Member, error) {
	binary, dir := filepath.Join(d.bin, "rootd"), filepath.Join(d.dir, fmt.Sprintf("m%d", i+1))
	m, err := procs.NewMemberAt(binary, dir, netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 1)}))
	if err != nil {
		m, err = procs.NewMember(binary, dir)
	}
	if err != nil {
		return nil, err
	}
	m.Args = []string{
		"-name", fmt.Sprintf("m%d", i+1), "-log-level", "error", "-position", cities[i].point().String(), "-console-listen", "127.0.0.1:0",
	}
	return m, nil
}

// join adds a member as an operator does: rootctl token create, then rootctl join.
func (d *demo) join(ctx context.Context, m *procs.Member, i int) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	token, err := c.CreateToken(ctx, admin.TokenRequest{})
	if err != nil {
		return err
	}
	return m.Join(ctx, d.rootctl(), fmt.Sprintf("m%d", i+1), token.Text)
}

func (d *demo) startMember(ctx context.Context, m *procs.Member) error {
	if err := m.Start(); err != nil {
		return err
	}
	p := m.Process()
	go func() {
		<-p.Done()
		d.ended <- m
	}()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := m.WaitReady(ctx); err != nil {
		m.Kill()
		return err
	}
	return nil
}

func (d *demo) waitPlanet(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		raw, err := os.ReadFile(filepath.Join(d.members[0].DataDir, "planet"))
		if err != nil {
			return err
		}
		if w, _, err := vl1.DecodeWorld(raw); err == nil && len(w.Roots) == 1 && len(w.Roots[0].Endpoints) == len(d.members) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the planet does not name all %d members: %w", len(d.members), ctx.Err())
		case <-tick.C:
		}
	}
}

// stopAll stops the members, the first one last.
func (d *demo) stopAll() error {
	var errs []error
	for _, m := range slices.Backward(d.members) {
		errs = append(errs, m.Stop(stopGrace))
	}
	return errors.Join(errs...)
}

func (d *demo) killAll() {
	for _, m := range d.members {
		m.Kill()
	}
}
