package packetpath_test

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// gather asks for a group, and returns how often each member is named in the answers.
func (c *client) gather(g vl1.Group, limit uint32) map[vl1.Address]int {
	c.Helper()
	id := c.send(vl1.AppendMulticastGather(c.Packet(vl1.VerbMulticastGather), &vl1.Gather{Group: g, Limit: limit}))
	named := map[vl1.Address]int{}
	for p := c.next(); p != nil; p = c.next() {
		_, re, body, err := vl1.DecodeOK(p)
		if err != nil || re != id {
			c.Fatalf("got %v in re %x, want OK to %x: %v", p.Verb(), re, id, err)
		}
		m, err := vl1.DecodeOKGather(body)
		if err != nil || m.Group != g {
			c.Fatalf("an answer for %+v, want %+v: %v", m.Group, g, err)
		}
		for i := range m.Members.Len() {
			named[m.Members.At(i)]++
		}
	}
	return named
}

// fillGroup subscribes so many peers to a group, for longer than a test lasts.
func fillGroup(groups *packetpath.GroupTable, g vl1.Group, peers int) {
	for a := range vl1.Address(peers) {
		groups.Like(0x1000+a, g, 1<<60)
	}
}

// A client asks only once a minute, so one request must find all the members that its multicast may reach.
func TestOneGatherFindsALargeGroup(t *testing.T) {
	for _, c := range []struct {
		others int
		limit  uint32
		want   int
	}{
		{others: 300, limit: 33, want: 33},
		{others: 300, limit: 234, want: 234},
		{others: 300, limit: 235, want: 235},
		{others: 300, limit: 601, want: 300},
		{others: 234, limit: 601, want: 234},
		{others: 5, limit: 601, want: 5},
		{others: 0, limit: 601, want: 0},
		{others: 3000, limit: 601, want: 601},
		{others: 3000, limit: math.MaxUint32, want: 2106},
	} {
		t.Run(fmt.Sprintf("%d of %d", c.limit, c.others), func(t *testing.T) {
			groups, g := packetpath.NewGroupTable(packetpath.GroupLimits{}), bcast(1, 0)
			inLab(t, func(o *packetpath.Options) { o.Groups = groups }, func(l *lab) {
				asker := l.client(1, "192.0.2.7:40000").attach()
				groups.Like(asker.ID.Address, g, 1<<60)
				fillGroup(groups, g, c.others)
				named := asker.gather(g, c.limit)
				if len(named) != c.want {
					t.Errorf("%d members are named, want %d", len(named), c.want)
				}
				for a, times := range named {
					if times > 1 || a == asker.ID.Address {
						t.Fatalf("%v is named %d times to %v", a, times, asker.ID.Address)
					}
				}
			})
		})
	}
}

func TestGathersFindMoreThanOneRequestMay(t *testing.T) {
	const peers, requests = 3000, 30
	groups, g := packetpath.NewGroupTable(packetpath.GroupLimits{}), bcast(1, 0)
	fillGroup(groups, g, peers)
	inLab(t, func(o *packetpath.Options) { o.Groups = groups }, func(l *lab) {
		asker, found := l.client(1, "192.0.2.7:40000").attach(), map[vl1.Address]bool{}
		for range requests {
			for a := range asker.gather(g, peers) {
				found[a] = true
			}
			time.Sleep(time.Second)
		}
		if len(found) != peers {
			t.Errorf("%d requests have found %d of %d members", requests, len(found), peers)
		}
	})
}

func TestHomesAnswerWithALargeGroup(t *testing.T) {
	const peers, asksAt = 1000, 0
	g := bcast(1, 0)
	var tables []*packetpath.GroupTable
	keepTable := func(o *packetpath.Options) {
		o.Groups = packetpath.NewGroupTable(packetpath.GroupLimits{})
		tables = append(tables, o.Groups)
	}
	inCluster(t, 3, keepTable, func(l *lab) {
		for _, groups := range tables[asksAt+1:] { // at least one of them is a home
			fillGroup(groups, g, peers)
		}
		asker := l.clientAt(asksAt, 1, "192.0.2.7:40000").attach()
		if named := asker.gather(g, 2*peers); len(named) != peers {
			t.Errorf("%d of %d members are named", len(named), peers)
		}
	})
}

func TestABusyAskerGetsOneAnswer(t *testing.T) {
	const peers = 1000
	groups, g, limits := packetpath.NewGroupTable(packetpath.GroupLimits{}), bcast(1, 0), packetpath.DefaultLimits()
	fillGroup(groups, g, peers)
	inLab(t, func(o *packetpath.Options) { o.Groups = groups }, func(l *lab) {
		asker := l.client(1, "192.0.2.7:40000").attach()
		for range int(limits.GatherRate) {
			asker.send(vl1.AppendMulticastGather(asker.Packet(vl1.VerbMulticastGather), &vl1.Gather{Group: bcast(2, 0), Limit: 1}))
			synctest.Wait()
		}
		if named := asker.gather(g, peers); len(named) != limits.GatherMax {
			t.Errorf("after the requests of a second, %d members are named, want %d", len(named), limits.GatherMax)
		}
		time.Sleep(time.Second)
		if named := asker.gather(g, peers); len(named) != peers {
			t.Errorf("after a pause, %d of %d members are named", len(named), peers)
		}
	})
}
