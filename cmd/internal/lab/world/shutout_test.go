package world

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The devices of these tests pass no revocations on. So each depends on its own member, which is the worst case.

// outWithin is how soon all devices must refuse one that was shut out.
const outWithin = 3 * time.Second

// inPrivateNetwork runs f in a world with a network that has the shortest window, so that certificates age fast.
func inPrivateNetwork(t *testing.T, members int, f func(*lan)) {
	t.Helper()
	inWorld(t, 1, members, nil, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l := w.lan(ctx)
		l.change(&fsm.Network{Set: network.NetworkWindow, To: network.Network{ID: l.id, Window: network.MinWindow}})
		f(l)
	})
}

// joinAt adds a device at each host.
func (l *lan) joinAt(hosts ...*host) (all []*laptop) {
	l.Helper()
	for _, h := range hosts {
		d, _ := l.join(h)
		all = append(all, d)
	}
	return all
}

// isolate cuts a member off from the others, or ends that.
func (l *lan) isolate(h *host, cut bool) {
	for _, o := range l.hosts {
		if o != h {
			l.cut(h, o, cut)
			l.cut(o, h, cut)
		}
	}
}

// changeAt changes devices through a member, as an operator who names them. It waits for a leader.
func (l *lan) changeAt(h *host, changes ...network.DeviceChange) {
	l.Helper()
	l.until("a member has a leader that it reaches", time.Minute, func() bool {
		ctx, cancel := context.WithTimeout(l.ctx, time.Second)
		defer cancel()
		_, err := h.running().Cluster.Log.Propose(ctx, &fsm.Set{Key: "keep_alive", Value: "5h"})
		return err == nil
	})
	for part := range slices.Chunk(changes, network.MaxDeviceChanges) {
		if _, err := h.running().Cluster.Log.Change(guard.By(l.ctx, guard.Command), "change devices", fsm.Devices{DeviceChanges: part}); err != nil {
			l.Fatal(err)
		}
	}
}

func (l *laptop) authorized(yes bool) network.DeviceChange {
	return network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: l.in, Address: l.id.Address, Authorized: yes}}
}

func (l *laptop) forgotten() network.DeviceChange {
	return network.DeviceChange{Forget: true, To: network.Device{Network: l.in, Address: l.id.Address}}
}

// dropsFrames reports whether the rules of a device drop all frames of another. The networks of these tests allow ARP.
func (l *laptop) dropsFrames(other *laptop) bool {
	const etherARP = 0x0806
	l.mu.Lock()
	defer l.mu.Unlock()
	frame := &vl2.Frame{From: other.id.Address, To: l.id.Address, EtherType: etherARP}
	return vl2.Evaluate(l.rules, frame, true).Action != vl2.ActionAccept
}

// takesFrames reports whether the frames of another device pass both the certificate and the rules.
func (l *laptop) takesFrames(other *laptop) bool { return l.accepts(other) && !l.dropsFrames(other) }

// accepts reports whether a device accepts the certificate of another, even if that ignores its closed configuration.
func (l *laptop) accepts(other *laptop) bool {
	other.mu.Lock()
	certificate := other.kept
	other.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.membership.Accepts(certificate)
}

// restart makes a device forget its revocations, and ask for its configuration.
func (l *laptop) restart() {
	l.mu.Lock()
	l.membership.Forget()
	l.mu.Unlock()
	l.renew()
}

// keepsFor checks for a while that the devices of in accept each other, and that those of informed refuse those of out.
func (l *lan) keepsFor(d time.Duration, in, informed, out []*laptop) {
	l.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second) {
		for i, a := range in {
			if j := slices.IndexFunc(in, func(b *laptop) bool { return a != b && !a.takesFrames(b) }); j >= 0 {
				l.Fatalf("after %v, device %d refuses device %d, and both are authorized", time.Since(began), i, j)
			}
		}
		for i, a := range informed {
			if j := slices.IndexFunc(out, a.accepts); j >= 0 {
				l.Fatalf("after %v, device %d accepts device %d of those that were shut out", time.Since(began), i, j)
			}
		}
	}
}

// refusedSoon checks that all devices of in refuse those of out within the promised time.
func (l *lan) refusedSoon(in, out []*laptop) {
	l.Helper()
	began := time.Now()
	l.until("all devices refuse those that were shut out", outWithin, func() bool {
		return !slices.ContainsFunc(in, func(a *laptop) bool { return slices.ContainsFunc(out, a.accepts) })
	})
	l.logEvent("out after %v", time.Since(began))
}

// TestOutStaysOutInPartition: the leader is cut off for longer than the window, and restarts meanwhile. It serves a device that is shut
// out, one that is forgotten, and one that comes to it with a later certificate.
func TestOutStaysOutInPartition(t *testing.T) {
	inPrivateNetwork(t, 3, func(l *lan) {
		alone := l.leader().host
		majority := l.hosts[(alone.number+1)%3]
		in, out := l.joinAt(majority, majority, alone), l.joinAt(alone, alone)
		informed := in[:2]

		l.isolate(alone, true)
		l.changeAt(majority, out[0].authorized(false), out[1].forgotten())
		l.refusedSoon(informed, out)
		l.keepsFor(140*time.Second, in, informed, out)

		in[1].use(alone)
		l.keepsFor(2*time.Minute, in, informed, out)

		alone.kill()
		alone.start()
		for _, d := range slices.Concat(in[1:], out) {
			d.use(alone)
		}
		l.keepsFor(network.MinWindow, in, informed, out)
		if !out[0].accepts(in[0]) {
			t.Fatal("the member that is cut off has not served its devices")
		}

		in[0].restart()
		l.refusedSoon(in[:1], out)

		l.isolate(alone, false)
		l.refusedSoon(in, out)
		l.keepsFor(10*time.Second, in, in, out)

		l.changeAt(majority, out[0].authorized(true), out[1].authorized(true))
		time.Sleep(outWithin)
		out[1].renew() // the log has forgotten its key, so it gets no push
		time.Sleep(time.Second)
		l.keepsFor(10*time.Second, l.laptops, nil, nil)
	})
}

// TestCatchUpSoonAfterPartition: Raft and TCP both pause for longer with each failure. A member must not wait for the end of such a pause.
func TestCatchUpSoonAfterPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 3, nil, func(w *world) {
		l := &lan{world: w}
		for _, length := range []time.Duration{135 * time.Second, 145 * time.Second} { // the pauses repeat every 20 s
			leader := w.leader()
			alone := w.hosts[(leader.host.number+1)%3]
			l.isolate(alone, true)
			time.Sleep(length)
			l.isolate(alone, false)
			index := leader.Cluster.View().State().Index
			w.until("the member has caught up", 2*time.Second, func() bool { return alone.running().Cluster.View().State().Index >= index })
			w.settle()
		}
	})
}

// TestOutAfterLostRevocations: more devices are shut out than the log keeps revocations for, while a member is cut off.
func TestOutAfterLostRevocations(t *testing.T) {
	inPrivateNetwork(t, 3, func(l *lan) {
		majority := l.leader().host
		alone := l.hosts[(majority.number+1)%3]
		in, out := l.joinAt(alone), l.joinAt(alone, alone)
		var let, shut []network.DeviceChange
		for i := range vl1.Address(11_000) {
			to := network.Device{Network: l.id, Address: i + 1, NoAutoAssign: true}
			shut = append(shut, network.DeviceChange{Set: network.DeviceAuthorized, To: to})
			to.Authorized = true
			let = append(let, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceNoAutoAssign, To: to})
		}
		l.changeAt(majority, let...)
		time.Sleep(time.Second)

		l.isolate(alone, true)
		l.changeAt(majority, slices.Concat([]network.DeviceChange{out[0].authorized(false), out[1].forgotten()}, shut)...)
		l.keepsFor(20*time.Second, l.laptops, nil, nil)
		l.isolate(alone, false)
		l.refusedSoon(in, out)
	})
}

// TestOutAtIdleMember: the log of a single member gets an entry only once a minute.
func TestOutAtIdleMember(t *testing.T) {
	inPrivateNetwork(t, 1, func(l *lan) {
		h := l.hosts[0]
		in, out := l.joinAt(h, h), l.joinAt(h)
		l.keepsFor(network.MinWindow, l.laptops, nil, nil)
		for _, d := range l.laptops {
			if tuples := binary.BigEndian.Uint16(d.certificate()[1:]); tuples != 7 {
				t.Errorf("a certificate has %d tuples, want 7, which all clients read", tuples)
			}
		}
		l.changeAt(h, out[0].authorized(false))
		l.refusedSoon(in, out)
		time.Sleep(70 * time.Second)
		in[0].restart()
		l.refusedSoon(in, out)

		// A new network with the same ID does not accept the devices of the old one.
		before := in[1].certificate()
		l.change(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: l.id}})
		time.Sleep(15 * time.Second)
		l.lan(l.ctx)
		l.changeAt(h, in[0].authorized(true))
		in[0].restart()
		time.Sleep(outWithin)
		in[0].mu.Lock()
		defer in[0].mu.Unlock()
		if in[0].membership.Accepts(before) {
			t.Error("a device of the new network accepts a certificate of the deleted one")
		}
	})
}

func (l *laptop) certificate() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.membership.Certificate()
}

// TestOldClientsWithoutQuorum: clients before 1.6.6 cannot read a certificate with two times. Their network goes on without a quorum, and
// when the quorum is back.
func TestOldClientsWithoutQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inPrivateNetwork(t, 3, func(l *lan) {
		in := l.joinAt(l.hosts[0], l.hosts[1])
		old := l.device(l.hosts[0], false)
		old.Version.Minor = 4
		d, _ := l.joinAs(old)
		d.mu.Lock()
		d.membership.Before166 = true
		d.mu.Unlock()
		in = append(in, d)
		time.Sleep(5 * time.Second)

		l.isolate(l.hosts[0], true)
		l.isolate(l.hosts[1], true)
		l.keepsFor(network.MinWindow+2*time.Minute, in, nil, nil)
		l.isolate(l.hosts[0], false)
		l.isolate(l.hosts[1], false)
		l.settle()
		time.Sleep(outWithin)
		l.keepsFor(70*time.Second, in, nil, nil)
	})
}

// TestOnlineAfterStart: a member that has just started lists the devices of a network as online before they ask again. It does not list
// a device that has left the network, although that is in contact with the root.
func TestOnlineAfterStart(t *testing.T) {
	inPrivateNetwork(t, 1, func(l *lan) {
		h := l.hosts[0]
		stays := l.joinAt(h)[0]
		left := l.device(h, false)
		l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{
			Set: network.DeviceAuthorized, To: network.Device{Network: l.id, Address: left.id.Address, Authorized: true},
		}}})
		l.change(fsm.Asked{AskedDevices: network.AskedDevices{{Network: l.id, Device: left.id.Identity}}})
		stays.renew()
		time.Sleep(time.Second)
		h.kill()
		h.start()
		stays.ask(askHello, nil)
		left.ask(askHello, nil)
		time.Sleep(5 * time.Second)
		err := h.running().API().Devices(l.ctx, l.id, "", func(d *admin.Device) error {
			if want := d.Address == stays.id.Address; d.Online != want || d.Seen.IsZero() == want {
				t.Errorf("device %s: online %v, seen %v; want online %v", d.Address, d.Online, d.Seen, want)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}
