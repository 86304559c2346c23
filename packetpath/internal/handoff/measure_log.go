package handoff

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/internal/stats"
)

// Each member writes its own results to the log, by network area. There they choose the member that takes a peer after a failure, and
// stand in for a measurement after a handoff, or while the budget is spent. A row that gets lost is not repeated: it costs one more
// measurement at most.
const (
	rowQueue  = 4096  // rows that wait for the maintenance loop
	rowsEvery = 1_000 // ms between two proposals to the log, unless the rows fill one
)

// measuredRow is this member's round trip to an address.
type measuredRow struct {
	addr netip.Addr
	geo.RTT
}

// logRoundTrip queues a row for the log, once the tally has enough samples.
func (w *Worker) logRoundTrip(addr netip.Addr, t *tally) {
	if t.samples < probesEach {
		return
	}
	select {
	case w.rows <- measuredRow{addr, t.row()}:
	default:
		w.Inc(stats.RTTSamplesDropped)
	}
}

// OfferRoundTrips proposes the rows that have arrived, in one entry. The first measurement in a wide area stands for all of it.
func (w *Worker) OfferRoundTrips() {
	isDue := w.Now-w.offeredMs >= rowsEvery || len(w.rows) >= fsm.MaxRoundTrips
	if w.options.RoundTrips == nil || len(w.rows) == 0 || !isDue {
		return
	}
	w.offeredMs = w.Now
	state := w.View.State()
	lifetime := uint32(state.Settings.Steering.RTTAge.Seconds() / 2)
	byArea := map[geo.Area]geo.RTT{}
	for len(w.rows) > 0 && len(byArea)+2 <= fsm.MaxRoundTrips { // no other goroutine receives from it
		row := <-w.rows
		near, wide := geo.Areas(row.addr)
		byArea[near] = row.RTT
		if logged, ok := rowOf(state.RTTs.Of(wide), uint16(w.Member)); !ok || logged.At+lifetime <= state.Seconds() {
			byArea[wide] = row.RTT
		}
	}
	var rows []fsm.RoundTrip
	for _, area := range slices.Sorted(maps.Keys(byArea)) {
		row := byArea[area]
		rows = append(rows, fsm.RoundTrip{Area: area, Micros: row.Micros, Dev: row.Dev, N: row.N})
	}
	w.options.RoundTrips(rows)
}
