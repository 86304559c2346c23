package repair

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A root sees nothing of direct traffic. It knows the last partners that it has introduced to a device, unless it has restarted since. So
// when a device comes back with other endpoints, the log stands in: it tells who else is in its networks.

const (
	// smallNetwork is the number of devices up to which all are reset for any of them.
	smallNetwork = 4 * session.MaxPartners
	// busyPause is the least time between two resets of a large network for devices that have only met many others. Multicast does that to
	// laptops, too.
	busyPause = 30 * timing.Second
	// devicesPerPartner is how many devices of a network may be reset for each partner that such a device has had. In a large network whose
	// devices all meet strangers, each restart would otherwise reset all of them.
	devicesPerPartner = 64
)

// networkReset is the next reset of all devices of a network.
type networkReset struct {
	lastMs int64
	dueMs  int64         // 0: none waits
	except []vl1.Address // the device and its partners, which have their own reasons
}

// pauseFor returns the least time after the last reset of a network, for the next one because of a device. It returns false if that
// device is no reason for one. partners is how many it has had.
func pauseFor(n *network.Entry, d *network.Device, partners int) (pause int64, ok bool) {
	if n.Authorized <= smallNetwork || d.Bridge || n.HasGateway(d.Address) || n.WatchOf(d) > 0 {
		return recovery.RetryAfter, true
	}
	return busyPause, partners > session.MaxPartners && n.Authorized <= partners*devicesPerPartner
}

// resetPeers has all reset that may have a direct path to a client. For [recovery.HubChanged], it does so only if the client is a hub.
func (l *Loop) resetPeers(why recovery.Reason, s *session.Session) {
	if !l.IsClient(s) {
		return
	}
	l.allowIntroductions(s)
	var known []vl1.Address
	if why != recovery.HubChanged {
		known = slices.Collect(s.EachPartner)
	}
	for _, partner := range known {
		l.oweAtItsMember(why, partner)
	}
	known = append(known, s.ID.Address)

	networks := l.View.State().Networks
	for id := range networks.Authorizing(s.ID.Address) {
		if n, exists := networks.Network(id); exists {
			if pause, ok := pauseFor(n, networks.DeviceOrEmpty(id, s.ID.Address), s.PartnersSoFar()); ok {
				l.scheduleNetwork(id, pause, known)
			}
		}
	}
}

// scheduleNetwork has the devices of a network reset. One reset serves all that have asked for it until then.
func (l *Loop) scheduleNetwork(id vl2.NetworkID, pause int64, except []vl1.Address) {
	n := l.networks[id]
	if n == nil {
		n = &networkReset{}
		l.networks[id] = n
	}
	if dueMs := max(l.Now, n.lastMs+pause); n.dueMs == 0 {
		n.dueMs, n.except = dueMs, except
	} else {
		n.dueMs, n.except = min(n.dueMs, dueMs), nil
	}
	l.queue.Wake()
}

func (l *Loop) resetNetworks() {
	for id, n := range l.networks {
		if n.dueMs == 0 && l.Now-n.lastMs > busyPause {
			delete(l.networks, id)
		}
		if n.dueMs == 0 || l.Now < n.dueMs {
			continue
		}
		for d := range l.View.State().Networks.DevicesFrom(id, 0) {
			if d.Authorized && !slices.Contains(n.except, d.Address) {
				l.oweAtItsMember(recovery.HubChanged, d.Address)
			}
		}
		*n = networkReset{lastMs: l.Now}
	}
}

// allowIntroductions makes the introductions of a device to its partners due, so that the next relayed packet causes one. A reset may also
// leave a working direct path unused: clients limit the ECHOs that they answer, and test such a path again only with their heartbeat.
func (l *Loop) allowIntroductions(s *session.Session) {
	for partner := range s.EachPartner {
		l.Pairs.Forget(s.ID.Address, partner)
	}
	l.Revoke(s.ID.Address) // the express lane introduces nobody
}
