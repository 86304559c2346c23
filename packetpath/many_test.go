package packetpath

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// clientOf returns the address of client i of many.
func clientOf(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 9993)
}

// crowd attaches many peers to the root of a worker. It returns a packet of each to another one, in random order.
func crowd(b *bench, n int) []udp.Message {
	r, rng := b.w.root, rand.New(rand.NewPCG(1, 2))
	b.w.Limits.RelayFrom, b.w.Limits.RelayTo = DefaultLimits().RelayFrom, DefaultLimits().RelayTo
	r.sources = limiter.NewEndpointLimiter(prefixSlots, b.w.Limits.RelayFrom, int(b.w.Limits.RelayFrom))
	type peer struct {
		addr vl1.Address
		from session.Origin
	}
	peers := make([]peer, n)
	for i := range peers {
		p := peer{vl1.Address(uint64(i+1) * 0x9e3779b97f4a7c15 << 24 >> 24), session.Origin{Addr: clientOf(i)}}
		s, at := b.attach(&session.Session{ID: vl1.Identity{Address: p.addr}}, p.from)
		at.Echoed.Store(b.w.Now)
		s.Checked.Set(math.MaxUint32 * 1000)
		peers[i] = p
	}
	batch := make([]udp.Message, n)
	for i, k := range rng.Perm(n) {
		p := vl1.NewPacket(make([]byte, 0, 200), rng.Uint64(), peers[(k+n/2)%n].addr, peers[k].addr, vl1.VerbFrame)
		p = append(p, make([]byte, 172)...)
		batch[i] = udp.Message{Buf: p, N: len(p), Addr: peers[k].from.Addr}
	}
	return batch
}

// Measures relays between many peers, almost none of which are in the CPU cache, without the kernel. It runs with one packet at a time, as
// under a light load, and with 32.
func BenchmarkRelayMany(b *testing.B) {
	const peers = 200_000
	l := newBench(b)
	w := l.w
	packets := crowd(l, peers)
	for _, size := range []int{1, core.BatchSize} {
		b.Run(fmt.Sprint("batch=", size), func(b *testing.B) {
			b.ReportAllocs()
			next := 0
			for b.Loop() {
				if next+size > len(packets) {
					next = 0
				}
				batch := packets[next : next+size]
				next += size
				for i := range batch {
					batch[i].Buf[headHops] &^= 7 // reset the hop count of the last relay
				}
				w.prefetch(batch)
				for i := range batch {
					m := &batch[i]
					w.Inc(Received)
					w.Add(ReceivedBytes, m.N)
					w.datagram(m.Buf[:m.N], session.Origin{Addr: m.Addr})
				}
				w.end()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(size), "ns/packet")
		})
	}
}

// greeters makes the root of a benchmark a member of a cluster with many peers, all attached to it. n of them have sessions. It returns a
// keep-alive HELLO of each of these, in random order.
func greeters(tb testing.TB, b *bench, n, others int) []udp.Message {
	tb.Helper()
	rng := rand.New(rand.NewPCG(1, 2))
	peers := make(fsm.Changes, n+others)
	for i := range peers {
		peers[i] = fsm.Change{
			Address: vl1.Address(uint64(i+1)*0x9e3779b9&0x7fffffffff | 1<<38), HasKey: true,
			V4: clientOf(i), Protocol: 12, Major: 1, Minor: 14, Planet: 5, Position: geo.Point{Lat: float64(i%140 - 70), Lon: float64(i%360 - 180)}.Unit(), HasPosition: true, Member: 1, Epoch: 1,
		}
		peers[i].Key[0] = byte(i)
	}
	b.join(tb, peers)
	batch := make([]udp.Message, n)
	for k, i := range rng.Perm(n) {
		from := session.Origin{Addr: peers[i].V4}
		s := &session.Session{ID: vl1.Identity{Address: peers[i].Address, Key: peers[i].Key}}
		s.Key[0] = byte(k)
		b.attach(s, from)
		s.Observed.Set(b.w.Now)
		s.Version.Store(session.PackVersion(12, 1, 14, 0))
		s.Planet.Store(5)
		h := vl1.Hello{
			Protocol: 12, Major: 1, Minor: 14, Identity: s.ID, SentTo: b.w.Listeners[0].Addr,
			HasPlanet: true, PlanetID: 1, PlanetTimestamp: 5,
		}
		p := vl1.AppendHello(vl1.NewPacket(nil, rng.Uint64(), b.w.Self.Address, s.ID.Address, vl1.VerbHello), &h, &s.Key)
		vl1.Armor(p, &s.Key, vl1.SuitePoly1305)
		batch[k] = udp.Message{Buf: p, N: len(p), Addr: from.Addr}
	}
	return batch
}

// greet makes the worker handle a batch of HELLOs.
func (b *bench) contact(batch []udp.Message) {
	b.w.prefetch(batch)
	for i := range batch {
		m := &batch[i]
		p := b.plain[:copy(b.plain, m.Buf[:m.N])] // the worker decrypts in place
		b.w.datagram(p, session.Origin{Addr: m.Addr})
	}
	b.w.end()
}

// A HELLO in a cluster reads the log and decides where its sender should be. That allocates nothing, either.
func TestHelloInClusterDoesNotAllocate(t *testing.T) {
	l := newBench(t)
	w, batch := l.w, greeters(t, l, core.BatchSize, 100)
	answered, decisions := w.Own(HelloAnswered), w.Own(Decisions)
	const runs = 20
	if n := testing.AllocsPerRun(runs, func() {
		w.Now += 120_000
		l.contact(batch)
	}); n != 0 {
		t.Errorf("%v allocations for %d HELLOs", n, core.BatchSize)
	}
	if n := w.Own(HelloAnswered) - answered; n != (runs+1)*core.BatchSize {
		t.Errorf("%d of %d HELLOs answered", n, (runs+1)*core.BatchSize)
	}
	if w.Own(Decisions)-decisions < runs*core.BatchSize {
		t.Errorf("%d decisions", w.Own(Decisions)-decisions)
	}
}

// Measures keep-alive HELLOs in a cluster, without the kernel. Each client sends one every two minutes, so almost no session is in the CPU
// cache.
func BenchmarkHelloMany(b *testing.B) {
	l := newBench(b)
	w := l.w
	packets := greeters(b, l, 200_000, 800_000)
	for _, size := range []int{1, core.BatchSize} {
		b.Run(fmt.Sprint("batch=", size), func(b *testing.B) {
			b.ReportAllocs()
			next, answered := len(packets), w.Own(HelloAnswered)
			for b.Loop() {
				if next+size > len(packets) {
					next = 0
					w.Now += 120_000
				}
				batch := packets[next : next+size]
				next += size
				l.contact(batch)
			}
			if n := w.Own(HelloAnswered) - answered; n != uint64(b.N*size) {
				b.Fatalf("%d of %d HELLOs answered", n, b.N*size)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(size), "ns/packet")
		})
	}
}

// The cost of a visit of the maintenance loop where nothing is due.
func BenchmarkVisit(b *testing.B) {
	const peers = 200_000
	l := newBench(b)
	crowd(l, peers)
	w, shard := newMaintenance(l.w), 0
	b.ReportAllocs()
	for b.Loop() {
		w.Sessions.Each(shard, func(s *session.Session) { w.visit(s) })
		shard = (shard + 1) % session.Shards
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/(peers/session.Shards), "ns/visit")
}

// The cost of a run of the garbage collector per session.
func BenchmarkCollect(b *testing.B) {
	const peers = 900_000 // a member accepts a million
	l := newBench(b)
	crowd(l, peers)
	b.ReportAllocs()
	for b.Loop() {
		runtime.GC()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/peers, "ns/session")
	runtime.KeepAlive(l)
}
