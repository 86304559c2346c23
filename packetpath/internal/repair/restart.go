package repair

import (
	"context"
	"math"
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// A root that restarts has lost its sessions. Its clients do not notice that, and may send nothing for minutes. So the root sends them a
// HELLO at their last endpoints, and serves them again one round trip later.

const (
	// KnownPeersReturnIn is the time after which all clients have sent something by themselves.
	KnownPeersReturnIn = timing.HelloAfter + timing.SlowTick
	maxKnownPaths      = 8 // endpoints of a [KnownPeer] that get a HELLO
	reconnectPoll      = 50 * time.Millisecond
)

// KnownPeer is a peer of the root that this one replaces.
type KnownPeer struct {
	Identity               vl1.Identity
	Protocol, Major, Minor uint8
	Revision               uint16
	Endpoints              []netip.AddrPort
}

// Reconnect calls the devices that an earlier epoch of this member has served, and those of a root that it replaces. It returns how many
// have answered, or an error when ctx ends.
func (w *Worker) Reconnect(ctx context.Context, known []KnownPeer) (answered int, err error) {
	f := &failure{isRestart: true, known: map[vl1.Address]*KnownPeer{}, via: func() []netip.AddrPort { return nil }}
	f.isLogged.Store(true)
	w.Begin()
	state := w.View.State()
	most := pace.Reconnect.Highest() * (KnownPeersReturnIn / timing.Second)
	found := recentlySeen(ctx, state, state.Seconds(), most, func(rec *table.Record) (lost, bool) {
		return lostFrom(rec, f), servedBefore(state, rec, w.Member) && !w.reaches(rec.Address)
	})
	for i := range known {
		var rec table.Record
		device := known[i].Identity.Address
		isLogged := state.Peer(device, &rec) && (rec.V4.IsValid() || rec.V6.IsValid()) // that record is newer
		if !isLogged && f.known[device] == nil && len(known[i].Endpoints) > 0 && !w.reaches(device) {
			f.known[device] = &known[i]
			found = append(found, lost{device: device, of: f, seen: math.MaxUint32})
		}
	}
	for i := range found {
		found[i].plan = recovery.AfterRestart
	}
	w.queueLost(state, found)
	w.End()

	var report FailoverReport
	isDone := func() bool {
		report = f.counts()
		return report.Waiting() == 0
	}
	if !wait.Until(ctx, reconnectPoll, isDone) {
		return report.Arrived, ctx.Err()
	}
	return report.Arrived, nil
}

// reaches reports whether this member has a path to a device. A packet that another root has relayed leaves a session without one.
func (w *Worker) reaches(device vl1.Address) bool {
	s := w.Sessions.Get(device)
	return s != nil && s.Route(w.Now) != nil
}

// servedBefore reports whether this member was the last one to serve a peer. Failover contacts the peers of a restored cluster.
func servedBefore(state *fsm.State, r *table.Record, self table.MemberID) (yes bool) {
	for _, v6 := range [2]bool{false, true} {
		at, ok := state.Attached(r, v6)
		if ok && at != self {
			return false // another member serves it
		}
		yes = yes || (at == self && placement.EndpointOf(r, v6).IsValid())
	}
	return yes && r.LastSeen > state.RestoredSeconds()
}
