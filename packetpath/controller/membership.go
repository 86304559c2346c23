package controller

import (
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl2"
)

// A member cannot know whether its view lacks a revocation. So it never dates a certificate of membership later than the horizon of its
// view: see [network.Horizon]. This needs no clock and no contact with other members, so it also holds for a member that has just
// restarted, or still believes that it leads.
//
// The horizon stands still while the member is cut off. Devices would then refuse its certificates once the window has passed. So these
// certificates get the running time as well, which revocations ignore: see [vl2.Membership.Renewed].

// membershipTimes are the times in a certificate of membership, in ms.
type membershipTimes struct {
	issued  int64 // revocations compare this one
	renewed int64 // 0: none
	widened int64 // added to the window
}

// dateMembership returns the times for a device's next certificate of membership.
func (c *Controller) dateMembership(n *network.Entry, to *recipient, seen *device) membershipTimes {
	record := to.record
	issued := min(to.time, network.Horizon(to.state.CertificateTime()))
	issued = seen.raiseMembership(max(issued, record.VoidUntil+1, to.authorizedAt()))
	lag := to.time - issued
	switch {
	case lag <= n.EffectiveWindow().Milliseconds()/4: // the window has room for it; the idle log of a single member lags by a minute
		return membershipTimes{issued: issued}
	case c.oldClients.in(to.state, n.ID):
		// The wider window accepts the certificates of all other members. Devices of a member that has a quorum do not accept this one
		// for longer than the window.
		return membershipTimes{issued: issued, widened: lag}
	}
	return membershipTimes{issued: issued, renewed: to.time}
}

// authorizedAt returns when the device was authorized, in the time of certificates.
func (to *recipient) authorizedAt() int64 {
	return to.state.CertificateTimeAt(min(to.record.AuthorizedAt, to.state.Time))
}

// raiseMembership records the issue time of a certificate of membership that the device has, and returns the latest one so far. Other
// devices refuse a certificate that is older than the last one that they saw.
func (d *device) raiseMembership(issued int64) int64 {
	for {
		last := d.membership.Load()
		if issued <= last || d.membership.CompareAndSwap(last, issued) {
			return max(last, issued)
		}
	}
}

// oldClients finds the networks with a client that cannot read a certificate with two times. It takes the versions from the log, so that
// members which cannot reach each other decide alike. Any goroutine may use it.
type oldClients struct {
	mu       sync.Mutex // guards the following
	logTime  int64      // of the state that networks is about
	networks map[vl2.NetworkID]bool
}

// oldClientFor is how long a silent client still counts. The log has a keep-alive of each peer at least every three days.
const oldClientFor = 7 * 24 * time.Hour

func (o *oldClients) in(state *fsm.State, id vl2.NetworkID) bool {
	o.mu.Lock()
	found, known := o.networks[id]
	known = known && o.logTime == state.Steady()
	o.mu.Unlock()
	if known {
		return found
	}
	found = hasOldClient(state, id)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.networks == nil || o.logTime != state.Steady() {
		o.logTime, o.networks = state.Steady(), map[vl2.NetworkID]bool{}
	}
	o.networks[id] = found
	return found
}

// overtaken returns the networks that had an old client while the view stood still, once the view has moved on.
func (o *oldClients) overtaken(state *fsm.State) (list []vl2.NetworkID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.logTime >= state.Steady() {
		return nil
	}
	for id, found := range o.networks {
		if found {
			list = append(list, id)
		}
	}
	o.networks = nil
	return list
}

func hasOldClient(state *fsm.State, id vl2.NetworkID) bool {
	const firstWithTwoTimes = 1<<32 | 6<<16 | 6 // version 1.6.6
	var peer table.Record
	for d := range state.Networks.Devices(id) {
		if !d.Authorized || !state.PeerKeyless(d.Address, &peer) || peer.Major == 0 {
			continue
		}
		version := uint64(peer.Major)<<32 | uint64(peer.Minor)<<16 | uint64(peer.Revision)
		silence := time.Duration(int64(state.Seconds())-int64(peer.LastSeen)) * time.Second
		if version < firstWithTwoTimes && silence < oldClientFor {
			return true
		}
	}
	return false
}
