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

// Anybody can fill a group, and then ask for all its members.
func TestLongAnswersToGathersAreLimited(t *testing.T) {
	const requests, emptyAnswer, ipv6AndUDP = 1000, 61, 48
	groups, limits := packetpath.NewGroupTable(packetpath.GroupLimits{}), packetpath.DefaultLimits()
	inLab(t, func(o *packetpath.Options) { o.Groups = groups }, func(l *lab) {
		c, all := l.client(1, "192.0.2.7:40000").attach(), &vl1.Gather{Group: vl1.Group{Network: 1}, Limit: 1000}
		fillGroup(groups, all.Group, 2*limits.GatherMax) // each answer is full
		id := c.send(vl1.AppendMulticastGather(c.Packet(vl1.VerbMulticastGather), all))
		first, err := vl1.DecodeOKGather(c.ok(vl1.VerbMulticastGather, id))
		size := emptyAnswer + first.Members.Len()*vl1.AddressLen
		if err != nil || first.Members.Len() != limits.GatherMax || size+ipv6AndUDP > 1280 {
			t.Fatalf("an answer of %d bytes: %v", size, err)
		}
		for range requests {
			c.send(vl1.AppendMulticastGather(c.Packet(vl1.VerbMulticastGather), all))
			synctest.Wait()
		}
		sent := l.count(packetpath.GatherAnswered) * size
		if sent > limits.GatherBurst*emptyAnswer || l.count(packetpath.GatherLimited) == 0 {
			t.Errorf("%d requests have caused %d bytes, more than a burst of short answers", requests, sent)
		}
	})
}
