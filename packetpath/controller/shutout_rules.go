package controller

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Revocations alone do not keep a manipulated client out. A client reads one packet of them each second, checks a signature for each, and
// forgets those of devices that it has not met. So each configuration also begins with rules that drop the frames of the devices that are
// shut out. A client takes a thousand of these at once, confirms them, and stores them.

// dropList has the devices whose frames the other devices of a network drop. A nil list is empty.
type dropList struct {
	devices []vl1.Address // the most urgent first; it never changes
	gained  uint64        // log index at which the list last gained a device

	// isPartial is set if some device depends on a revocation, because a configuration could not have the whole list.
	isPartial atomic.Bool
}

// maxDropped leaves room for the action after the addresses, and for a rule that accepts the other frames.
const maxDropped = vl2.MaxRules - 2

// before returns encoded rules with those of the list in front of them, as far as a client has room.
func (l *dropList) before(rules []byte) []byte {
	if l == nil {
		return rules
	}
	room := max(0, vl2.MaxRules-vl2.CountRules(rules)-1)
	fitting := l.devices[:min(len(l.devices), room)]
	if len(fitting) < len(l.devices) {
		l.notePartial()
	}
	if len(fitting) == 0 {
		return rules
	}
	const matchBytes = 7
	all := make([]byte, 0, len(fitting)*matchBytes+minRuleBytes+len(rules))
	for i, device := range fitting {
		all = vl2.AppendRules(all, []vl2.Rule{{Type: vl2.MatchSource, Address: device, Or: i > 0}})
	}
	return append(vl2.AppendRules(all, []vl2.Rule{{Type: vl2.ActionDrop}}), rules...)
}

func (l *dropList) notePartial() {
	if l != nil {
		l.isPartial.Store(true)
	}
}

// isHeldIn reports whether a configuration drops all devices that were listed up to a log index.
func (l *dropList) isHeldIn(e edition, index uint64) bool {
	return l == nil || e.covers(min(l.gained, index))
}

// dropLists has the list of each network. Only the follower changes it.
type dropLists struct {
	all sync.Map // vl2.NetworkID to *dropList
}

func (l *dropLists) of(id vl2.NetworkID) *dropList {
	v, _ := l.all.Load(id)
	list, _ := v.(*dropList)
	return list
}

// listDropped returns the devices for the list of a network, and whether these are all.
//
// It leaves out those that a timer has shut out. They come and go all day, and each change of the list costs a push to all devices.
func (f *follower) listDropped(list *revocations) (devices []vl1.Address, isComplete bool) {
	if n, exists := f.old.Network(list.network); !exists || n.Public {
		return nil, true
	}
	for _, r := range list.sendable() {
		if f.hasTimedOut(r) {
			continue
		}
		if len(devices) == maxDropped {
			return devices, false
		}
		devices = append(devices, r.device)
	}
	return devices, true
}

func (f *follower) hasTimedOut(r *revocation) bool {
	if d, isKept := f.old.Device(r.network, r.device); isKept {
		return d.Lapsed
	}
	was, isListed := f.leavers.find(deviceKey{r.network, r.device})
	return isListed && was.Ephemeral && r.activity != running
}

// updateDropList makes the list of a network follow its revocations.
func (f *follower) updateDropList(list *revocations) {
	devices, isComplete := f.listDropped(list)
	wasEdited := list.isEdited
	list.isEdited = false
	old := f.dropLists.of(list.network)
	if old == nil {
		old = &dropList{}
	}
	if !isComplete {
		old.notePartial()
	}
	if slices.Equal(devices, old.devices) {
		return
	}
	next := &dropList{devices: devices, gained: old.gained}
	hasGained, hasLost := hasOthers(devices, old.devices), hasOthers(old.devices, devices)
	// Devices that come online displace others from a full list all the time. The next request is soon enough for that.
	if isReplacement := hasGained && hasLost && !isComplete && !wasEdited; !isReplacement {
		list.owesPush = list.owesPush || hasGained || hasLost
		if hasGained {
			next.gained = f.old.Changed()
		}
	}
	next.isPartial.Store(!isComplete || (!hasLost && old.isPartial.Load()))
	if len(devices) == 0 {
		f.dropLists.all.Delete(list.network)
	} else {
		f.dropLists.all.Store(list.network, next)
	}
}

// hasOthers reports whether some has an address that is not among known.
func hasOthers(some, known []vl1.Address) bool {
	sorted := slices.Sorted(slices.Values(known))
	return slices.ContainsFunc(some, func(a vl1.Address) bool {
		_, found := slices.BinarySearch(sorted, a)
		return !found
	})
}

// pushDropList plans the pushes of a list that has changed. A member that does not know the time yet waits, because a configuration would
// then hold up the revocations: see [worker.awaitRoot].
func (f *follower) pushDropList(list *revocations) {
	if list.owesPush && !f.clock.doubtful() {
		list.owesPush = false
		f.deliveries.toNetwork(list.network, reasonDropList, 0, time.Now())
	}
}

// offerDropList plans a push to a device that has just come to this member. The member before may have been cut off, or have died.
func (f *follower) offerDropList(list *revocations, device vl1.Address) {
	k := deviceKey{list.network, device}
	if !list.owesPush && !f.dropLists.of(list.network).isHeldIn(f.devices.find(k).held(), f.old.Changed()) {
		f.deliveries.toDevice(k, reasonDropList, 0, time.Now())
	}
}

// expireDropLists ends the lists of the networks that have no revocation left.
func (f *follower) expireDropLists() {
	for key := range f.dropLists.all.Range {
		if id := key.(vl2.NetworkID); f.shutOut[id] == nil {
			f.dropLists.all.Delete(id)
			f.deliveries.toNetwork(id, reasonDropList, 0, time.Now())
		}
	}
}
