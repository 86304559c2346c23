package steering

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// retiredFor is how long a member looks for clients at an endpoint after the last one has left it. By then all have sent a HELLO.
const retiredFor = 10 * time.Minute

// retirer finds the endpoints that this member has dropped, or that the planet has, and has their clients moved.
type retirer struct {
	cluster *cluster.Cluster
	mover   *packetpath.Retirement
	book    endpointBook
	staying atomic.Pointer[map[netip.AddrPort]int]
}

// endpointBook remembers the two lists of a member's endpoints, and so finds those that leave one of them.
type endpointBook struct {
	own, published []netip.AddrPort
	retired        map[netip.AddrPort]time.Time // with the time of the last client
}

// update takes the endpoints of the member, and those of the planet that no other member has.
func (b *endpointBook) update(own, published []netip.AddrPort, now time.Time) {
	if b.retired == nil {
		b.retired = map[netip.AddrPort]time.Time{}
	}
	for _, e := range slices.Concat(added(b.own, own), added(b.published, published)) {
		delete(b.retired, e)
	}
	for _, e := range slices.Concat(added(own, b.own), added(published, b.published)) {
		b.retired[e] = now
	}
	b.own, b.published = own, published
	maps.DeleteFunc(b.retired, func(_ netip.AddrPort, last time.Time) bool { return now.Sub(last) > retiredFor })
}

// added returns the endpoints that are in after, and not in before.
func added(before, after []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(after), func(e netip.AddrPort) bool { return slices.Contains(before, e) })
}

// newRetirer must see the log before the member announces its endpoints.
func newRetirer(root *packetpath.Root, c *cluster.Cluster) *retirer {
	r := &retirer{cluster: c, mover: root.NewRetirement()}
	if me, ok := c.View().State().Member(c.ID()); ok {
		r.book.update(me.Endpoints, r.published(c.View().State(), me), time.Now())
	}
	return r
}

func (r *retirer) step() {
	state := r.cluster.View().State()
	me, ok := state.Member(r.cluster.ID())
	if !ok || r.cluster.Fenced() {
		return
	}
	r.book.update(me.Endpoints, r.published(state, me), time.Now())
	if len(r.book.retired) == 0 {
		r.staying.Store(nil)
		return
	}
	staying := r.mover.Step(r.present(state, me), slices.Collect(maps.Keys(r.book.retired)))
	for e := range staying {
		if _, ok := r.book.retired[e]; ok {
			r.book.retired[e] = time.Now()
		}
	}
	r.staying.Store(&staying)
}

// published returns the endpoints of this member in the planet. A full planet leaves out further ports, which are not dropped by that.
func (r *retirer) published(state *fsm.State, me *fsm.Member) []netip.AddrPort {
	all := r.cluster.OwnInPlanet()
	isFull := func(root vl1.Root) bool {
		return root.Identity == state.Cluster.Root && len(root.Endpoints) == vl1.MaxEndpoints
	}
	if state.Planet == nil || !slices.ContainsFunc(state.Planet.World.Roots, isFull) {
		return all
	}
	leftOut := slices.DeleteFunc(added(all, me.Endpoints), func(e netip.AddrPort) bool { return !state.Lists(e.Addr()) })
	return append(all, leftOut...)
}

// present returns the endpoints to which clients may move. The operator of a single root may have added some to the planet only.
func (r *retirer) present(state *fsm.State, me *fsm.Member) []netip.AddrPort {
	all := slices.Clone(me.Endpoints)
	if len(state.Members) == 1 {
		all = append(all, added(all, r.book.published)...)
	}
	return slices.DeleteFunc(all, func(e netip.AddrPort) bool {
		_, retired := r.book.retired[e]
		return retired
	})
}

func (r *retirer) run(ctx context.Context) {
	for wait.Tick(ctx, checkerTick) {
		r.step()
	}
}

// AtDropped returns the number of clients that still use each endpoint that this member or the planet has dropped.
func (s *Steering) AtDropped() map[netip.AddrPort]int {
	if staying := s.retirer.staying.Load(); staying != nil {
		return *staying
	}
	return nil
}
