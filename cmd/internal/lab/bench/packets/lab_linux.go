package packets

import (
	"context"
	_ "embed"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

//go:embed reflector/reflector.c
var reflectorSource []byte

type server struct {
	name    string
	at      netip.AddrPort
	proc    *procs.Process // nil: the wire without a server
	memory  [2]int64       // resident bytes before and after its clients arrived
	lenient bool           // an OK is enough to count a client as known, because some roots send no ECHO
	wire    wire           // only with -wire
	most    float64        // packets a second that it returned in the last warm-up

	restarts int // of its clients, so far
}

// lab has the servers and the load generator.
type lab struct {
	c       *config
	dir     string
	root    *procs.Member
	members []*procs.Member       // of its cluster, root first
	than    *procs.Member         // the rootd to compare with: another build, or one without XDP; nil: none
	servers []server              // the reflector, rootd, the others
	running []interface{ Kill() } // everything that was started
	load    *load
	empty   int64      // resident bytes of rootd without peers
	host    netip.Addr // of the next server
	wire    wire       // of the next server
	conn    udp.Conn   // of the load
	wires   *wires     // nil: over loopback
}

// connect opens the socket of the load: at the far end of the wires, or here.
func (l *lab) connect(ctx context.Context) (err error) {
	open := func() (err error) {
		l.conn, err = listen()
		return err
	}
	if !l.c.wire {
		return open()
	}
	l.wires, err = newWires(ctx, l.c)
	if err != nil {
		return err
	}
	return l.wires.far.Do(open)
}

// emptyLab returns a lab without servers and load.
func emptyLab(c *config) (l *lab, err error) {
	l = &lab{c: c, host: netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	if c.zeroTier {
		l.host = isolatedHost
	}
	l.dir, err = os.MkdirTemp("", "bench")
	return l, err
}

func newLab(ctx context.Context, c *config, stderr io.Writer) (l *lab, err error) {
	if l, err = emptyLab(c); err != nil {
		return nil, err
	}
	if err := l.connect(ctx); err != nil {
		return nil, err
	}
	begun := l // l is nil after a return with an error
	defer func() {
		if err != nil {
			begun.close()
		}
	}()
	if err := pin(c.cores[0]); err != nil { // child processes inherit it
		return nil, err
	}
	if err := l.startReflector(ctx); err != nil {
		return nil, err
	}
	args := c.args
	if c.wire {
		args = append([]string{"-relay-express", "native"}, args...)
	}
	if l.root, err = l.startRootd(ctx, c.bin, filepath.Join(l.dir, "root"), "rootd", args); err != nil {
		return nil, err
	}
	than, name := c.than, "the other rootd"
	if c.wire && than == "" {
		than, name = c.bin, "rootd through sockets"
	}
	if than != "" {
		dir := filepath.Join(l.dir, "than")
		if err := l.giveIdentity(dir); err != nil {
			return nil, err
		}
		if l.than, err = l.startRootd(ctx, than, dir, name, c.args); err != nil {
			return nil, err
		}
	}
	if c.wire {
		if err := l.plug(); err != nil {
			return nil, err
		}
		if err := l.wires.attach(l.wire.server, l.wires.Bounce); err != nil {
			return nil, err
		}
		l.servers = append(l.servers, server{name: "the card alone", wire: l.wire, at: netip.AddrPortFrom(l.host, 9993)})
	}
	ids, err := l.clients()
	if err != nil {
		return nil, err
	}
	root, err := l.rootIdentity()
	if err != nil {
		return nil, err
	}
	known := population{root: root.Address, networks: 1}
	for _, id := range ids {
		known.identities = append(known.identities, id.Identity)
	}
	if c.other != "" {
		if err := l.startOther(&known); err != nil {
			return nil, err
		}
	}
	if err := pin(c.cores[1]); err != nil {
		return nil, err
	}
	if l.empty, err = resident(l.servers[rootd].proc.PID()); err != nil {
		return nil, err
	}
	// Here they serve no clients, but their presence makes the first member look up the receiver of every packet.
	if err := l.grow(ctx, c.bin, nil, stderr); err != nil {
		return nil, err
	}
	if err := l.addClients(ctx, &known, stderr); err != nil {
		return nil, err
	}
	if l.load, err = newLoad(ids, root, l.conn, l.host.As4()[0]); err != nil {
		return nil, err
	}
	for k := range l.servers {
		s := &l.servers[k]
		if k < rootd || s.proc == nil {
			continue
		}
		fmt.Fprintf(stderr, "attaching %d clients to %s\n", len(ids), s.name)
		if s.memory[0], err = resident(s.proc.PID()); err != nil {
			return nil, err
		}
		if err := l.load.introduce(ctx, s.at, s.lenient); err != nil {
			return nil, fmt.Errorf("%s: %w%s", s.name, err, s.output())
		}
		if err := waitIdle(ctx, s, stderr); err != nil {
			return nil, err
		}
		if s.memory[1], err = resident(s.proc.PID()); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// pair lets each client relay to its partner once, so that the introductions are not part of a measurement.
func (l *lab) pair(ctx context.Context, stderr io.Writer) error {
	for k := rootd; k < len(l.servers); k++ {
		if s := &l.servers[k]; s.proc != nil {
			l.load.closed(s.at, time.Minute, len(l.load.clients), 1, (*load).frame)
			if err := waitIdle(ctx, s, stderr); err != nil {
				return err
			}
		}
	}
	return nil
}

// plug gives the next server a wire of its own.
func (l *lab) plug() (err error) {
	if l.wires != nil {
		l.host, l.wire, err = l.wires.plug()
	}
	return err
}

func (l *lab) close() {
	for _, p := range l.running {
		p.Kill()
	}
	if l.load != nil {
		l.load.close()
	}
	_ = os.RemoveAll(l.dir)
}

// pin binds all threads of this process to a core, or to all cores if it is -1.
func pin(core int) error {
	var set unix.CPUSet
	if core < 0 {
		set.Fill() // it may be bound to the core of an earlier load
	} else {
		set.Set(core)
	}
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, t := range tasks {
		id, err := strconv.Atoi(t.Name())
		if err != nil {
			return err
		}
		if err := unix.SchedSetaffinity(id, &set); err != nil && err != unix.ESRCH {
			return fmt.Errorf("cannot reserve core %d: %w: choose others with -server-core and -load-core", core, err)
		}
	}
	return nil
}

func (l *lab) startReflector(ctx context.Context) error {
	source, binary := filepath.Join(l.dir, "reflector.c"), filepath.Join(l.dir, "reflector")
	if err := os.WriteFile(source, reflectorSource, 0o600); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, l.c.cc, "-O2", "-o", binary, source).CombinedOutput(); err != nil {
		return fmt.Errorf("compile the reflector: %w: it needs a C compiler, see -cc\n%s", err, out)
	}
	if err := l.plug(); err != nil {
		return err
	}
	p, err := procs.Start(procs.Command{Path: binary, Args: []string{l.host.String()}})
	if err != nil {
		return err
	}
	l.running = append(l.running, p)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var port uint64
	if !wait.Until(ctx, 10*time.Millisecond, func() bool {
		port, err = strconv.ParseUint(strings.TrimSpace(p.Output()), 10, 16)
		return err == nil
	}) {
		return fmt.Errorf("the reflector does not start: %w: %s", ctx.Err(), p.Output())
	}
	l.servers = append(l.servers, server{name: "the reflector", wire: l.wire, at: netip.AddrPortFrom(l.host, uint16(port)), proc: p})
	return nil
}

// startRootd starts a build of rootd. All of them have the same identity.
func (l *lab) startRootd(ctx context.Context, bin, dir, name string, args []string) (*procs.Member, error) {
	if err := l.plug(); err != nil {
		return nil, err
	}
	m, err := procs.NewMember(filepath.Join(bin, "rootd"), dir)
	if err != nil {
		return nil, err
	}
	m.UDP = netip.AddrPortFrom(l.host, m.UDP.Port())
	if help, _ := exec.CommandContext(ctx, m.Binary, "-help").CombinedOutput(); !strings.Contains(string(help), "-tcp-listen") {
		m.TCP = "" // the first release
	}
	if l.c.members == 1 {
		m.Args = append(m.Args, "-cluster-listen", "off")
	}
	if l.c.other == "" { // otherwise both servers introduce clients again equally often
		m.Args = append(m.Args, "-relay-introduction-interval", "1h")
	}
	if l.wires != nil {
		m.Args = append(m.Args, "-peers-keep-warm", "0s") // the clients do not answer while the generator runs
	}
	m.Args = append(m.Args, args...)
	if err := l.start(ctx, m); err != nil {
		return nil, err
	}
	l.servers = append(l.servers, server{name: name, wire: l.wire, at: m.UDP, proc: m.Process()})
	return m, nil
}

func (l *lab) start(ctx context.Context, m *procs.Member) error {
	if err := m.Start(); err != nil {
		return err
	}
	l.running = append(l.running, m)
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return m.WaitReady(ctx)
}

// addClients adds the clients to rootd's log, among other peers.
func (l *lab) addClients(ctx context.Context, clients *population, stderr io.Writer) error {
	fmt.Fprintf(stderr, "importing %d peers\n", l.c.peers)
	for _, m := range []*procs.Member{l.root, l.than} {
		if m == nil {
			continue
		}
		if err := importPeers(ctx, m, clients.identities, l.c.peers-len(clients.identities)); err != nil {
			return err
		}
		if !l.c.wire && l.c.only.MatchString(configScenario) {
			if err := addNetworks(ctx, m, clients); err != nil {
				return err
			}
		}
	}
	return nil
}

// importPeers adds the known identities and n more to the log. The others never send anything, so their keys can be random bytes.
func importPeers(ctx context.Context, m *procs.Member, known []vl1.Identity, n int) error {
	a := admin.NewClient(m.Socket())
	defer a.Close()
	for batch := range slices.Chunk(known, admin.MaxImport) {
		if _, err := a.ImportPeers(ctx, batch); err != nil {
			return err
		}
	}
	src := rand.NewPCG(3, 4)
	batch := make([]vl1.Identity, 0, admin.MaxImport)
	for n > 0 {
		for batch = batch[:0]; len(batch) < min(n, admin.MaxImport); {
			id := vl1.Identity{Address: vl1.Address(src.Uint64() >> 24)}
			for k := 0; k < len(id.Key); k += 8 {
				binary.LittleEndian.PutUint64(id.Key[k:], src.Uint64())
			}
			if !id.Address.Reserved() {
				batch = append(batch, id)
			}
		}
		if _, err := a.ImportPeers(ctx, batch); err != nil {
			return err
		}
		n -= len(batch)
	}
	return nil
}

func (l *lab) rootIdentity() (vl1.Identity, error) {
	b, err := os.ReadFile(filepath.Join(l.root.DataDir, "identity.public"))
	if err != nil {
		return vl1.Identity{}, err
	}
	return vl1.ParseIdentity(strings.TrimSpace(string(b)))
}

// grow adds members to rootd's cluster, as an operator does. They run on the core that this process has now. Each has its own IP
// address, because clients tell members apart by it.
func (l *lab) grow(ctx context.Context, bin string, args []string, stderr io.Writer) error {
	l.members = []*procs.Member{l.root}
	a := admin.NewClient(l.root.Socket())
	defer a.Close()
	for n := 2; n <= l.c.members; n++ {
		name := fmt.Sprint("m", n)
		fmt.Fprintf(stderr, "%s joins rootd's cluster\n", name)
		m, err := procs.NewMemberAt(filepath.Join(bin, "rootd"), filepath.Join(l.dir, name), netip.AddrFrom4([4]byte{127, 0, 0, byte(n)}))
		if err != nil {
			return err
		}
		m.Args, l.members = args, append(l.members, m)
		token, err := a.CreateToken(ctx, admin.TokenRequest{Note: name})
		if err != nil {
			return err
		}
		if err := m.Join(ctx, filepath.Join(bin, "rootctl"), name, token.Text); err != nil {
			return err
		}
		if err := l.start(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// startOther starts the other root server with rootd's identity. The first HELLO shows whether it serves.
func (l *lab) startOther(clients *population) error {
	dir := filepath.Join(l.dir, "other")
	if err := l.giveIdentity(dir); err != nil {
		return err
	}
	if l.c.zeroTier {
		if err := l.prepareZeroTier(dir, clients); err != nil {
			return err
		}
	}
	if err := l.plug(); err != nil {
		return err
	}
	at, err := procs.FreePort(l.host)
	if err != nil {
		return err
	}
	command := strings.NewReplacer("{port}", strconv.Itoa(int(at.Port())), "{dir}", dir, "{identity}", filepath.Join(dir, "identity.secret")).Replace(l.c.other)
	p, err := procs.Start(procs.Command{Path: "/bin/sh", Args: []string{"-c", command}})
	if err != nil {
		return fmt.Errorf("start the other root: %w", err)
	}
	l.running = append(l.running, p)
	l.servers = append(l.servers, server{name: "the other root", wire: l.wire, at: at, proc: p, lenient: true})
	return nil
}

// giveIdentity creates a directory with rootd's identity.
func (l *lab) giveIdentity(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for _, name := range []string{"identity.secret", "identity.public"} {
		b, err := os.ReadFile(filepath.Join(l.root.DataDir, name))
		if err != nil {
			return fmt.Errorf("give the other root our identity: %w", err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// output returns the output of a server, for error messages.
func (s *server) output() string {
	if s.proc == nil {
		return ""
	}
	return "; its output:\n" + s.proc.Output()
}

// clients returns the identities of the clients, from the file or synthetic.
func (l *lab) clients() ([]*vl1.SecretIdentity, error) {
	if l.c.file == "" {
		return client.Synthetics(rand.NewPCG(1, 2), l.c.clients)
	}
	f, err := os.Open(l.c.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	ids, err := client.ReadIdentities(f, l.c.clients)
	if err == nil && len(ids) < 100 {
		err = fmt.Errorf("%d identities are too few", len(ids))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.c.file, err)
	}
	return ids, nil
}

// waitIdle waits until a server has processed its new clients. Some servers check identities afterwards, which takes minutes of CPU
// time.
func waitIdle(ctx context.Context, s *server, stderr io.Writer) error {
	const busy = 50 * time.Millisecond
	for since := time.Now(); ; {
		before, err := procs.CPU(s.proc.PID())
		if err != nil {
			return err
		}
		if !wait.For(ctx, time.Second) {
			return ctx.Err()
		}
		after, err := procs.CPU(s.proc.PID())
		if err != nil || after-before < busy {
			return err
		}
		if time.Since(since) > 10*time.Minute {
			fmt.Fprintf(stderr, "%s is still busy without any load; the results include that CPU time\n", s.name)
			return nil
		}
	}
}

// resident returns the resident memory of a process in bytes.
func resident(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, fmt.Errorf("the server is gone: %w", err)
	}
	fields := strings.Fields(string(b))
	if len(fields) < 2 {
		return 0, fmt.Errorf("/proc/%d/statm: %q", pid, b)
	}
	pages, err := strconv.ParseInt(fields[1], 10, 64)
	return pages * int64(os.Getpagesize()), err
}
