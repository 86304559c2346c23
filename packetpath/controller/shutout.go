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
	network  vl2.NetworkID
	byDevice map[vl1.Address]*revocation
	ledgers  map[vl1.Address]*ledger // of the devices that must hold them

	// [revocations.review] brings these up to date.
	order      []*revocation // see [byUrgency]
	added      []*revocation // since the last review
	isUnsorted bool

	hasNews bool  // all ledgers may lack a revocation: see [follower.enrol]
	since   int64 // time of the log entry behind that, ms; 0: there is none

	isEdited bool // a device was added or withdrawn since [follower.updateDropList]
	owesPush bool // the devices have not been sent the present [dropList]

	slots         int   // so far
	retired, free []int // slots of withdrawn revocations; the free ones are zero in all ledgers

	// Times are those of [wait.Millis].
	reviewedMS, enrolledMS, askedMS int64

	latestSingles []int64           // thresholds: see [revocations.findSingles]
	spread        packetpath.Bucket // see [revocations.allowSpreading]
	// scriptUntilMS is the time until which no revocation spreads, because too many small changes have followed each other.
	scriptUntilMS int64

	seen atomic.Pointer[netadmin.Observations] // nil: none; another goroutine sets it: see [follower.askMembers]
}

// revocation voids the certificates of membership of one device. Times are in ms, as certificates count them.
type revocation struct {
	network   vl2.NetworkID
	device    vl1.Address
	slot      int // its place in each [ledger]
	threshold int64
	noticed   int64 // when this member learned of it
	settled   int64 // when all members had learned of it; 0: not yet
	withdrawn bool  // the device is authorized again, or another revocation replaces this one
	activity  activity
	isSingle  bool // it is not a part of bulk work
	isOld     bool // it is from before the start of this member
	hadKey    bool // it replaces the revocation of a device that had asked
	keyless   bool // the device has never asked for the network, as far as the log shows

	spreadUntilMS int64 // of [wait.Millis]: see [revocation.maySpread]

	spreading, plain []byte // signed, or nil: see [Controller.sign]
}

// load lists the devices that were shut out before this member started.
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
		list.since = 0
		for _, r := range list.added {
			r.isOld = true
		}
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

// add lists a device. All others then lack its revocation.
func (s shutOut) add(id vl2.NetworkID, device vl1.Address, threshold, logTime int64) {
	list := s[id]
	if list == nil {
		list = &revocations{network: id, byDevice: map[vl1.Address]*revocation{}, ledgers: map[vl1.Address]*ledger{}}
		s[id] = list
	}
	r := &revocation{network: id, device: device, threshold: threshold, noticed: logTime}
	if before := list.byDevice[device]; before != nil {
		r.threshold, r.isSingle = max(threshold, before.threshold), before.isSingle
		r.hadKey = before.hadKey || before.activity != neverCame
	}
	list.insert(r)
	list.added, list.since, list.isEdited = append(list.added, r), logTime, true
}

// insert gives a revocation a slot, and replaces the one that its device has.
func (l *revocations) insert(r *revocation) {
	l.withdraw(r.device)
	if last := len(l.free) - 1; last >= 0 {
		r.slot, l.free = l.free[last], l.free[:last]
	} else {
		r.slot = l.slots
		l.slots++
	}
	l.byDevice[r.device], l.isUnsorted = r, true
}

func (s shutOut) withdraw(id vl2.NetworkID, device vl1.Address) {
	if list := s[id]; list != nil && list.byDevice[device] != nil {
		list.isEdited = true
		list.withdraw(device)
	}
}

func (l *revocations) withdraw(device vl1.Address) {
	if r := l.byDevice[device]; r != nil {
		r.withdrawn, l.isUnsorted, l.retired = true, true, append(l.retired, r.slot)
		delete(l.byDevice, device)
	}
}

// has reports whether a device is listed.
func (s shutOut) has(k deviceKey) bool {
	return s[k.network] != nil && s[k.network].byDevice[k.device] != nil
}

// repeat replaces the revocations of a network by ones that cover all certificates from before logTime.
func (s shutOut) repeat(id vl2.NetworkID, logTime int64) {
	if list := s[id]; list != nil {
		for _, r := range slices.Collect(maps.Values(list.byDevice)) {
			if r.rank() != rankHeld || !r.keyless {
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
			if r.settled != 0 && r.rank() == rankHeld && r.keyless { // all members have had a minute to log the device
				s.withdraw(id, r.device)
			}
			if r.settled == 0 && heard > r.noticed {
				r.settled = state.CertificateTime()
			}
			if r.settled != 0 && state.CertificateTime()-r.settled > acceptedFor(window.Milliseconds()) {
				s.withdraw(id, r.device)
			}
		}
		list.freeSlots()
		if len(list.byDevice) == 0 {
			list.closeLedgers(func(*ledger) bool { return true })
		}
	}
	maps.DeleteFunc(s, func(_ vl2.NetworkID, list *revocations) bool { return len(list.byDevice) == 0 })
}

// freeSlots makes the slots of withdrawn revocations usable again.
func (l *revocations) freeSlots() {
	for _, d := range l.ledgers {
		for _, slot := range l.retired {
			d.setCopies(slot, 0)
		}
	}
	l.free, l.retired = append(l.free, l.retired...), nil
}

// acceptedFor returns how long, in ms, a certificate is accepted after it was signed. That is longer than the window, because the
// certificate of the other device is not new either.
func acceptedFor(windowMS int64) int64 { return windowMS*3/2 + askEvery }
