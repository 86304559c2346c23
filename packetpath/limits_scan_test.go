package packetpath_test

import (
	"testing"
	"testing/synctest"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A device scans 1,000 addresses at once. Its kernel asks three times for each, and its client asks both the root and the controller.
func TestScanReachesNoLimit(t *testing.T) {
	hosted := devicetest.Identity(t, 5)
	connect := func(r *packetpath.Root) { r.SetController(&refuser{make(chan *packetpath.NetworkRequest, 1)}) }
	inConnectedCluster(t, 1, nil, connect, func(l *lab) {
		l.root.Host([]packetpath.Hosted{{SecretIdentity: hosted}})
		c := l.client(1, "192.0.2.7:40000").attach()
		h, network := c.toHosted(hosted), vl2.MakeNetworkID(hosted.Address, 1)
		for i := range uint32(3000) {
			arp := &vl1.Gather{Group: vl1.Group{Network: uint64(network), ADI: 1 + i%1000}, Limit: 33}
			c.send(vl1.AppendMulticastGather(c.Packet(vl1.VerbMulticastGather), arp))
			h.send(vl1.AppendMulticastGather(h.Packet(vl1.VerbMulticastGather), arp))
			c.send(vl1.AppendWhois(c.Packet(vl1.VerbWhois), 0x1234567890))
			synctest.Wait() // the socket's queue is short
		}
		if n := l.count(packetpath.WhoisReceived); n != 3000 {
			t.Fatalf("%d of 3000 requests have arrived", n)
		}
		h.askNetwork(network)
		if code := h.refusal(network); code != vl1.ErrorNotFound {
			t.Errorf("the request after the scan: %v", code)
		}
		if hits := l.root.LimitHits(); len(hits) > 0 {
			t.Errorf("limits were reached: %+v", hits)
		}
	})
}

func TestRefusedSubscriptionNamesItsLimit(t *testing.T) {
	for want, limits := range map[packetpath.Limit]packetpath.GroupLimits{
		packetpath.LimitGroups: {PerPeer: 1}, packetpath.LimitSubscriptions: {Total: 1},
	} {
		inLab(t, func(o *packetpath.Options) { o.Groups = packetpath.NewGroupTable(limits) }, func(l *lab) {
			c := l.client(1, "192.0.2.7:40000").attach()
			for adi := range uint32(3) {
				c.send(vl1.AppendMulticastLike(c.Packet(vl1.VerbMulticastLike), vl1.Group{Network: 1, ADI: adi}))
			}
			synctest.Wait()
			if hits := l.root.LimitHits(); len(hits) != 1 || hits[0].Limit != want {
				t.Errorf("%+v: reached %+v, want limit %d", limits, hits, want)
			}
		})
	}
}
