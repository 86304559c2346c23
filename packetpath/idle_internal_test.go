package packetpath

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/repair"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// idleFleet is a member with devices that only send their pulse, in a time of its own. Each has two paths, as real clients do.
type idleFleet struct {
	*bench
	maintenance *maintenance
	repairs     *repair.Loop
	pulses      []udp.Message // in another order than the sessions are in memory
	buffers     [core.BatchSize][64]byte
}

func newIdleFleet(tb testing.TB, devices int) *idleFleet {
	tb.Helper()
	const planet = 1000
	f, rnd := &idleFleet{bench: newBench(tb)}, rand.New(rand.NewPCG(1, 2))
	r := f.w.root
	f.w.Member, f.w.KeepWarm, f.w.Sessions = 1, 25*time.Second, session.NewTable(devices)
	f.advance(0)
	f.w.begin()
	var changes fsm.Changes
	for i := range devices {
		s := &session.Session{ID: vl1.Identity{Address: vl1.Address(i+1) * 0x9e3779b9 % 0xff00000000}}
		s.Version.Store(session.PackVersion(12, 1, 14, 0))
		s.Planet.Store(planet)
		ip := netip.AddrFrom4([4]byte{45, byte(i >> 16), byte(i >> 8), byte(i)})
		second := session.Origin{Addr: netip.AddrPortFrom(ip, 40000)}
		f.attach(s, session.Origin{Addr: netip.AddrPortFrom(ip, 9993)})
		at, _ := s.HeardFrom(second, 2, f.w.Now)
		at.EchoID.Store(7)
		s.Confirm(second, 7, f.w.Now)
		changes = append(changes, fsm.Change{Address: s.ID.Address, HasKey: true, Member: f.w.Member, Epoch: 1, V4: second.Addr})
		pulse := vl1.AppendWhois(vl1.NewPacket(nil, rnd.Uint64(), f.w.Self.Address, s.ID.Address, vl1.VerbWhois), f.w.Self.Address)
		vl1.Armor(pulse, &s.Key, vl1.SuiteSalsa)
		f.pulses = append(f.pulses, udp.Message{Buf: pulse, N: len(pulse), Addr: second.Addr})
	}
	rnd.Shuffle(devices, func(i, j int) { f.pulses[i], f.pulses[j] = f.pulses[j], f.pulses[i] })
	for i := range f.pulses {
		f.pulses[i].Buf = slices.Clone(f.pulses[i].Buf) // so that the benchmark itself reads in order
	}

	signs, err := vl1.GenerateSigningKey()
	if err != nil {
		tb.Fatal(err)
	}
	endpoints := []netip.AddrPort{f.w.Listeners[0].Addr}
	world := &vl1.World{
		Type: vl1.WorldPlanet, ID: 1, Timestamp: planet, UpdateKey: signs.Public(),
		Roots: []vl1.Root{{Identity: f.w.Self.Identity, Endpoints: endpoints}},
	}
	world.Sign(signs)
	commands := []fsm.Command{
		&fsm.Bootstrap{ID: [16]byte{1}, Name: "x", Root: f.w.Self.Identity, Created: 1},
		&fsm.MemberUp{ID: f.w.Member, Name: "m", Endpoints: endpoints, Version: "test"},
		&fsm.PublishPlanet{World: world.AppendBinary(nil)},
	}
	for some := range slices.Chunk(changes, 1000) {
		commands = append(commands, some)
	}
	f.w.View = viewOf(tb, commands...)
	f.maintenance = newMaintenance(r.newWorker(0))
	repairer := r.newWorker(0)
	f.repairs = repair.NewLoop(repairer.repairs, repairer.roots)
	return f
}

// advance moves the clock of the root.
func (f *idleFleet) advance(d time.Duration) {
	f.w.StartedMS += d.Milliseconds()
	f.w.Started = time.Now()
}

// round lets five seconds pass, in which each device sends its pulse.
func (f *idleFleet) round() {
	const ticks = timing.Tick / 100
	for tick := range ticks {
		for some := range slices.Chunk(f.pulses[len(f.pulses)*tick/ticks:len(f.pulses)*(tick+1)/ticks], core.BatchSize) {
			for i, m := range some {
				m.Buf = append(f.buffers[i][:0], m.Buf...)
				f.batch[i] = m
			}
			f.advance(0)
			f.w.begin()
			f.w.handleBatch(f.batch[:len(some)], session.Origin{})
			f.w.end()
		}
		f.advance(core.MaintainTick)
		f.maintenance.runTick()
		f.maintenance.end()
		f.repairs.Round()
	}
}

// TestIdleDevicesCostFewSends: all that a device with a regular pulse gets is one packet for three pulses.
func TestIdleDevicesCostFewSends(t *testing.T) {
	const devices, rounds = 200, 30
	f := newIdleFleet(t, devices)
	f.round()
	before := f.w.root.Stats().Counters
	for range rounds {
		f.round()
	}
	after := f.w.root.Stats().Counters
	measured := after[RTTEchoes] - before[RTTEchoes]
	if sent, want := after[Sent]-before[Sent]-measured, uint64(devices*rounds/3); sent != want {
		t.Errorf("%d packets for %d pulses, want %d", sent, devices*rounds, want)
	}
}

// BenchmarkIdleDevices measures what the pulse and the maintenance of a device cost without the kernel, where its memory is in no cache.
func BenchmarkIdleDevices(b *testing.B) {
	const devices = 1_000_000
	f := newIdleFleet(b, devices)
	f.round()
	f.round()
	for b.Loop() {
		f.round()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/devices, "ns/pulse")
}
