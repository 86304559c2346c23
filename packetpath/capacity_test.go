package packetpath

import (
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

// fullWorker has room for some sessions and subscriptions. The addresses from 1 to own are the cluster's own devices.
func fullWorker(t *testing.T, room int, own vl1.Address) *worker {
	t.Helper()
	w := newBench(t).w
	access := new(fsm.SetAccess)
	for a := range own {
		access.Rules = append(access.Rules, fsm.AccessRule{Address: a + 1, Verdict: fsm.AccessAllow})
	}
	r := w.root
	r.view = viewOf(t, &fsm.Bootstrap{Name: "x", Root: r.self.Identity, Created: 1}, &fsm.Set{Key: "feature_level", Value: "3"}, access)
	r.sessions, r.groups = newSessionTable(room), NewGroupTable(GroupLimits{Total: room})
	return w
}

func (w *worker) arrive(a vl1.Address) bool {
	w.now++
	s := w.addSession(&session{id: vl1.Identity{Address: a}}, origin{}, true)
	if s != nil {
		s.heard.Store(w.now)
	}
	return s != nil
}

func TestStrangersGiveWay(t *testing.T) {
	const room, own = 100, 20
	w := fullWorker(t, room, own)
	sessions := w.root.sessions
	for a := range vl1.Address(50 * room) {
		if !w.arrive(a + 1) {
			t.Fatalf("device %d was refused", a+1)
		}
		if a > 5 && sessions.get(a-5) == nil {
			t.Fatalf("device %d has lost its session at once", a-5)
		}
	}
	if sessions.len() != room {
		t.Errorf("there are %d sessions, want %d", sessions.len(), room)
	}
	for a := range vl1.Address(own) {
		if sessions.get(a+1) == nil {
			t.Errorf("the own device %d has lost its session", a+1)
		}
	}
}

func TestOnlyAHelloReplacesAStrangerThatIsOnline(t *testing.T) {
	const room, own = 10, 1
	w := fullWorker(t, room, own)
	for a := range vl1.Address(room) {
		w.arrive(100 + a)
	}
	returns := func(a vl1.Address) bool {
		return w.addSession(&session{id: vl1.Identity{Address: a}}, origin{}, false) != nil
	}
	if stranger, ownDevice := returns(200), returns(own); stranger || !ownDevice {
		t.Errorf("without a HELLO, a stranger gets a session: %t; an own device: %t", stranger, ownDevice)
	}
	w.now += stillOnline
	if !returns(200) {
		t.Error("a silent stranger keeps its session")
	}
}

func TestOnlyOwnDevicesExceedTheSessions(t *testing.T) {
	const room, own = 10, 12
	w := fullWorker(t, room, own)
	for a := range vl1.Address(own + 3) {
		if got := w.arrive(a + 1); got != (a < own) {
			t.Errorf("device %d gets a session: %t", a+1, got)
		}
	}
}

func TestOwnDevicesSubscribeBesideStrangers(t *testing.T) {
	const room, own, stranger = 10, 1, 2
	w := fullWorker(t, room, own)
	for _, peer := range []vl1.Address{stranger, own} {
		subscribed := 0
		for i := range uint32(3 * room) {
			if w.subscribe(peer, vl1.Group{Network: 1, ADI: i}) {
				subscribed++
			}
		}
		if subscribed != room {
			t.Errorf("device %d has %d subscriptions, want %d", peer, subscribed, room)
		}
	}
}
