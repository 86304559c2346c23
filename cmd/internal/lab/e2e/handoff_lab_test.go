package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/scripts/testenv/roottest"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	oneWay   = 10 * time.Millisecond // between any two addresses
	toCommit = 40 * time.Millisecond // from a proposal until the log has it
	toFollow = 20 * time.Millisecond // until a member has applied it
	lostIn   = 2 * time.Second       // from a crash until the others detect it

	lastIdentity = 19 // clients take their identities from here downwards
)

// roots is a root of three members with real packet paths, on an in-memory network in virtual time. Its log and its links have delays.
type roots struct {
	*testing.T
	*roottest.Cluster
	world   *vl1.World
	nodes   []*rootNode
	clients []*labClient
	target  atomic.Uint32 // the member that steering picks for all peers; 0: peers stay
	seed    uint64        // of the clients
}

// rootNode is one member.
type rootNode struct {
	*roots
	*roottest.Member
}

// withRoots runs f with members 1 to 3. The planet lists only the first listed members.
func withRoots(t *testing.T, listed int, f func(*roots)) {
	t.Helper()
	withRootsOn(t, [3]uint16{}, listed, f)
}

// withRootsOn is like withRoots, but members can have a second port.
func withRootsOn(t *testing.T, second [3]uint16, listed int, f func(*roots)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour) // the log's clock starts in 2020, a synctest bubble in 2000
		r := &roots{T: t, Cluster: roottest.New(t, 3), seed: 7}
		r.Net.SetFate(udptest.Lossy(1, 0, oneWay, 0))
		r.Delays = roottest.Delays{Link: oneWay, Commit: toCommit, Apply: toFollow}
		for i, m := range r.Members {
			m.SecondPort = second[i]
			r.nodes = append(r.nodes, &rootNode{r, m})
		}
		r.world = r.Publish(roottest.PlanetTimestamp, r.Members[:listed]...)
		for _, n := range r.nodes {
			n.start()
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer func() {
			for _, s := range r.clients {
				s.leave()
			}
			cancel()
			wg.Wait()
		}()
		wg.Go(func() { r.collectHealth(ctx) })
		f(r)
	})
}

// collectHealth acts as the leader: it proposes health reports for the live members.
func (r *roots) collectHealth(ctx context.Context) {
	for tick := time.NewTicker(2 * time.Second); ; {
		select {
		case <-ctx.Done():
			tick.Stop()
			return
		case <-tick.C:
		}
		h := new(fsm.Health)
		for _, n := range r.nodes {
			if n.Runs() {
				h.Reports = append(h.Reports, fsm.HealthReport{Member: n.ID, Epoch: n.Epoch()})
			}
		}
		r.Propose(h)
	}
}

// start starts a new incarnation of the member.
func (n *rootNode) start() {
	n.Helper()
	n.Announce()
	time.Sleep(2 * toFollow)
	n.Start(func(o *packetpath.Options) { o.KeepWarm, o.Handoffs, o.Steer = 25*time.Second, n.Member, n.steer }, nil)
}

// lose crashes the member, and marks it as down in the log after lostIn.
func (n *rootNode) lose() {
	down := &fsm.MemberDown{ID: n.ID, Epoch: n.Epoch(), Cause: fsm.DownLost}
	for _, o := range n.nodes {
		if o.Runs() && o != n {
			down.Witnesses = append(down.Witnesses, o.ID)
		}
	}
	n.Stop()
	time.AfterFunc(lostIn, func() { n.Propose(down) })
}

// steer sends all peers to the target. A draining member sends its peers to the first member that may take them.
func (n *rootNode) steer(state *fsm.State, rec *table.Record, v6 bool) table.MemberID {
	if m, ok := state.Member(n.ID); ok && m.Draining() {
		for _, o := range n.nodes {
			if state.MayHandOff(rec, v6, n.ID, n.Epoch(), o.ID) == fsm.Accepted {
				return o.ID
			}
		}
	}
	if to := table.MemberID(n.target.Load()); to != n.ID {
		return to
	}
	return 0
}

// labClient is a model of a real client on the network.
type labClient struct {
	*roots
	c      *client.Client
	env    client.Env
	conns  []udp.Conn
	events chan func()
	done   chan struct{}

	notes     sync.Mutex             // guards what follows
	hellos    map[netip.AddrPort]int // sent, by endpoint
	redirects []client.Notice
	refused   []client.Notice
	key       vl1.Key
	packets   []string // the most recent packets to and from the client
}

// join starts a client of a version family with the given address families.
func (r *roots) join(family string, v4, v6 bool) *labClient {
	r.Helper()
	fam, err := client.FamilyByName(family)
	if err != nil {
		r.Fatal(err)
	}
	n := byte(lastIdentity - len(r.clients))
	id := devicetest.Identity(r, int(n))
	s := &labClient{roots: r, events: make(chan func()), done: make(chan struct{}), hellos: map[netip.AddrPort]int{}}
	o := client.Options{Family: fam, Identity: id, Planet: r.world, Seed: r.seed}
	var addrs []netip.AddrPort
	if v4 {
		o.Sockets[0] = 2
		addrs = append(addrs, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 9993), netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 29993))
	}
	if v6 {
		o.Sockets[1] = 1
		addrs = append(addrs, netip.AddrPortFrom(netip.AddrFrom16([16]byte{0xfd, 1, 15: n}), 9993))
	}
	if s.c, err = client.New(o); err != nil {
		r.Fatal(err)
	}
	s.key, err = id.Agree(&r.Self.Key)
	if err != nil {
		r.Fatal(err)
	}
	var senders []udp.Sender
	for local, at := range addrs {
		conn, err := r.Net.Listen(at, udp.Options{})
		if err != nil {
			r.Fatal(err)
		}
		s.conns = append(s.conns, conn)
		senders = append(senders, conn.NewSender(1))
		go s.read(conn, local)
	}
	s.env.Send = func(c *client.Client, from client.Socket, to netip.AddrPort, _ uint8, b []byte) {
		if local := c.Local(from, to.Addr()); local >= 0 && local < len(senders) {
			s.saw("->", local, to, b)
			if p := vl1.Packet(b); len(b) >= vl1.HeaderLen && p.Suite() == vl1.SuitePoly1305 && p.Verb() == vl1.VerbHello {
				s.notes.Lock()
				s.hellos[to]++
				s.notes.Unlock()
			}
			_, _ = senders[local].Write([]udp.Message{{Buf: append([]byte(nil), b...), N: len(b), Addr: to}})
		}
	}
	s.env.Notice = func(_ *client.Client, n client.Notice) {
		s.notes.Lock()
		defer s.notes.Unlock()
		switch n.Kind {
		case client.Redirected:
			s.redirects = append(s.redirects, n)
		case client.EndpointRefused, client.PushRefused:
			s.refused = append(s.refused, n)
		}
	}
	go s.live()
	r.clients = append(r.clients, s)
	return s
}

func (s *labClient) leave() {
	select {
	case <-s.done:
		return
	default:
	}
	close(s.done)
	for _, c := range s.conns {
		_ = c.Close()
	}
}

func (s *labClient) live() {
	for {
		s.env.Now = time.Now().UnixMilli()
		s.c.Tick(&s.env)
		wait := max(1, s.c.Next()-time.Now().UnixMilli())
		select {
		case <-s.done:
			return
		case f := <-s.events:
			s.env.Now = time.Now().UnixMilli()
			f()
		case <-time.After(time.Duration(wait) * time.Millisecond):
		}
	}
}

func (s *labClient) read(conn udp.Conn, local int) {
	batch := []udp.Message{{Buf: make([]byte, 2*vl1.MaxPacket)}}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		if n == 0 {
			continue
		}
		b, from := append([]byte(nil), batch[0].Buf[:batch[0].N]...), batch[0].Addr
		s.saw("<-", local, from, b)
		select {
		case s.events <- func() { s.c.Receive(&s.env, s.c.SocketOf(local), from, b) }:
		case <-s.done:
			return
		}
	}
}

// keptPackets is the minimum number of recent packets that are kept for the output of a failed test.
const keptPackets = 400

// saw records a packet for the output of a failed test.
func (s *labClient) saw(way string, local int, remote netip.AddrPort, b []byte) {
	if len(b) < vl1.HeaderLen {
		return
	}
	p := vl1.Packet(bytes.Clone(b))
	what := "?"
	if vl1.Dearmor(p, &s.key) == nil {
		what = p.Verb().String()
		switch p.Verb() {
		case vl1.VerbOK:
			if re, id, _, err := vl1.DecodeOK(p); err == nil {
				what += fmt.Sprintf("(%s %x)", re, id>>48)
			}
		case vl1.VerbPushDirectPaths:
			to, _ := vl1.DecodePushDirectPaths(p, nil)
			what += fmt.Sprint(to)
		}
	}
	line := fmt.Sprintf("%s socket %d %s m%d %s %x hops %d", time.Now().Format("15:04:05.000"), local, way, s.owner(remote), what, vl1.Packet(b).ID()>>48, p.Hops())
	s.notes.Lock()
	defer s.notes.Unlock()
	if s.packets = append(s.packets, line); len(s.packets) > 2*keptPackets {
		s.packets = slices.Delete(s.packets, 0, keptPackets)
	}
}

// ask runs f on the client's goroutine, between two events.
func (s *labClient) ask(f func()) {
	done := make(chan struct{})
	s.events <- func() { f(); close(done) }
	<-done
}

// helloCount returns how many HELLOs the client has sent to a member.
func (s *labClient) helloCount(n *rootNode) int {
	s.notes.Lock()
	defer s.notes.Unlock()
	return s.hellos[n.V4] + s.hellos[n.V6]
}

// pushes returns the redirects that the client followed, and the pushes and endpoints that it refused.
func (s *labClient) pushes() (obeyed, refused []client.Notice) {
	s.notes.Lock()
	defer s.notes.Unlock()
	return slices.Clone(s.redirects), slices.Clone(s.refused)
}

func (s *labClient) sent() bool {
	obeyed, _ := s.pushes()
	return len(obeyed) > 0
}

// paths are the client's paths to the root.
func (s *labClient) paths() (all []client.PathInfo) {
	s.ask(func() { all = s.c.Paths(s.Self.Address, s.env.Now) })
	return all
}

// at is the member that the client uses.
func (s *labClient) at() table.MemberID {
	for _, p := range s.paths() {
		if p.Chosen {
			return s.owner(p.Endpoint)
		}
	}
	return 0
}

func (r *roots) owner(ep netip.AddrPort) table.MemberID {
	for _, n := range r.nodes {
		if slices.Contains(n.Endpoints(), ep) {
			return n.ID
		}
	}
	return 0
}

// record returns the client's record from the state of a live member.
func (s *labClient) record() (rec table.Record) {
	for _, n := range s.nodes {
		if n.Runs() {
			n.FSM.View().Peer(s.c.Address(), &rec)
			return rec
		}
	}
	return rec
}

// until waits until f returns true, and returns how long that took. It fails the test after the limit.
func (r *roots) until(what string, limit time.Duration, f func() bool) time.Duration {
	r.Helper()
	began := time.Now()
	var took time.Duration // without the time of the last call
	testenv.Waiter{Limit: limit, Pause: 20 * time.Millisecond}.Until(r, what, func() bool {
		took = time.Since(began)
		return f()
	})
	return took
}

// joinAttached starts a client and waits until it is attached. It returns the client and its member.
func (r *roots) joinAttached(family string, v4, v6 bool) (*labClient, table.MemberID) {
	r.Helper()
	s := r.join(family, v4, v6)
	r.until("attached", time.Minute, func() bool {
		rec := s.record()
		return (!v4 || rec.V4Member != 0) && (!v6 || rec.V6Member != 0)
	})
	rec := s.record()
	if v4 {
		return s, rec.V4Member
	}
	return s, rec.V6Member
}

func (r *roots) counters() fsm.Counters {
	for _, n := range r.nodes {
		if n.Runs() {
			return n.FSM.View().State().Counters
		}
	}
	return fsm.Counters{}
}

// other returns a member that is not one of the given ones.
func (r *roots) other(than ...table.MemberID) *rootNode {
	for _, n := range r.nodes {
		found := false
		for _, id := range than {
			found = found || n.ID == id
		}
		if !found {
			return n
		}
	}
	return nil
}
