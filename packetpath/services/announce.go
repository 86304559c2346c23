package services

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// ZeroTier's Android app has its own ARP and neighbour cache. It drops a packet to an unknown address, and only then resolves the address. So
// the first DNS query after a pause of two minutes is lost. Unsolicited answers fill the cache too, so the root sends them periodically.
const (
	announceEvery = 100 * time.Second
	announceTick  = time.Second // the longest wait for a new device
)

type announced struct {
	network vl2.NetworkID
	device  vl1.Address
}

// announce sends these answers until ctx ends.
func (s *Services) announce(ctx context.Context, out *packetpath.Messenger) {
	sentAt := map[announced]time.Time{}
	for took := time.Duration(0); wait.For(ctx, 50*took) && wait.Tick(ctx, announceTick); { // at most 2 % of a processor
		began := time.Now()
		nodes := s.nodes.Load()
		if nodes == nil {
			continue
		}
		for id, n := range *nodes {
			for _, a := range s.Controller.Androids(id) {
				if k := (announced{id, a}); time.Since(sentAt[k]) > announceEvery && n.announceTo(a, out) {
					sentAt[k] = time.Now()
				}
			}
		}
		for k, at := range sentAt {
			if time.Since(at) > 2*announceEvery {
				delete(sentAt, k)
			}
		}
		took = time.Since(began)
		out.Flush()
	}
}

// announceTo sends a device the addresses of all services.
func (n *node) announceTo(a vl1.Address, out *packetpath.Messenger) bool {
	d, ok := n.View.State().Networks.Device(n.id, a)
	if !ok || !d.Authorized || !d.HasKey {
		return false
	}
	c, sent := n.conf.Load(), false
	sendFrame := func(etherType uint16, b []byte) {
		if !c.pass(n.Self.Address, n.mac, flow{device: d, owned: true}, etherType, b) {
			return
		}
		p := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, uint64(n.id)), etherType)
		sent = out.ToDevice(&vl1.Identity{Address: a, Key: d.Key}, packetpath.ReturnPath{}, vl1.VerbFrame, append(p, b...)) || sent
	}
	for _, own := range c.Addresses(d) {
		for ip := range c.owned {
			switch {
			case ip.Is4() && own.Addr().Is4():
				sendFrame(etherARP, appendARP(n.mac, ip.As4(), append(n.id.MAC(a), own.Addr().AsSlice()...)))
			case ip.Is6() && own.Contains(ip):
				sendFrame(etherIPv6, appendAdvertisement(n.mac, ip, own.Addr()))
			}
		}
	}
	return sent
}
