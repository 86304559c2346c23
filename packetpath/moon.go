package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// MoonRelay is implemented by an [Upstream] whose devices may orbit the cluster as a moon. While the moon is its nearest root, a client
// sends it all packets that have no direct path, also those of other networks. So each must be passed on, whatever its destination.
type MoonRelay interface {
	// RelayBudget returns the bucket for the relayed bytes of a device, or nil unless the device has a confirmed path at from.
	RelayBudget(sender vl1.Address, from Origin) *limiter.Bucket
	// Relay passes on a datagram, and reports whether it has found a way.
	Relay(w Wire, d MoonDatagram) bool
}

// MoonDatagram is a packet or a fragment that a device of the upstream has sent to its moon. Its hop is counted already.
type MoonDatagram struct {
	Bytes        []byte
	Sender, Dest vl1.Address
	From         Origin
	// Introduce is set if the two devices should learn each other's endpoints now.
	Introduce bool
}

// relayAsMoon relays a datagram of a device of the upstream, unless it is for a client of the root. It reports whether it was one.
func (w *worker) relayAsMoon(u Upstream, dest vl1.Address, b []byte, hopByte int, from session.Origin) bool {
	r := w.root
	moon, ok := u.(MoonRelay)
	if !ok || b[hopByte]&7 != 0 || r.hasOwnPlanet(dest) && !u.Has(dest) {
		return false
	}
	isHead := hopByte == headHops
	sender := r.access.senders.of(from.Addr) // only the first fragment names its sender
	if isHead {
		sender = vl1.Packet(b).Source()
	}
	budget := moon.RelayBudget(sender, Origin{from})
	if budget == nil {
		return false
	}
	r.access.senders.note(from.Addr, sender)
	if w.Refuses(sender) {
		w.Inc(AccessRefused)
		return true
	}
	if !w.takeRelayBudget(budget, sender, b) || !w.mayRelay(b, from) {
		w.Inc(RelayLimited)
		return true
	}

	interval := w.Limits.IntroductionInterval.Milliseconds()
	introduce := isHead && interval != 0 && w.Pairs.Due(sender, dest, w.Now, interval)
	b[hopByte]++
	if moon.Relay(Wire{w}, MoonDatagram{Bytes: b, Sender: sender, Dest: dest, From: Origin{from}, Introduce: introduce}) {
		w.Inc(Relayed)
		w.Add(RelayedBytes, len(b))
	} else {
		w.Inc(RelayNoRoute)
	}
	return true
}

// Refuses reports whether the access rules keep a device from using the root as a relay.
func (x Wire) Refuses(device vl1.Address) bool { return x.w.Refuses(device) }

// PassAcross is like [Wire.Pass], but another member sends the datagram: see [Upstream.Deliver].
func (x Wire) PassAcross(member table.MemberID, device vl1.Address, datagram []byte) bool {
	return x.w.Link != nil && x.w.handOver(member, device, datagram)
}
