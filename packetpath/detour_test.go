package packetpath_test

import (
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/rootd/rootd/fsm"
)

// countOfSize returns the number of datagrams of a size that a socket gets until it has been silent for two seconds.
func (c *client) countOfSize(size int) (n int) {
	for got, _ := c.datagram(); got != nil; got, _ = c.datagram() {
		if len(got) == size {
			n++
		}
	}
	return n
}

// A member gets a frame from another one. It has no path to the receiver, whose IPv4 path is at a second member.
func TestWhoSendsACopyThroughTheOtherRoot(t *testing.T) {
	for _, c := range []struct {
		name        string
		hasIPv6Here bool // in the log
		copies      int
	}{
		{"a third member only passes the frame on", false, 0},
		{"a member that has lost its family cannot trust the other one", true, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, 3, nil, func(l *lab) {
				sender := l.clientAt(2, 1, "192.0.2.7:40000")
				receiver := l.clientAt(1, 2, "192.0.2.8:40000").attach()
				otherRoot := l.client(3, "192.0.2.9:9993")
				if c.hasIPv6Here {
					at := netip.MustParseAddrPort("[fd00::8]:40000")
					l.Apply(fsm.Changes{{Address: receiver.ID.Address, Key: receiver.ID.Key, Member: 1, Epoch: 1, V6: at}})
				}
				synctest.Wait()

				sent := frame(sender, receiver, 0)
				l.root.AssumeOtherRoot(otherRoot.addr)
				link := l.root.NewReceiver()
				link.Begin()
				link.Deliver(receiver.ID.Address, sent)
				link.End()

				if n := receiver.countOfSize(len(sent)); n != 1 {
					t.Errorf("the receiver got %d frames from its member, want 1", n)
				}
				if n := otherRoot.countOfSize(len(sent)); n != c.copies {
					t.Errorf("the other root got %d frames, want %d", n, c.copies)
				}
			})
		})
	}
}

// Another root passes a frame to a member that has no path to the receiver, whose IPv4 path is at a second member.
func TestFrameFromADetourReachesTheOtherFamily(t *testing.T) {
	for _, c := range []struct {
		name   string
		hops   uint8
		copies int
	}{
		{"after one hop it goes to the other family", 1, 1},
		{"after two it does not, or two members could pass it back and forth", 2, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, 3, nil, func(l *lab) {
				sender := l.clientAt(2, 1, "192.0.2.7:40000")
				receiver := l.clientAt(1, 2, "192.0.2.8:40000").attach()
				otherRoot := l.client(3, "192.0.2.9:9993")
				at := netip.MustParseAddrPort("[fd00::8]:40000")
				l.Apply(fsm.Changes{{Address: receiver.ID.Address, Key: receiver.ID.Key, Member: 1, Epoch: 1, V6: at}})
				synctest.Wait()

				sent := frame(sender, receiver, c.hops)
				l.root.AssumeOtherRoot(otherRoot.addr)
				link := l.root.NewReceiver()
				link.Begin()
				link.Deliver(receiver.ID.Address, sent)
				link.End()

				if n := receiver.countOfSize(len(sent)); n != c.copies {
					t.Errorf("the receiver got %d frames from its member, want %d", n, c.copies)
				}
				if n := otherRoot.countOfSize(len(sent)); n != 0 {
					t.Errorf("the other root got %d frames back, want none", n)
				}
			})
		})
	}
}
