package controller

import (
	"cmp"
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A client subscribes to a multicast group for each IPv4 address of its interface, so that ARP finds it. That shows the root the addresses
// which were set on the device, such as those of keepalived.

// callSubscriptions asks a member for subscriptions that it keeps.
const callSubscriptions cluster.Call[subscriptionsRequest, []packetpath.Subscription] = "subscriptions/1"

type subscriptionsRequest struct {
	Network vl2.NetworkID `json:"network"`
	Group   *vl1.Group    `json:"group,omitempty"` // nil: those for ARP and OSPF
}

var (
	broadcastMAC = [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	ospfMACs     = [][6]byte{{0x01, 0x00, 0x5e, 0, 0, 5}, {0x33, 0x33, 0, 0, 0, 5}}
)

// resolutionGroup returns the group in which ARP or neighbour discovery looks for an address.
func resolutionGroup(id vl2.NetworkID, ip netip.Addr) vl1.Group {
	b := ip.As16()
	if ip.Is4() {
		return vl1.Group{Network: uint64(id), MAC: broadcastMAC, ADI: binary.BigEndian.Uint32(b[12:])}
	}
	return vl1.Group{Network: uint64(id), MAC: [6]byte{0x33, 0x33, 0xff, b[13], b[14], b[15]}}
}

// subscriptionsHere answers [callSubscriptions]. Anybody can subscribe, so only authorized devices count.
func (p *presence) subscriptionsHere(q subscriptionsRequest) []packetpath.Subscription {
	const most = 2000 // fit into an answer
	root, nets := p.root.Load(), p.view.State().Networks
	if root == nil {
		return nil
	}
	all := root.Subscriptions(uint64(q.Network), func(s *packetpath.Subscription) bool {
		isWanted := (s.Group.MAC == broadcastMAC && s.Group.ADI != 0) || slices.Contains(ospfMACs, s.Group.MAC)
		if q.Group != nil {
			isWanted = s.Group == *q.Group
		}
		return isWanted && nets.DeviceOrEmpty(q.Network, s.Peer).Authorized
	})
	return all[:min(len(all), most)]
}

// subscriptions returns those of all members that answer, the latest first. Each is kept by two members.
func (p *presence) subscriptions(ctx context.Context, q subscriptionsRequest) []packetpath.Subscription {
	ctx, cancel := context.WithTimeout(ctx, seenWithin)
	defer cancel()
	members := p.view.State().Members
	parts := make([][]packetpath.Subscription, len(members))
	var asking sync.WaitGroup
	for i := range members {
		if m := &members[i]; p.cluster != nil && m.ID != p.cluster.ID() && m.Status == fsm.StatusUp {
			asking.Go(func() { parts[i], _ = callSubscriptions.Ask(ctx, p.cluster.Calls, m.ID, q) })
		}
	}
	here := p.subscriptionsHere(q)
	asking.Wait()
	all := slices.Concat(append(parts, here)...)
	slices.SortFunc(all, func(a, b packetpath.Subscription) int { return cmp.Compare(a.AgeMS, b.AgeMS) })
	return all
}

// Announced implements [netadmin.AnnouncementWatcher].
func (p *presence) Announced(ctx context.Context, id vl2.NetworkID) (all []netadmin.Announcement) {
	for _, s := range p.subscriptions(ctx, subscriptionsRequest{Network: id}) {
		a := netadmin.Announcement{Device: s.Peer}
		if s.Group.MAC == broadcastMAC {
			a.Address = netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, s.Group.ADI)))
		}
		all = append(all, a)
	}
	return all
}
