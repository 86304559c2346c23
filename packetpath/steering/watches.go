package steering

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/wait"
)

// watches keeps one other member probing the endpoints that have clients, for each address family. A member without clients costs nothing.
type watches struct {
	witnesses *cluster.Witnesses
	missed    chan struct{} // receives a value when a probe was missed; holds one

	endpoints []netip.AddrPort
	members   []table.MemberID
	cancel    context.CancelFunc // nil: none runs
	running   sync.WaitGroup
}

const (
	nextWitnessAfter = time.Second
	noWitnessPause   = 15 * time.Second // after all members have refused
)

// update restarts the watches if the endpoints or the members have changed.
func (w *watches) update(ctx context.Context, endpoints []netip.AddrPort, members []table.MemberID) {
	if slices.Equal(endpoints, w.endpoints) && slices.Equal(members, w.members) {
		return
	}
	w.stop()
	w.endpoints, w.members = endpoints, members
	ctx, w.cancel = context.WithCancel(ctx)
	for _, v4 := range [2]bool{true, false} {
		family := slices.DeleteFunc(slices.Clone(endpoints), func(e netip.AddrPort) bool { return e.Addr().Is4() != v4 })
		if len(family) > 0 && len(members) > 0 {
			w.running.Go(func() { w.run(ctx, family, members) })
		}
	}
}

func (w *watches) stop() {
	if w.cancel != nil {
		w.cancel()
	}
	w.running.Wait()
	w.endpoints, w.members, w.cancel = nil, nil, nil
}

// run changes the witness after each missed probe, because the fault may be on its side.
func (w *watches) run(ctx context.Context, endpoints []netip.AddrPort, members []table.MemberID) {
	failures := 0
	for turn := 0; ; turn++ {
		began := time.Now()
		err := w.witnesses.Watch(ctx, members[turn%len(members)], endpoints)
		if err == nil {
			select {
			case w.missed <- struct{}{}:
			default:
			}
		}
		failures++
		if time.Since(began) > 2*nextWitnessAfter { // it has had answers
			failures = 0
		}
		pause := nextWitnessAfter
		if failures > len(members) {
			failures, pause = 0, noWitnessPause
		}
		if !wait.For(ctx, pause) {
			return
		}
	}
}
