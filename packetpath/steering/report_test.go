package steering

import (
	"context"
	"log/slog"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
)

// slowLog blocks each proposal until the test releases it.
type slowLog struct {
	entries chan fsm.Command
	done    chan struct{}
}

func (slowLog) IsLeader() bool { return true }

func (a slowLog) ProposeOnce(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	a.entries <- c
	select {
	case <-a.done:
	case <-ctx.Done():
	}
	return fsm.Response{}, ctx.Err()
}

// TestRoundTripsAreReported: rows that arrive while entries are in flight do not block the packet path. Those that fit into the queue
// follow.
func TestRoundTripsAreReported(t *testing.T) {
	a := slowLog{make(chan fsm.Command), make(chan struct{})}
	p := NewReporter(a, 3, func() uint16 { return 7 }, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- p.Run(ctx) }()
	near := geo.Area(0x0a00010000000001)
	row := func(rtt uint32) []fsm.RoundTrip { return []fsm.RoundTrip{{Area: near, N: 3, Micros: rtt}} }
	check := func(want uint32) {
		t.Helper()
		c := (<-a.entries).(*fsm.RoundTrips)
		if c.Member != 3 || c.Epoch != 7 || c.Rows[0].Micros != want {
			t.Errorf("%+v, expected %d µs", c, want)
		}
	}
	for rtt := range uint32(roundTripsFlying) {
		p.OfferRoundTrips(row(1 + rtt))
		check(1 + rtt)
	}
	for rtt := range uint32(roundTripsFlying + 1) { // the last one finds no room
		p.OfferRoundTrips(row(100 + rtt))
	}
	for rtt := range uint32(roundTripsFlying) {
		a.done <- struct{}{}
		check(100 + rtt)
	}
	if len(p.rtts) != 0 {
		t.Error("more rows have waited than the queue holds")
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
