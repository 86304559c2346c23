package swarm

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// batch is the number of datagrams that a shard reads or writes at once.
const batch = 64

// shard runs some of the clients on sockets of their own. One goroutine works in rounds: receive, fire timers, send. It sleeps between
// rounds, even if datagrams arrive. One mutex guards all state, and is taken once per round.
type shard struct {
	conns   []udp.Conn
	ports   []uint16         // of conns
	sockOf  map[uint16]uint8 // index into conns, by port
	roots   []netip.Addr     // of the planet's endpoints
	relay   bool             // clients reach only these
	sources []*source        // of the clients' addresses

	mu        sync.Mutex // guards everything below
	env       client.Env
	in        []udp.Message
	gaps      []gap // of each socket
	maxGap    int   // rounds
	outs      []outbox
	direct    shortcut
	members   []*member
	current   *member // the client that is being called
	byAddr    map[vl1.Address]*member
	timers    agenda    // timers of the clients
	flows     agenda    // when the next frames are due
	base      time.Time // Env.Now is the wall clock at base, plus what passed since on the monotonic clock
	stamp     int64     // ns since traffic.start, of this round
	count     counters
	retired   []client.Stats // of clients that were restarted
	failed    error
	due       []*member // clients that are about to be called
	warmth    int       // result of Client.Warm, stored so that the compiler keeps the reads
	traffic   *traffic
	trace     *trace // nil: none
	nextTrace int64  // ms
	frame     []byte // buffer for the next frame

	outage    *outage   // nil: none
	lastRound time.Time // its start
	recentLag time.Duration
}

// member is a client of the shard. The fields that every packet needs come first, as in a client.Client.
type member struct {
	c      *client.Client
	asleep int64      // until this time, ms
	due    int64      // ms, of its entry in shard.timers
	addr   netip.Addr // its source address
	nat    *sim.NAT   // nil: none
	socks  [8]uint8   // index into shard.conns for each of the client's sockets
	locals uint8      // how many of socks are used
	shift  uint8      // offset of socks in shard.conns
	online bool
	isHit  bool // by the outage
	flow   flow
	host   *mesh.Host // nil: it is in no mesh

	network    vl2.NetworkID
	rejoin     int64 // when it asks next for the configuration with -join, ms
	requests   uint32
	configured bool
	servedAt   int64 // after the outage, ms; 0: it waits

	source int     // index into shard.sources
	uses   []using // with a trace: by root
	opts   client.Options
}

func newShard(conns []udp.Conn, now time.Time) *shard {
	s := &shard{conns: conns, in: newBatch(), byAddr: make(map[vl1.Address]*member), sockOf: make(map[uint16]uint8), base: now}
	for i, c := range conns {
		s.ports = append(s.ports, c.LocalAddr().Port())
		s.sockOf[s.ports[i]] = uint8(i)
		s.outs = append(s.outs, newOutbox(c))
		s.gaps = append(s.gaps, gap{length: 1})
	}
	s.env.Send = s.send
	s.env.Deliver = s.deliver
	s.env.DeliverMulticast = s.deliverMulticast
	s.env.Notice = s.notice
	return s
}

// now sets the clocks, once per round.
func (s *shard) now() {
	passed := time.Since(s.base)
	s.env.Now = s.base.Add(passed).UnixMilli()
	s.stamp = int64(s.base.Sub(s.traffic.start) + passed)
}

// add gives a client an address and sockets. It starts at the given time, ms.
func (s *shard) add(m *member, start int64) {
	m.c.SetLabel(len(s.members))
	m.source = len(s.members) % len(s.sources)
	m.locals = uint8(m.c.Locals())
	if m.nat != nil {
		m.nat.First = len(s.members)
	}
	m.settle(s.sources[m.source].deal())
	s.place(m)
	s.members = append(s.members, m)
	s.current = m
	s.byAddr[m.c.Address()] = m
	m.due = start
	s.timers.push(m, start)
	if m.flow.every > 0 {
		s.flows.push(m, start)
	}
}

func (s *shard) send(c *client.Client, from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	isForRoot := slices.Contains(s.roots, to.Addr())
	if isForRoot {
		s.count.toRoots.add(Traffic{1, uint64(len(b))})
	} else if s.relay {
		return // -relay drops direct packets between clients
	}
	x := s.current
	if x.c != c {
		x = s.members[c.Label()]
	}
	sock := s.outward(x, int(from), to)
	if ttl != 0 { // it only opens the NAT
		return
	}
	if !isForRoot && s.takeShortcut(netip.AddrPortFrom(x.addr, s.ports[sock]), to, b) {
		return
	}
	o := &s.outs[sock]
	if o.n == len(o.msgs) {
		s.flush(o)
	}
	m := &o.msgs[o.n]
	m.N, m.Addr, m.Local = copy(m.Buf, b), to, x.addr
	o.n++
}

// takeIn passes the datagrams of a socket to their clients. It looks up all clients first, so that it can prefetch them (see Client.Warm).
func (s *shard) takeIn(sock uint8, msgs []udp.Message) {
	s.due = s.due[:0]
	for i := range msgs {
		var m *member
		if msgs[i].N > 16 {
			m = s.byAddr[vl1.AddressFrom(msgs[i].Buf[8:])]
		}
		s.due = append(s.due, m)
	}
	s.warm()
	for i := range msgs {
		s.receive(sock, &msgs[i], s.due[i])
	}
}

// warm prefetches the members in s.due.
func (s *shard) warm() {
	for step := range client.WarmSteps {
		for _, m := range s.due {
			if m != nil {
				s.warmth += m.c.Warm(step)
			}
		}
	}
}

// receive passes a datagram to its destination client, if it arrived at that client's address.
func (s *shard) receive(sock uint8, m *udp.Message, to *member) {
	s.count.received++
	if slices.Contains(s.roots, m.Addr.Addr()) {
		s.count.fromRoots.add(Traffic{1, uint64(m.N)})
	}
	if to == nil || to.asleep > s.env.Now || m.Local != to.addr && m.Local.IsValid() {
		s.count.stray++
		return
	}
	k, ok := s.inward(to, sock, m.Addr)
	if !ok {
		s.count.stray++
		if to.nat != nil {
			s.count.filtered++
		}
		return
	}
	s.current = to
	to.c.Receive(&s.env, client.Socket(k), m.Addr, m.Buf[:m.N])
	s.followUp(to)
	s.rearm(to)
}

// followUp runs after each datagram and each timer of a client.
func (s *shard) followUp(m *member) {
	if s.traffic.join {
		s.join(m)
	}
	if m.isHit {
		s.watch(m)
	}
}

// run runs rounds until the context ends.
func (s *shard) run(ctx context.Context, every time.Duration) error {
	s.maxGap = max(1, int(longestGap/every))
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if err := s.round(); err != nil {
			return err
		}
	}
}

func (s *shard) round() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.noteLag(time.Now())
	s.now()
	endsFault := s.outage != nil && s.outage.staged
	if endsFault {
		s.outage.staged, s.outage.lastOld = false, s.env.Now
	}
	for k := range s.conns {
		g := &s.gaps[k]
		if g.rounds--; g.rounds > 0 && !endsFault {
			continue
		}
		any, err := s.drain(k)
		if err != nil {
			return err
		}
		g.next(any, s.maxGap)
	}
	s.deliverShortcuts()
	s.fire()
	s.flushAll()
	s.tracePaths()
	return s.failed
}

// gap is how often a socket is polled: in every round while it is busy, then less and less often. Half of a client's sockets carry only
// keep-alives.
type gap struct {
	rounds int // until the next poll
	length int
}

const longestGap = 8 * time.Millisecond

func (g *gap) next(any bool, longest int) {
	g.length = min(2*g.length, longest)
	if any {
		g.length = 1
	}
	g.rounds = g.length
}

// drain reads the datagrams of one socket, and reports whether there were any. It stops at a limit, so that the timers do not starve.
func (s *shard) drain(k int) (any bool, err error) {
	for range 256 {
		n, err := s.conns[k].Read(s.in)
		if errors.Is(err, net.ErrClosed) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		any = any || n > 0
		s.takeIn(uint8(k), s.in[:n])
		if n < len(s.in) {
			break
		}
	}
	return any, nil
}

// fire runs everything that is due.
func (s *shard) fire() {
	for len(s.timers) > 0 && s.timers[0].due <= s.env.Now {
		m := s.timers[0].m
		if s.timers[0].due != m.due { // outdated entry: the timer was moved
			s.timers.pop()
			continue
		}
		if m.due = m.asleep; m.asleep <= s.env.Now {
			s.current = m
			m.c.Tick(&s.env)
			s.followUp(m)
			m.due = m.c.Next()
		}
		s.timers.postpone(m.due)
	}
	for s.driveSome() {
	}
}

// driveSome sends the due frames of one batch of members. It reports whether more may be due.
func (s *shard) driveSome() bool {
	s.due = s.due[:0]
	for len(s.due) < batch && len(s.flows) > 0 && s.flows[0].due <= s.env.Now {
		m := s.flows[0].m
		if m.asleep > s.env.Now {
			s.flows.postpone(m.asleep)
			continue
		}
		s.due = append(s.due, m)
		s.flows.postpone(s.plan(m))
	}
	s.warm()
	for _, m := range s.due {
		s.current = m
		s.drive(m)
		s.rearm(m) // a queued packet needs a timer
	}
	return len(s.due) == batch
}

// rearm moves a client's timer forward if a datagram gave it something to do.
func (s *shard) rearm(m *member) {
	if d := m.c.Next(); d < m.due {
		m.due = d
		s.timers.push(m, d)
	}
}
