package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath/tcprelay"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
)

// host is the machine of a member.
type host struct {
	place
	w      *world
	name   string
	v4, v6 netip.Addr
	public netip.Addr // the IPv4 address of its endpoints
	ports  []uint16   // for clients
	dir    string
	starts int
	logs   *tail
	isDown func() // ends the recorded fault "down"; nil while the member is up

	prepare func(*incarnation) // changes each member that starts here, before it is opened; may be nil

	router *router // in front of its IPv4 port for clients; nil: none

	cores  *cores.Cores // nil: work takes no time
	memory uint64       // bytes; 0: unknown

	clockError atomic.Int64 // by how many ms the machine's clock is ahead

	mu      sync.Mutex   // guards current
	current *incarnation // nil: nothing runs here
}

// incarnation is one run of a member, from its start to its end.
type incarnation struct {
	*daemon.Simulated // nil until it is open
	cfg               *daemon.Config
	simulation        daemon.Simulation

	host   *host
	cancel context.CancelFunc
	done   chan error // receives its result once

	inherited *shared // the sockets of the incarnation that this one replaces; nil: none
	shared    shared  // for the one that replaces this one

	inheritedSessions int // they come with their keys, and so cost no key agreement

	mu    sync.Mutex // guards the following
	dead  bool
	socks []udp.Conn
}

const (
	clientPort  = 9993
	clusterPort = 9995
	adminPort   = 9996
)

func (h *host) endpoints() (all []netip.AddrPort) {
	for _, port := range h.ports {
		all = append(all, netip.AddrPortFrom(h.public, port), netip.AddrPortFrom(h.v6, port))
	}
	return all
}

func (h *host) address() string { return netip.AddrPortFrom(h.v4, clusterPort).String() }

// running returns the member that runs here, or nil.
func (h *host) running() *incarnation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current
}

// hostAt is the machine of the n-th member of the root.
func (w *world) hostAt(n int) *host {
	root := w.number
	v4 := netip.AddrFrom4([4]byte{w.firstOctet, byte(100 * root), byte(n), 1})
	v6 := [16]byte{0: byte(w.firstHextet >> 8), 1: byte(w.firstHextet), 12: byte(root), 13: byte(n), 15: 1}
	if w.firstHextet != privateHextet { // clients keep one path for each /64
		v6[3] = byte(100*root + n)
	}
	return &host{ports: w.ports, name: fmt.Sprint(w.initial, n), v4: v4, public: v4, v6: netip.AddrFrom16(v6)}
}

// addMember creates a host in a city and starts its member.
func (w *world) addMember(city int) *host {
	w.Helper()
	h := w.addHost(city)
	h.start()
	w.until(h.name+" is up", time.Minute, func() bool { return h.current.Cluster.Epoch() != 0 })
	return h
}

// addHost creates a host in a city, with a data directory. The first member creates the cluster; later ones join with a token.
func (w *world) addHost(city int) *host {
	w.Helper()
	n := len(w.hosts) + 1
	h := w.hostAt(n)
	h.w, h.dir, h.logs = w, filepath.Join(w.memory(), "0"), new(tail)
	h.place = w.place(city, true, h.v4, h.v6)
	if n == 1 {
		d, err := datadir.Create(h.dir, datadir.Options{
			Name: h.name, Cluster: w.name, Endpoints: h.endpoints(), Identity: w.identity, Planet: w.planet, Key: w.signs, Now: time.Now(),
		})
		if err != nil {
			w.Fatal(err)
		}
		if err := d.Close(); err != nil {
			w.Fatal(err)
		}
	} else {
		w.join(h)
	}
	w.hosts = append(w.hosts, h)
	return h
}

// memory returns a directory in memory if the system has one. Members write constantly, and a real disk would slow the test down.
func (w *world) memory() string {
	w.Helper()
	dir, err := os.MkdirTemp(*worldDir, "rootd-world-")
	if err != nil {
		return w.TempDir()
	}
	w.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// join does what rootctl join does.
func (w *world) join(h *host) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	made, err := w.leader().Cluster.CreateToken(ctx, admin.TokenRequest{Note: h.name})
	if err != nil {
		w.Fatal(err)
	}
	token, err := join.ParseToken(made.Text)
	if err != nil {
		w.Fatal(err)
	}
	dir, err := datadir.BeginJoin(h.dir, token.CA, time.Now())
	if err != nil {
		w.Fatal(err)
	}
	defer dir.Close()
	b := build.Current()
	r, err := join.Join(ctx, join.Options{
		Token: token, Key: dir.Key, Name: h.name, Address: h.address(), Endpoints: h.endpoints(),
		Version: b.Version, Feature: uint16(b.FeatureLevel), Dial: w.tcp.Host(h.v4).Dial,
	})
	if err != nil {
		w.Fatal(err)
	}
	joined, err := dir.Finish(datadir.Joined{
		Name: h.name, Address: h.address(), Endpoints: h.endpoints(), ClusterName: r.Offer.ClusterName, Keys: r.Keys,
		Authority: r.Authority, Identity: r.Identity, Planet: r.Offer.Planet, PlanetKey: r.PlanetKey, Now: time.Now(),
	})
	if err != nil {
		w.Fatal(err)
	}
	if err := joined.Close(); err != nil {
		w.Fatal(err)
	}
}

// start starts the member from its files.
func (h *host) start() {
	h.w.Helper()
	if err := h.tryStart(time.Hour); err != nil {
		h.w.Fatalf("start %s: %v", h.name, err)
	}
}

// newIncarnation returns a member that has not opened anything yet. Its limits are the default ones.
func (h *host) newIncarnation() *incarnation {
	w := h.w
	cfg := daemon.DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Listen, cfg.Endpoints = h.dir, h.name, h.endpoints(), h.endpoints()
	cfg.Cluster.Listen = netip.AddrPortFrom(h.v4, clusterPort)
	cfg.HTTP.Listen, cfg.Console.Listen, cfg.Frontends.Listen, cfg.TCP.Listen = netip.AddrPort{}, netip.AddrPort{}, nil, nil
	// The public DNS server is not simulated. It cannot open this address. By default it would take those of the real machine.
	cfg.Certificates.Listen = []netip.AddrPort{netip.AddrPortFrom(h.v4, 53)}
	cfg.UDP.Workers, cfg.Limits.ValidationWorkers = 1, 1
	cfg.Peers.HugePages = false
	if !w.predicts {
		cfg.Relay.PredictionPorts = "off"
	}
	if w.configure != nil {
		w.configure(h, &cfg)
	}
	l := &incarnation{host: h, cfg: &cfg, done: make(chan error, 1)}
	log := slog.New(slog.NewTextHandler(h.logs, &slog.HandlerOptions{Level: slog.LevelInfo})).With("component", fmt.Sprint("process", h.starts))
	h.starts++
	l.simulation = daemon.Simulation{
		Platform: l.platform(), Log: log, Prober: identities(w, identityOfProbers+h.number, 1)[0], Webhooks: &w.web,
		Succession: &inProcess{l: l}, ListenBriefly: l.listenUDP, PublicDNS: emptyDNS{},
		ListenRelayTCP: func(at netip.AddrPort) (net.Listener, error) { return l.sharedTCP(at.Port()) },
		ListenRelayUDP: func() (tcprelay.PacketConn, error) { return l.dialUDP(netip.AddrPort{}) },
	}
	if h.prepare != nil {
		h.prepare(l)
	}
	return l
}

func (l *incarnation) open(ctx context.Context) (err error) {
	l.Simulated, err = daemon.OpenSimulated(ctx, l.cfg, l.simulation)
	return err
}

// tryStart is start for a member that may refuse to start, or may wait for the others for longer than the limit.
func (h *host) tryStart(limit time.Duration) error {
	h.w.Helper()
	return h.run(h.newIncarnation(), limit)
}

// run opens an incarnation, and lets it serve.
func (h *host) run(l *incarnation, limit time.Duration) error {
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	impatience := time.AfterFunc(limit, cancel)
	defer impatience.Stop()
	if err := l.open(ctx); err != nil {
		cancel()
		return err
	}
	if h.cores != nil {
		h.w.ending.Go(func() { l.chargeWork(ctx) })
	}
	go func() {
		defer cancel()
		err := l.Serve(ctx)
		l.done <- errors.Join(err, l.Close())
	}()
	h.mu.Lock()
	h.current = l
	h.mu.Unlock()
	if h.isDown != nil {
		h.isDown()
		h.isDown = nil
	}
	return nil
}

// problemTexts returns the texts of the member's problems of some kinds.
func (l *incarnation) problemTexts(kinds ...*problem.Kind) []string {
	return problem.Texts(problem.Select(l.Problems(), func(k *problem.Kind) bool { return slices.Contains(kinds, k) }))
}

// kill simulates kill -9. From now on, nothing that the member does leaves the machine or reaches its files. Completed writes are kept.
func (h *host) kill() {
	h.w.Helper()
	h.mu.Lock()
	l := h.current
	h.current = nil
	h.mu.Unlock()
	if l == nil {
		return
	}
	h.isDown = h.w.checker.fault(down, h.number, -1)
	h.w.digest.addState(l)
	synctest.Wait() // so that no file is half written
	next := filepath.Join(filepath.Dir(h.dir), fmt.Sprint(h.starts))
	if err := copyDir(h.dir, next); err != nil {
		h.w.Fatal(err)
	}
	old := h.dir
	h.dir = next
	l.mu.Lock()
	l.dead = true
	for _, c := range l.socks {
		_ = c.Close()
	}
	l.mu.Unlock()
	h.w.tcp.Reset(h.v4)
	l.cancel()
	h.w.ending.Go(func() { // the member runs a moment longer, on files that are then deleted
		<-l.done //nolint:errcheck // how a killed member ends is of no interest
		_ = os.RemoveAll(old)
	})
}

// copyDir copies a directory with its modes.
func copyDir(from, to string) error {
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		at := filepath.Join(to, strings.TrimPrefix(path, from))
		info, err := e.Info()
		if err != nil {
			return err
		}
		if e.IsDir() {
			return os.Mkdir(at, info.Mode().Perm())
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(at, b, info.Mode().Perm())
	})
}

// stop ends the member as SIGTERM does.
func (h *host) stop() {
	h.w.Helper()
	h.mu.Lock()
	l := h.current
	h.current = nil
	h.mu.Unlock()
	if l == nil {
		return
	}
	h.isDown = h.w.checker.fault(down, h.number, -1)
	h.w.digest.addState(l)
	l.cancel()
	if err := <-l.done; err != nil {
		h.w.Errorf("%s ended: %v", h.name, err)
	}
}

// stopAll stops the background goroutines and all members.
func (w *world) stopAll() {
	if w.Failed() && !w.hidesLogs {
		for _, h := range w.hosts {
			w.Logf("last log lines of %s:\n%s", h.name, h.logs.String())
		}
	}
	for _, end := range slices.Backward(w.closers) {
		end()
	}
	var wg sync.WaitGroup
	for _, h := range w.hosts {
		wg.Go(h.stop)
	}
	wg.Wait()
	w.ending.Wait()
}

// leader waits for a member that leads.
func (w *world) leader() (leader *incarnation) {
	w.Helper()
	w.until("there is a leader", 2*time.Minute, func() bool {
		leader = w.leads()
		return leader != nil
	})
	return leader
}

// leads returns the member that leads, or nil.
func (w *world) leads() *incarnation {
	for _, h := range w.hosts {
		if l := h.running(); l != nil && l.Cluster.Replica.IsLeader() {
			return l
		}
	}
	return nil
}

// settle waits until all members are up and have caught up with the leader, and the cluster has enough voters.
func (w *world) settle() {
	w.Helper()
	w.until("the cluster is healthy", 5*time.Minute, w.healthy)
}

func (w *world) healthy() bool {
	l := w.leads()
	if l == nil {
		return false
	}
	index := l.Cluster.View().State().Index
	for _, h := range w.hosts {
		m := h.running()
		if m == nil {
			return false
		}
		s := m.Cluster.View().State()
		if s.Index < index || m.Cluster.Fenced() || len(s.Members) < len(w.hosts) {
			return false
		}
		for i := range s.Members {
			if s.StatusOf(s.Members[i].ID) != fsm.StatusUp {
				return false
			}
		}
		voters := 0
		for _, v := range s.Voters.Servers {
			if v.Voter {
				voters++
			}
		}
		if voters < min(len(w.hosts), s.Settings.Voters) {
			return false
		}
	}
	return true
}

// tail keeps the last lines of a member's log.
type tail struct {
	mu    sync.Mutex // guards the rest
	lines [][]byte
	also  func(line []byte) // may be nil
}

// tee passes all further lines to a function, too.
func (t *tail) tee(also func(line []byte)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.also = also
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.also != nil {
		t.also(b)
	}
	t.lines = append(t.lines, bytes.Clone(b))
	if len(t.lines) > 400 {
		t.lines = slices.Delete(t.lines, 0, 200)
	}
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.Join(t.lines[max(0, len(t.lines)-120):], nil))
}
