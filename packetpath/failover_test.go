package packetpath_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

var otherRoot = netip.MustParseAddrPort("10.0.9.9:9993")

// rescuers starts a failover at each member. The planet lists all members. It returns the socket of the other root.
func (l *lab) rescuers() udp.Conn {
	l.Helper()
	other, err := l.Net.Listen(otherRoot, udp.Options{})
	if err != nil {
		l.Fatal(err)
	}
	l.Cleanup(func() { _ = other.Close() })
	l.rescue([]netip.AddrPort{otherRoot})
	return other
}

// rescue starts a failover at each member, which reaches clients through other roots. The planet also lists those that are named.
func (l *lab) rescue(via []netip.AddrPort, others ...vl1.Root) {
	l.Helper()
	var endpoints []netip.AddrPort
	for _, n := range l.nodes {
		endpoints = append(endpoints, n.V4, n.V6)
	}
	w := &vl1.World{
		Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(),
		Roots: append([]vl1.Root{{Identity: l.Self.Identity, Endpoints: endpoints}}, others...),
	}
	w.Sign(l.PlanetKey)
	l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
	for _, n := range l.nodes {
		l.rescueAt(n, via)
	}
	time.Sleep(time.Second) // all of them see all members up
}

// rescueAt starts a failover at one member.
func (l *lab) rescueAt(n *node, via []netip.AddrPort) {
	ctx, cancel := context.WithCancel(context.Background())
	r := n.Root.NewFailover(func() []netip.AddrPort { return via })
	done := make(chan struct{})
	go func() { defer close(done); r.Run(ctx) }()
	stop := func() { cancel(); <-done }
	l.Cleanup(stop)
	l.saviours, l.rescueStops = append(l.saviours, r), append(l.rescueStops, stop)
}

// stopRescues ends the failover at all members.
func (l *lab) stopRescues() {
	for _, stop := range l.rescueStops {
		stop()
	}
}

// rescues adds up the reports of all members about the last failure.
func (l *lab) rescues() (sum packetpath.FailoverReport) {
	for _, r := range l.saviours {
		if all := r.Reports(); len(all) > 0 {
			o := all[0]
			sum.Dead, sum.Epoch, sum.At = o.Dead, o.Epoch, o.At
			sum.Peers, sum.Pushed, sum.Arrived, sum.Elsewhere, sum.GivenUp = sum.Peers+o.Peers, sum.Pushed+o.Pushed, sum.Arrived+o.Arrived, sum.Elsewhere+o.Elsewhere, sum.GivenUp+o.GivenUp
		}
	}
	return sum
}

// lose makes the log declare a member down.
func (l *lab) lose(id table.MemberID) {
	l.Helper()
	down := &fsm.MemberDown{ID: id, Epoch: 1, Cause: fsm.DownLost}
	for _, n := range l.nodes {
		if n.ID != id {
			down.Witnesses = append(down.Witnesses, n.ID)
		}
	}
	l.Apply(down)
}

// relayed returns the next packet to the client that came to the other root, decrypted, or nil if none comes in time.
func (c *client) relayed(other udp.Conn, within time.Duration) (p vl1.Packet, from netip.AddrPort) {
	c.Helper()
	batch := []udp.Message{{Buf: make([]byte, vl1.MaxPacket)}}
	_ = other.SetReadDeadline(time.Now().Add(within))
	if n, _ := other.Read(batch); n == 0 {
		return nil, from
	}
	p, err := vl1.ParsePacket(batch[0].Buf[:batch[0].N])
	if err != nil || p.Dest() != c.ID.Address || p.Source() != c.Root.Address || p.Hops() != 0 {
		c.Fatalf("%v: %x", err, batch[0].Buf[:batch[0].N])
	}
	if err := vl1.Dearmor(p, &c.Key); err != nil {
		c.Fatal(err)
	}
	return p, batch[0].Addr
}

// push returns the endpoint of a redirect that counts: the last one.
func (c *client) push(p vl1.Packet) netip.AddrPort {
	c.Helper()
	if p == nil {
		c.Fatal("no redirect")
	}
	paths, err := vl1.DecodePushDirectPaths(p, nil)
	if err != nil || len(paths) == 0 || slices.ContainsFunc(paths, func(p vl1.DirectPath) bool { return p.Flags != vl1.PathRedirect }) {
		c.Fatalf("%v: %+v", err, paths)
	}
	return paths[len(paths)-1].Endpoint
}

// lines collects the steps of handoffs that members propose.
type lines struct {
	mu  sync.Mutex // guards all
	all []fsm.Handoff
}

// OfferHandoffs implements [packetpath.HandoffSink].
func (n *lines) OfferHandoffs(steps []fsm.Handoff) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = append(n.all, steps...)
}

func (n *lines) of(a vl1.Address) (steps []fsm.Handoff) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.all {
		if h.Address == a {
			steps = append(steps, h)
		}
	}
	return steps
}

func (l *lab) sum(c packetpath.Counter) (n int) {
	synctest.Wait()
	for _, m := range l.nodes {
		n += int(m.Root.Stats().Counters[c])
	}
	return n
}

func TestPeersOfADeadMemberAreRescued(t *testing.T) {
	for family, form := range forms {
		t.Run(family, func(t *testing.T) {
			told := &lines{}
			inCluster(t, 3, func(o *packetpath.Options) { o.Handoffs = told }, func(l *lab) {
				other := l.rescuers()
				c := l.clientAt(0, 1, fmt.Sprintf(form, 7)).attach()
				l.clientAt(1, 2, fmt.Sprintf(form, 8)).attach() // not affected
				l.lose(1)
				p, from := c.relayed(other, time.Second)
				to := c.push(p)
				if paths, _ := vl1.DecodePushDirectPaths(p, nil); paths[0].Endpoint != c.rootAddr() {
					t.Errorf("the redirect names %v first, not the dead member", paths[0].Endpoint)
				}
				var saviour *node
				for _, n := range l.nodes[1:] {
					if to == n.V4 || to == n.V6 {
						saviour = n
					}
				}
				if saviour == nil || from != saviour.V4 || to.Addr().Is4() != c.addr.Addr().Is4() {
					t.Fatalf("redirected to %v by %v", to, from)
				}
				c.at = saviour
				id := c.hello(nil)
				// A direct packet from the new member may arrive too. Self-redirects follow the answer.
				var pinned []netip.AddrPort
				answered := false
				for p := c.next(); p != nil; p = c.next() {
					switch p.Verb() {
					case vl1.VerbOK:
						_, re, _, _ := vl1.DecodeOK(p)
						answered = answered || re == id
					case vl1.VerbPushDirectPaths:
						if p.Hops() != 1 {
							t.Errorf("a pin with %d hops", p.Hops())
						}
						pinned = append(pinned, c.push(p))
					}
				}
				if !answered || len(pinned) != fsm.RescuePins || slices.ContainsFunc(pinned, func(p netip.AddrPort) bool { return p != to }) {
					t.Errorf("answered %v, pinned to %v", answered, pinned)
				}
				if p, _ := c.relayed(other, 10*time.Second); p != nil {
					t.Errorf("a redirect after it had come: %v", p)
				}
				if n := l.sum(packetpath.Rescued); n != 1 {
					t.Errorf("%d rescued", n)
				}
				want := fsm.Handoff{Address: c.ID.Address, Step: fsm.HandoffRescued, V6: family == "v6", From: saviour.ID, Epoch: 1}
				if steps := told.of(c.ID.Address); len(steps) != 1 || steps[0] != want {
					t.Errorf("the log was told %+v", steps)
				}
			})
		})
	}
}

// A peer whose first ECHO is lost must not wait for the next redirect, which may be half a minute away.
func TestAStrandedPeerGetsAnotherEcho(t *testing.T) {
	inCluster(t, 2, func(o *packetpath.Options) { o.Handoffs = &lines{} }, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		c.relayed(other, time.Second)
		c.at = l.nodes[1]
		l.Net.SetFate(func(_, to netip.AddrPort, _ []byte) udptest.Fate { return udptest.Fate{Drop: to == c.addr} })
		c.hello(nil)
		time.Sleep(500 * time.Millisecond)
		l.Net.SetFate(nil)
		for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
			c.next()
		}
		if n := l.sum(packetpath.Rescued); n != 1 {
			t.Errorf("%d rescued", n)
		}
	})
}

// playRoot answers the probes of members, and returns the verb of the first packet that it should relay to a device. It returns NOP if
// none comes in time.
func (c *client) playRoot(device *client, within time.Duration) vl1.Verb {
	c.Helper()
	end := time.Now().Add(within)
	for b, from := c.datagramBefore(end); b != nil; b, from = c.datagramBefore(end) {
		p := vl1.Packet(b)
		if p.Dest() == device.ID.Address && vl1.Dearmor(p, &device.Key) == nil {
			return p.Verb()
		}
		if p.Dest() != c.ID.Address || vl1.Dearmor(p, &c.Key) != nil {
			continue
		}
		if answer := c.answerTo(p); answer != nil {
			_, _ = c.out.Write([]udp.Message{{Buf: answer, N: len(answer), Addr: from}})
		}
	}
	return vl1.VerbNop
}

// A peer may be invited while its answer to a challenge is under way. That answer must count: a client ignores an ECHO just after another.
func TestAnInvitationLeavesTheChallengeOpen(t *testing.T) {
	inCluster(t, 2, func(o *packetpath.Options) { o.Handoffs = &lines{} }, func(l *lab) {
		bob := l.clientAt(1, 2, otherRoot.String())
		l.rescue([]netip.AddrPort{otherRoot}, vl1.Root{Identity: bob.ID.Identity, Endpoints: []netip.AddrPort{otherRoot}})
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.clientAt(1, 3, "192.0.2.8:40000").attach() // only a member with clients probes other roots
		bob.playRoot(c, 20*time.Second)
		l.lose(1)
		bob.playRoot(c, time.Second) // the first redirect
		bob.playRoot(c, 900*time.Millisecond)
		c.at = l.nodes[1]
		c.hello(nil)
		if verb := bob.playRoot(c, time.Second); verb != vl1.VerbRendezvous {
			l.Fatalf("the next call is a %v, not an invitation", verb)
		}

		l.Net.SetFate(func(_, to netip.AddrPort, _ []byte) udptest.Fate { return udptest.Fate{Drop: to == c.addr} })
		for c.next() != nil { // answers the challenge
		}
		if n := l.sum(packetpath.Rescued); n != 1 {
			t.Errorf("%d rescued", n)
		}
	})
}

// A redirect through a far root can arrive after the peer has followed the direct packet. It brings the dead path back, and it takes two
// self-redirects to drop that again.
func TestTwoPinsFollowASlowRedirect(t *testing.T) {
	const detour = 350 * time.Millisecond
	inCluster(t, 2, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		c.relayed(other, time.Second)
		sent, pins := time.Now(), 0
		c.at = l.nodes[1]
		c.hello(nil)
		for p := c.next(); p != nil; p = c.next() {
			if p.Verb() == vl1.VerbPushDirectPaths && time.Since(sent) > detour {
				pins++
			}
		}
		if pins < 2 {
			t.Errorf("%d self-redirects after %v", pins, detour)
		}
	})
}

// The log may show a peer at a third member while the redirect is on its way. The redirect gives it the dead path back, so it needs its pins.
func TestPinsFollowARedirectThatCameLate(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		p, _ := c.relayed(other, time.Second)
		successor, third := l.nodes[1], l.nodes[2]
		if c.push(p) == third.V4 {
			successor, third = third, successor
		}
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Member: third.ID, Epoch: 1, V4: c.addr}})
		time.Sleep(350 * time.Millisecond)
		c.at = successor
		c.hello(nil)
		for c.next() != nil {
		}
		if pins := l.sum(packetpath.RescuePins); pins != fsm.RescuePins {
			t.Errorf("%d pins, want %d", pins, fsm.RescuePins)
		}
	})
}

// A client may still have a path to its new member, with a high priority from an earlier failover. The dead member must not inherit it.
func TestPinsRemoveTheDeadPathWhateverThePriority(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		dead, successor := l.nodes[0].V4, l.nodes[1].V4
		l.lose(1)
		c.relayed(other, time.Second)
		c.at = l.nodes[1]
		c.hello(nil)
		priorities := map[netip.AddrPort]int{dead: 1, successor: 9}
		for p := c.next(); p != nil; p = c.next() {
			if p.Verb() != vl1.VerbPushDirectPaths {
				continue
			}
			paths, _ := vl1.DecodePushDirectPaths(p, nil)
			for _, path := range paths { // as Peer::clusterRedirect does
				priority := max(1, priorities[successor]) + 2
				maps.DeleteFunc(priorities, func(_ netip.AddrPort, old int) bool { return old < priority })
				priorities[path.Endpoint] = priority
			}
		}
		if len(priorities) != 1 || priorities[successor] == 0 {
			t.Errorf("the client has the paths %v, want only %v", priorities, successor)
		}
	})
}

// pins answers all packets until none comes for a while, and returns the endpoints that redirects have named.
func (c *client) pins() (named []netip.AddrPort) {
	for p := c.next(); p != nil; p = c.next() {
		if p.Verb() != vl1.VerbPushDirectPaths {
			continue
		}
		paths, _ := vl1.DecodePushDirectPaths(p, nil)
		for _, path := range paths {
			named = append(named, path.Endpoint)
		}
	}
	return named
}

// The calls of the other devices take ten seconds.
func TestADeviceThatHasArrivedIsPinnedBeforeMoreAreCalled(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		l.rescuers()
		l.Apply(&fsm.Set{Key: "rescue_rate", Value: "10"})
		c := l.clientAt(0, 1, "192.0.2.7:40000")
		var others fsm.Changes
		for i := range byte(100) {
			at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 18, 0, i}), 1)
			others = append(others, fsm.Change{Address: vl1.Address(i) + 1, Key: c.ID.Key, HasKey: true, Member: 1, Epoch: 1, V4: at})
		}
		l.Apply(others)
		synctest.Sleep(time.Minute) // the device that was active last is called first
		c.attach()
		l.lose(1)
		synctest.Sleep(500 * time.Millisecond)

		c.at = l.nodes[1]
		c.hello(nil)
		c.pins()
		if pins, called := l.sum(packetpath.RescuePins), l.rescues().Pushed; pins != fsm.RescuePins || called > len(others)/2 {
			t.Errorf("%d pins after %d devices were called, want %d pins before half of them", pins, called, fsm.RescuePins)
		}
	})
}

// A client sends a HELLO to each endpoint that a pin names. A member that is back would then take it, although it prefers the pinned one.
func TestPinsNameAMemberThatIsBackOnlyIfTheyMust(t *testing.T) {
	for name, want := range map[string]struct{ isBack, wasPinned, isNamed bool }{
		"it is down": {isNamed: true},
		"it is back": {isBack: true},
		"it is back, and its path has the priority of an earlier failover": {isBack: true, wasPinned: true, isNamed: true},
	} {
		inCluster(t, 2, nil, func(l *lab) {
			other, failed := l.rescuers(), l.nodes[0]
			c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
			if want.wasPinned {
				l.Apply(fsm.Handoffs{{Address: c.ID.Address, Step: fsm.HandoffRescued, From: 1, Epoch: 1}})
				synctest.Sleep(time.Minute) // the client follows redirects again
			}
			l.lose(1)
			c.relayed(other, time.Second)
			if want.isBack {
				l.Apply(&fsm.MemberUp{ID: 1, Name: "m1", Endpoints: failed.Endpoints(), Version: "test"})
			}
			c.at = l.nodes[1]
			c.hello(nil)
			if named := c.pins(); !slices.Contains(named, c.at.V4) || slices.Contains(named, failed.V4) != want.isNamed {
				t.Errorf("%s: the pins name %v; the failed member is at %v", name, named, failed.V4)
			}
		})
	}
}

// A peer that had both families at the failed member may arrive in one. The last pin gives it an endpoint in the other.
func TestFailoverOffersTheOtherFamily(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		c.from("[2001:db8::7]:40000").attach()
		l.lose(1)
		c.relayed(other, time.Second)
		c.at = l.nodes[1]
		c.hello(nil)
		var offers [][]netip.AddrPort // of each pin
		for p := c.next(); p != nil; p = c.next() {
			if p.Verb() != vl1.VerbPushDirectPaths {
				continue
			}
			paths, _ := vl1.DecodePushDirectPaths(p, nil)
			var offered []netip.AddrPort
			for _, path := range paths {
				if path.Flags == 0 {
					offered = append(offered, path.Endpoint)
				}
			}
			offers = append(offers, offered)
		}
		if got, want := fmt.Sprint(offers), fmt.Sprintf("[[] [] [%v]]", c.at.V6); got != want {
			t.Errorf("the pins offer %s, want %s", got, want)
		}
	})
}

// All self-redirects go to the same socket of the client, not to the one that sent last. A redirect raises the priority of the path that it
// arrives on, and the paths of other sockets start at the lowest priority.
func TestPinsGoToOneSocket(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		p, _ := c.relayed(other, time.Second)
		to := c.push(p)
		for _, n := range l.nodes[1:] {
			if to == n.V4 {
				c.at = n
			}
		}
		c.hello(nil)
		for p = c.next(); p != nil && p.Verb() != vl1.VerbPushDirectPaths; p = c.next() {
		}
		c.push(p)
		second := c.from("192.0.2.7:40001").attach()
		pins := 1
		for p = c.next(); p != nil; p = c.next() {
			if p.Verb() == vl1.VerbPushDirectPaths {
				pins++
			}
		}
		if p = second.next(); p != nil || pins != fsm.RescuePins {
			t.Errorf("%d pins, and to the second socket: %v", pins, p)
		}
		c.checkPreferred(2)
	})
}

func TestRescueGivesUp(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		began := time.Now()
		var at []time.Duration
		for p, _ := c.relayed(other, 200*time.Second); p != nil; p, _ = c.relayed(other, 200*time.Second) {
			at = append(at, time.Since(began).Truncate(time.Second/2))
		}
		if fmt.Sprint(at) != "[0s 1.5s 4s 40s 2m0s 5m0s]" {
			t.Errorf("redirects after %v", at)
		}
		if r := l.rescues(); r.Peers != 1 || r.Pushed != 1 || r.Waiting() != 1 || r.Dead != 1 || r.Epoch != 1 {
			t.Errorf("after eight minutes: %+v", r)
		}
		time.Sleep(2 * time.Minute)
		if begun, gone := l.sum(packetpath.RescuesBegun), l.sum(packetpath.RescuesGivenUp); begun != 1 || gone != 1 {
			t.Errorf("%d begun, %d given up", begun, gone)
		}
		if r := l.rescues(); r.GivenUp != 1 || r.Waiting() != 0 {
			t.Errorf("in the end: %+v", r)
		}
	})
}

// A client that found another member by itself gets no redirect. A client whose planet lists no other member cannot be helped.
func TestNobodyIsRescuedWhoNeedsNoHelp(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.Apply(&fsm.Set{Key: "rescue_rate", Value: "0"})
		l.lose(1)
		if p, _ := c.relayed(other, 10*time.Second); p != nil {
			t.Error("rescued although that is switched off")
		}
	})
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(0, 1, "192.0.2.7:40000").attach()
		l.lose(1)
		if p, _ := c.relayed(other, time.Second); p == nil {
			t.Fatal("no redirect")
		}
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Member: 2, Epoch: 1, V4: c.addr}})
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Member: 3, Epoch: 1, V4: c.addr}})
		if p, _ := c.relayed(other, 10*time.Second); p != nil {
			t.Error("a redirect although it is at a member that incarnations")
		}
		if n := l.sum(packetpath.RescuedElsewhere); n != 1 {
			t.Errorf("%d found elsewhere", n)
		}
	})
}

// restore starts an epoch with only the first member. The time of the log moves by the age of the archive.
func (l *lab) restore(old time.Duration) {
	l.Helper()
	l.Apply(&fsm.MemberUp{ID: 1, Name: "m1", Endpoints: []netip.AddrPort{l.nodes[0].V4, l.nodes[0].V6}, KeyHash: fsm.KeyHash{1}})
	epoch := fsm.Epoch{Number: 1}
	binary.BigEndian.PutUint64(epoch.ID[:], uint64(time.Now().Unix())<<24)
	l.Ahead = old
	l.Apply(&fsm.NewEpoch{Epoch: epoch, ID: 1, Name: "m1", Endpoints: []netip.AddrPort{l.nodes[0].V4, l.nodes[0].V6}, KeyHash: fsm.KeyHash{1}})
	l.Apply(&fsm.MemberUp{ID: 1, Name: "m1", Endpoints: []netip.AddrPort{l.nodes[0].V4, l.nodes[0].V6}, KeyHash: fsm.KeyHash{1}})
}

// attachedTo returns the member of the client in the log, 0: none.
func (c *client) attachedTo() table.MemberID {
	var r table.Record
	state := c.fsm.View().State()
	if !state.Peer(c.ID.Address, &r) {
		return 0
	}
	id, _ := state.Attached(&r, !c.addr.Addr().Is4())
	return id
}

// word returns the next packet that the client did not request. The client answers nothing before it.
func (c *client) word() (p vl1.Packet, from netip.AddrPort) {
	c.Helper()
	b, from := c.datagram()
	if b == nil {
		return nil, from
	}
	p, err := vl1.ParsePacket(b)
	if err != nil || vl1.Dearmor(p, &c.Key) != nil {
		c.Fatalf("%v: %x", err, b)
	}
	return p, from
}

// asked reports whether the first member sends a packet to the client.
func (c *client) asked() bool {
	for p, from := c.word(); p != nil; p, from = c.word() {
		if from == c.nodes[0].V4 {
			return true
		}
	}
	return false
}

// A client sends nothing by itself if a new member has the address that it uses. It gets a HELLO, and is attached when it answers.
func TestPeersAreAskedAfterARestore(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(2, 1, "192.0.2.7:40000").attach()
		l.restore(0)
		c.at = l.nodes[0]
		p, from := c.word()
		if p == nil || p.Verb() != vl1.VerbHello || from != l.nodes[0].V4 {
			t.Fatalf("%v from %v", p, from)
		}
		c.raw(c.answerTo(p))
		for p := c.next(); p != nil; p = c.next() { // it answers the other requests, too
			if p.Verb() != vl1.VerbPushDirectPaths || p.Hops() != 1 || c.push(p) != l.nodes[0].V4 {
				t.Errorf("%v with %d hops", p.Verb(), p.Hops())
			}
		}
		if at := c.attachedTo(); at != 1 {
			t.Errorf("it is at member %d", at)
		}
		if p, _ := c.relayed(other, time.Second); c.push(p) != l.nodes[0].V4 {
			t.Error("nothing by way of the other root")
		}
		if r := l.rescues(); r.Dead != 0 || r.Peers != 1 || r.Arrived != 1 {
			t.Errorf("%+v", r)
		}
	})
}

// A restore takes the peers from a full backup, and the planet from the changes after it. The client may have got that planet since.
func TestPeerWithAnOldRecordIsAskedAfterARestore(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		l.rescuers()
		c := l.clientAt(2, 1, "192.0.2.7:40000").attach()
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Member: 2, Epoch: 1, Planet: 1}})
		l.restore(0)
		if !c.asked() {
			t.Error("it gets no packet")
		}
	})
}

// If the address that a client uses is gone, the client sends a HELLO to any address of its planet that contacts it. It also follows a
// redirect through another root.
func TestPeersAreRescuedAfterARestore(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		c := l.clientAt(2, 1, "[fd00:2::7]:40000").attach()
		l.restore(0)
		if p, from := c.relayed(other, time.Second); c.push(p) != l.nodes[0].V6 || (from != l.nodes[0].V4 && from != l.nodes[0].V6) {
			t.Errorf("redirected by %v", from)
		}
		c.at = l.nodes[0]
		c.hello(nil)
		pins := 0
		for p := c.next(); p != nil; p = c.next() {
			if p.Verb() == vl1.VerbPushDirectPaths {
				pins++
			}
		}
		if at := c.attachedTo(); at != 1 || pins != fsm.RescuePins {
			t.Errorf("it is at member %d, pinned %d times", at, pins)
		}
		if p, _ := c.relayed(other, 10*time.Minute); p != nil {
			t.Error("a redirect after it had come")
		}
		if r := l.rescues(); r.Peers != 1 || r.Arrived != 1 || r.Pushed != 1 {
			t.Errorf("%+v", r)
		}
	})
}

// A peer that was not active when the archive was made gets nothing. If the archive is old, no peer does.
func TestNobodyIsLookedForWhoIsLongGone(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		other := l.rescuers()
		l.Apply(&fsm.Set{Key: "keep_alive", Value: "10m"})
		gone := l.clientAt(2, 1, "192.0.2.7:40000").attach()
		time.Sleep(25 * time.Minute)
		here := l.clientAt(2, 2, "192.0.2.8:40000").attach()
		l.restore(6 * 24 * time.Hour)
		if !here.asked() {
			t.Error("who was active is not asked")
		}
		if gone.asked() {
			t.Error("who was not is asked")
		}
		if p, _ := here.relayed(other, time.Second); p == nil {
			t.Error("no redirect")
		}
		if r := l.rescues(); r.Peers != 1 {
			t.Errorf("%+v", r)
		}
	})
	inCluster(t, 3, nil, func(l *lab) {
		l.rescuers()
		c := l.clientAt(2, 1, "192.0.2.7:40000").attach()
		l.restore(8 * 24 * time.Hour)
		if c.asked() {
			t.Error("asked after a week")
		}
		if n := l.sum(packetpath.RescuesBegun); n != 0 {
			t.Errorf("%d begun", n)
		}
	})
}

// A peer that does not answer gets several requests, because one may get lost while all peers arrive at once.
func TestTheSilentAreAskedAgainAfterARestore(t *testing.T) {
	inCluster(t, 3, nil, func(l *lab) {
		l.rescuers()
		c := l.clientAt(2, 1, "192.0.2.7:40000").attach()
		l.restore(0)
		began, words := time.Now(), []time.Duration(nil)
		for time.Since(began) < 12*time.Minute {
			if p, _ := c.word(); p != nil {
				words = append(words, time.Since(began).Round(time.Second))
			}
		}
		if len(words) != 3 || words[0] > time.Second || words[2] < 40*time.Second {
			t.Errorf("asked after %v", words)
		}
		if r := l.rescues(); r.GivenUp != 1 || r.Waiting() != 0 {
			t.Errorf("%+v", r)
		}
	})
}
