package packetpath

import (
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/session"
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
	w.View = viewOf(t, &fsm.Bootstrap{Name: "x", Root: w.Self.Identity, Created: 1}, &fsm.Set{Key: "feature_level", Value: "3"}, access)
	w.Sessions, w.groups.Subscriptions = session.NewTable(room), NewGroupTable(GroupLimits{Total: room})
	return w
}

func (w *worker) arrive(a vl1.Address) bool {
	w.Now++
	s := w.addSession(&session.Session{ID: vl1.Identity{Address: a}}, session.Origin{}, true)
	if s != nil {
		s.Heard.Store(w.Now)
	}
	return s != nil
}

func TestStrangersGiveWay(t *testing.T) {
	const room, own = 100, 20
	w := fullWorker(t, room, own)
	sessions := w.Sessions
	for a := range vl1.Address(50 * room) {
		if !w.arrive(a + 1) {
			t.Fatalf("device %d was refused", a+1)
		}
		if a > 5 && sessions.Get(a-5) == nil {
			t.Fatalf("device %d has lost its session at once", a-5)
		}
	}
	if sessions.Len() != room {
		t.Errorf("there are %d sessions, want %d", sessions.Len(), room)
	}
	for a := range vl1.Address(own) {
		if sessions.Get(a+1) == nil {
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
		return w.addSession(&session.Session{ID: vl1.Identity{Address: a}}, session.Origin{}, false) != nil
	}
	if stranger, ownDevice := returns(200), returns(own); stranger || !ownDevice {
		t.Errorf("without a HELLO, a stranger gets a session: %t; an own device: %t", stranger, ownDevice)
	}
	w.Now += stillOnline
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
			if w.groups.Subscribe(peer, vl1.Group{Network: 1, ADI: i}) {
				subscribed++
			}
		}
		if subscribed != room {
			t.Errorf("device %d has %d subscriptions, want %d", peer, subscribed, room)
		}
	}
}
