package packetpath

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// rateWindow is the time over which the rates in the status are averaged.
const rateWindow = 10 * time.Second

// Rates keeps the latest averages for the status. Any goroutine may use it.
type Rates struct {
	latest atomic.Pointer[admin.Rates]
}

// Latest returns the latest averages; nil: there are none yet.
func (r *Rates) Latest() *admin.Rates { return r.latest.Load() }

// Run samples until ctx ends, twice per window, so that the first values appear early. applied returns the index of the last log entry that
// this member has applied.
func (r *Rates) Run(ctx context.Context, root *Root, applied func() uint64) {
	tick := time.NewTicker(rateWindow / 2)
	defer tick.Stop()
	type sample struct {
		at    time.Time
		s     Stats
		index uint64
	}
	samples := []sample{{time.Now(), root.Stats(), applied()}}
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-tick.C:
			samples = append(samples, sample{at, root.Stats(), applied()})
			first, last := samples[0], samples[len(samples)-1]
			d := last.at.Sub(first.at)
			now := ratesBetween(&first.s, &last.s, d)
			now.LogEntries = float64(last.index-first.index) / d.Seconds()
			r.latest.Store(now)
			if len(samples) > 2 {
				samples = samples[1:]
			}
		}
	}
}

func ratesBetween(a, b *Stats, d time.Duration) *admin.Rates {
	per := func(counters ...Counter) (rate float64) {
		for _, c := range counters {
			rate += float64(b.Counters[c]-a.Counters[c]) / d.Seconds()
		}
		return rate
	}
	return &admin.Rates{
		Window:          d.Seconds(),
		PacketsReceived: per(Received), PacketsSent: per(Sent),
		BytesReceived: per(ReceivedBytes), BytesSent: per(SentBytes),
		Hellos: per(HelloReceived), Whois: per(WhoisReceived),
		Relayed: per(Relayed), Introductions: per(Introductions),
		Dropped: per(drops[:]...),
	}
}

// Dropped returns the number of packets that clients might have expected to be answered or relayed.
func (s *Stats) Dropped() (n uint64) {
	for _, c := range drops {
		n += s.Counters[c]
	}
	return n
}

var drops = [...]Counter{
	Junk, RelayNoRoute, RelayHopLimit, RelayLimited,
	FragmentsDropped, HelloLimited, HelloOld, BadMAC, BadPacket,
	UnknownPeer, SuiteRefused, UnconfirmedWithheld, Replayed,
	NewcomersLimited, NewcomersDropped, NewcomersInvalid, KnownDropped,
	SessionsFull, WhoisLimited, EchoLimited, GatherLimited,
}
