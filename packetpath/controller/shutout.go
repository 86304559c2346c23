package controller

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// shutOut is the list of devices that are out of a network, but may still have a certificate that other devices accept. It belongs to one
// goroutine.
//
// The revocations in the log are not enough for this. The log keeps only the last 10,000, and only for some hours. A member that catches up
// may never see some of them. So the list is made from the differences between states.
type shutOut map[vl2.NetworkID]*revocations

// revocations are those of one network.
type revocations struct {
	byDevice map[vl1.Address]*revocation
	all      []*revocation // see [revocations.sort]
	unsent   []*revocation // the last one is sent first
	unranked []*revocation // see [shutOut.rank]
	held     []*revocation // these are not in all or unsent: see [revocations.review]
	untidy   bool          // all and unsent have withdrawn revocations

	// Times are those of [wait.Millis].
	sentMS     [rankSingle + 1]int64 // when the last round of each rank was sent
	reviewedMS int64
	askedMS    int64
	turns      [2]int // of the next reminder among the urgent revocations, and among the others

	spread packetpath.Bucket // see [revocations.noteRound]
	// scriptUntilMS is the time until which no revocation spreads, because too many small changes have followed each other.
	scriptUntilMS int64

	seen atomic.Pointer[netadmin.Observations] // nil: none; another goroutine sets it: see [follower.askMembers]
}

// revocation voids the certificates of membership of one device. Times are in ms, as certificates count them.
type revocation struct {
	network   vl2.NetworkID
	device    vl1.Address
	threshold int64
	noticed   int64 // when this member learned of it
	settled   int64 // when all members had learned of it; 0: not yet
	withdrawn bool  // the device is authorized again, or a later revocation replaces this one
	rank      rank
	hadKey    bool // it replaces the revocation of a device that had asked
	keyless   bool // the device has never asked for the network, as far as the log shows

	spreadUntilMS int64 // of [wait.Millis]: see [revocation.maySpread]

	spreading, plain []byte // signed, or nil: see [Controller.sign]
}

// load lists the devices that were shut out before this member started. They are only repeated as reminders.
func (s shutOut) load(state *fsm.State) {
	nets := state.Networks
	s.addLogged(state, 0)
	since := oldestAccepted(state)
	for n := range nets.Networks() {
		if n.Authorized+n.Pending == n.Devices {
			continue
		}
		for d := range nets.Devices(n.ID) {
			if !d.Authorized && d.DeauthorizedAt != 0 && d.VoidUntil > since {
				s.add(n.ID, d.Address, d.VoidUntil, state.CertificateTime())
			}
		}
	}
	for _, list := range s {
		list.unsent = nil
	}
}

// oldestAccepted returns a time, in ms, before which revocations no longer matter in any network.
func oldestAccepted(state *fsm.State) int64 {
	return state.CertificateTimeAt(state.AllHeardUntil()) - acceptedFor(network.MaxWindow.Milliseconds())
}

// update lists the devices that were shut out between two states. It returns those that were forgotten.
func (s shutOut) update(old *network.Set, state *fsm.State) (forgotten []deviceKey) {
	gained := s.addChanged(old, state)
	s.addLogged(state, old.Changed())
	forgotten = s.addForgotten(old, state, gained)
	s.addWidened(old, state)
	s.noteKeys(old, state.Networks)
	return forgotten
}

// addWidened lists devices again whose certificates had become too old, but are accepted in the larger window of their network.
func (s shutOut) addWidened(old *network.Set, state *fsm.State) {
	nets, since := state.Networks, oldestAccepted(state)
	for was, n := range nets.ChangedNetworks(old) {
		if was == nil || n == nil || n.EffectiveWindow() <= was.EffectiveWindow() {
			continue
		}
		for _, r := range nets.Revocations(0) {
			if _, kept := nets.Device(n.ID, r.Device); r.Network == n.ID && !kept {
				s.add(n.ID, r.Device, r.Threshold, state.CertificateTime())
			}
		}
		for d := range nets.Devices(n.ID) {
			if !d.Authorized && d.DeauthorizedAt != 0 && d.VoidUntil > since {
				s.add(n.ID, d.Address, d.VoidUntil, state.CertificateTime())
			}
		}
	}
}

// addChanged handles the devices that have a record in the new state. It returns how many authorized devices each network has gained by
// these changes.
func (s shutOut) addChanged(old *network.Set, state *fsm.State) map[vl2.NetworkID]int {
	gained, since := map[vl2.NetworkID]int{}, oldestAccepted(state)
	for d := range state.Networks.ChangedDevices(old.Changed()) {
		wasIn, voidBefore := false, since
		if was, known := old.Device(d.Network, d.Address); known {
			wasIn, voidBefore = was.Authorized, was.VoidUntil
		}
		switch {
		case d.Authorized && !wasIn:
			gained[d.Network]++
			s.withdraw(d.Network, d.Address)
		case d.Authorized:
		case wasIn:
			gained[d.Network]--
			// A device that was forgotten and has asked again has a new record, which may lack the threshold.
			s.add(d.Network, d.Address, max(d.VoidUntil, state.CertificateTime()-1), state.CertificateTime())
		case d.DeauthorizedAt != 0 && d.VoidUntil > voidBefore: // it was let in between, or revoked again
			s.add(d.Network, d.Address, d.VoidUntil, state.CertificateTime())
		}
	}
	return gained
}

// addForgotten handles the devices that have no record in the new state, and returns them. It searches a network only if the log's
// revocations do not explain its number of authorized devices.
func (s shutOut) addForgotten(old *network.Set, state *fsm.State, gained map[vl2.NetworkID]int) (forgotten []deviceKey) {
	next, logged := state.Networks, map[deviceKey]bool{}
	for _, r := range next.Revocations(old.Changed()) {
		key := deviceKey{r.Network, r.Device}
		if _, exists := next.Device(r.Network, r.Device); exists || logged[key] {
			continue
		}
		logged[key], forgotten = true, append(forgotten, key)
		if was, known := old.Device(r.Network, r.Device); known && was.Authorized {
			gained[r.Network]--
		}
	}
	threshold := lostThreshold(old, state)
	for was, n := range next.ChangedNetworks(old) {
		exists := n != nil
		if was == nil || (exists && n.Authorized == was.Authorized+gained[was.ID]) {
			continue
		}
		for d := range old.Devices(was.ID) {
			key := deviceKey{d.Network, d.Address}
			if _, kept := next.Device(d.Network, d.Address); kept || !d.Authorized || logged[key] {
				continue
			}
			s.add(d.Network, d.Address, threshold, state.CertificateTime()) // also if the network is gone, because it may be created again
			if exists {
				forgotten = append(forgotten, key)
			}
		}
	}
	return forgotten
}

// lostThreshold returns a threshold for a device that left after the old state, and whose revocation is not in the log. It is earlier than
// any certificate that the device can get if it is authorized again.
func lostThreshold(old *network.Set, state *fsm.State) int64 {
	if later := state.Networks.Revocations(old.Changed()); len(later) > 0 {
		return max(later[0].Threshold, state.CertificateTime()-1)
	}
	return state.CertificateTime() - 1
}

// addLogged lists the revocations that the log has after an index.
func (s shutOut) addLogged(state *fsm.State, index uint64) {
	for _, r := range state.Networks.Revocations(index) {
		if d, known := state.Networks.Device(r.Network, r.Device); !known || !d.Authorized {
			s.add(r.Network, r.Device, r.Threshold, state.CertificateTime())
		}
	}
}

// add lists a device, and queues its revocation.
func (s shutOut) add(id vl2.NetworkID, device vl1.Address, threshold, logTime int64) {
	list := s[id]
	if list == nil {
		list = &revocations{byDevice: map[vl1.Address]*revocation{}}
		s[id] = list
	}
	r := &revocation{network: id, device: device, threshold: threshold, noticed: logTime}
	if before := list.byDevice[device]; before != nil {
		r.threshold = max(threshold, before.threshold)
		r.hadKey = before.hadKey || (before.rank != 0 && !before.keyless) // one without a rank is from the same change
		s.withdraw(id, device)
	}
	list.unranked = append(list.unranked, r)
	list.byDevice[device], list.all, list.unsent = r, append(list.all, r), append(list.unsent, r)
}

func (s shutOut) withdraw(id vl2.NetworkID, device vl1.Address) {
	if list := s[id]; list != nil && list.byDevice[device] != nil {
		list.byDevice[device].withdrawn, list.untidy = true, true
		delete(list.byDevice, device)
	}
}

// repeat queues the revocations of a network again. They then cover all certificates from before logTime.
func (s shutOut) repeat(id vl2.NetworkID, logTime int64) {
	if list := s[id]; list != nil {
		for _, r := range slices.Clone(list.all) {
			if !r.withdrawn {
				s.add(id, r.device, logTime-1, logTime)
			}
		}
	}
}

// expire removes the revocations whose certificates no device accepts any longer.
func (s shutOut) expire(state *fsm.State) {
	heard := state.CertificateTimeAt(state.AllHeardUntil())
	for id, list := range s {
		window := network.DefaultWindow
		if n, ok := state.Networks.Network(id); ok {
			window = n.EffectiveWindow()
		}
		for _, r := range list.byDevice {
			if r.settled != 0 && r.rank == rankHeld { // all members have had a minute to log the device
				s.withdraw(id, r.device)
			}
			if r.settled == 0 && heard > r.noticed {
				r.settled = state.CertificateTime()
			}
			if r.settled != 0 && state.CertificateTime()-r.settled > acceptedFor(window.Milliseconds()) {
				s.withdraw(id, r.device)
			}
		}
		list.tidy()
	}
	maps.DeleteFunc(s, func(_ vl2.NetworkID, list *revocations) bool { return len(list.byDevice) == 0 })
}

// tidy removes the withdrawn revocations.
func (l *revocations) tidy() {
	if l.untidy {
		withdrawn := func(r *revocation) bool { return r.withdrawn }
		l.all, l.unsent, l.untidy = slices.DeleteFunc(l.all, withdrawn), slices.DeleteFunc(l.unsent, withdrawn), false
	}
}

// acceptedFor returns how long, in ms, a certificate is accepted after it was signed. That is longer than the window, because the
// certificate of the other device is not new either.
func acceptedFor(windowMS int64) int64 { return windowMS*3/2 + askEvery }
