package packetpath

import (
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Watcher follows one device for a few seconds. Workers call it, so its methods must not block.
type Watcher interface {
	// Heard takes an authentic packet of the device to an identity of the root. It must not retain the payload. If it returns true, the
	// root does not handle the packet.
	Heard(verb vl1.Verb, payload []byte) (taken bool)
	// Relayed is called for each packet that this member relays to the device.
	Relayed(source vl1.Address)
}

type watch struct {
	device vl1.Address
	Watcher
	meter *relayMeter // in place of the two: it counts the relayed packets of all devices
}

// Watch shows a watcher the packets of a device, until stop is called. Any goroutine may call it.
func (r *Root) Watch(device vl1.Address, watcher Watcher) (stop func()) {
	added := &watch{device: device, Watcher: watcher}
	r.changeWatches(func(all []*watch) []*watch { return append(all, added) })
	if r.shared.Lane != nil {
		r.shared.Lane.Revoke(device) // the express lane would hide relayed packets
	}
	return func() {
		r.changeWatches(func(all []*watch) []*watch { return slices.DeleteFunc(all, func(w *watch) bool { return w == added }) })
	}
}

func (r *Root) changeWatches(change func([]*watch) []*watch) {
	for {
		old := r.watches.Load()
		var all []*watch
		if old != nil {
			all = slices.Clone(*old)
		}
		all = change(all)
		next := &all
		if len(all) == 0 {
			next = nil
		}
		if r.watches.CompareAndSwap(old, next) {
			return
		}
	}
}

// takenByWatcher shows an authentic packet to the watchers of its sender.
func (w *worker) takenByWatcher(device vl1.Address, p vl1.Packet) (taken bool) {
	if w.watches == nil {
		return false
	}
	for _, x := range *w.watches {
		if x.meter == nil && x.device == device && x.Heard(p.Verb(), p.Payload()) {
			taken = true
		}
	}
	return taken
}

// showRelayed shows a relayed packet or fragment to the meters, and a packet to the watchers of its receiver.
func (w *worker) showRelayed(p vl1.Packet, isHead bool) {
	for _, x := range *w.watches {
		if x.meter != nil {
			x.meter.count(p, isHead)
		} else if isHead && x.device == p.Dest() {
			x.Relayed(p.Source())
		}
	}
}

func (w *worker) isWatched(device vl1.Address) bool {
	return w.watches != nil && slices.ContainsFunc(*w.watches, func(x *watch) bool { return x.device == device || x.meter != nil })
}

// Doubt has the path to a device tested. A client that has restarted is then reached on its new path.
func (m *Messenger) Doubt(device vl1.Address) {
	m.w.begin()
	if s := m.w.Sessions.Get(device); s != nil {
		if at := s.Route(m.w.Now); at != nil {
			m.w.repairs.Doubt(s, at)
		}
	}
}

// TakenByWatcher shows an authentic packet of a device to its watchers, and reports whether one has taken it. See [Root.Watch].
func (x Wire) TakenByWatcher(device vl1.Address, p vl1.Packet) bool {
	return x.w.takenByWatcher(device, p)
}
