package packetpath

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// RelayedPair is the traffic that a member has relayed from one device to another. The sender is the one that the packets name.
type RelayedPair struct {
	From, To       vl1.Address
	Packets, Bytes uint64
}

// MeasureRelay counts for some time whose packets this member relays to its devices. others are the bytes that it cannot attribute: those
// of the express lane, and of pairs that its table has no room for. Any goroutine may call it.
func (r *Root) MeasureRelay(ctx context.Context, d time.Duration) (pairs []RelayedPair, others uint64) {
	inLane := func() (bytes uint64) {
		if r.shared.Lane != nil {
			_, bytes = r.shared.Lane.Relayed()
		}
		return bytes
	}
	added, before := &watch{meter: new(relayMeter)}, inLane()
	r.changeWatches(func(all []*watch) []*watch { return append(all, added) })
	wait.For(ctx, d)
	r.changeWatches(func(all []*watch) []*watch { return slices.DeleteFunc(all, func(w *watch) bool { return w == added }) })
	for i := range added.meter.slots {
		if s := &added.meter.slots[i]; s.packets.Load() > 0 {
			pairs = append(pairs, RelayedPair{vl1.Address(s.from.Load()), vl1.Address(s.to.Load()), s.packets.Load(), s.bytes.Load()})
		}
	}
	return pairs, added.meter.others.Load() + inLane() - before
}

// relayMeter is a hash table of pairs that workers fill without a lock or an allocation. A busy pair is likely to come before it is full.
type relayMeter struct {
	slots  [1 << 14]meterSlot
	heads  [1 << 12]atomic.Uint64 // by packet ID: the sender of a packet, which its fragments do not name
	others atomic.Uint64
}

type meterSlot struct{ key, from, to, packets, bytes atomic.Uint64 }

func (m *relayMeter) count(b []byte, isHead bool) {
	const mostTries = 8
	p := vl1.Packet(b) // a fragment has the ID and the receiver in the same places
	sender, to := &m.heads[placement.Mix(p.ID())%uint64(len(m.heads))], uint64(p.Dest())
	from := sender.Load()
	if isHead {
		from = uint64(p.Source())
		sender.Store(from)
	}
	key := placement.Mix(placement.Mix(from)^to) | 1
	for i := uint64(0); from != 0 && i < mostTries; i++ {
		s := &m.slots[(key>>1+i)%uint64(len(m.slots))]
		if s.key.Load() == 0 && s.key.CompareAndSwap(0, key) {
			s.from.Store(from)
			s.to.Store(to)
		}
		if s.key.Load() == key {
			s.packets.Add(1)
			s.bytes.Add(uint64(len(b)))
			return
		}
	}
	m.others.Add(uint64(len(b)))
}
