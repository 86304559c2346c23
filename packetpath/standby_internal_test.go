package packetpath

import (
	"math"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

func TestOtherRootReplacesStandby(t *testing.T) {
	b := newBench(t)
	b.join(t, nil, &fsm.Set{Key: "feature_level", Value: "7"})
	w := b.w
	w.now = 1_700_000_000_000
	for _, c := range []struct {
		name                                 string
		sessions                             int
		withoutRootd, relaysHere, isAGateway bool
		percent                              float64 // of the devices, without a standby
	}{
		{name: "a small member", sessions: smallMember},
		{name: "twice that", sessions: 2 * smallMember, percent: 50},
		{name: "millions", sessions: 2_500_000, percent: 100},
		{name: "no other rootd answers", sessions: 2_500_000, withoutRootd: true},
		{name: "the devices relay here", sessions: 2_500_000, relaysHere: true},
		{name: "gateways", sessions: 2_500_000, isAGateway: true},
	} {
		const devices = 5_000
		w.root.sessions.count.Store(int64(c.sessions))
		w.around = &surroundings{viaKeepsOpen: !c.withoutRootd}
		percent := 0.0
		for device := range vl1.Address(devices) {
			s := &session{id: vl1.Identity{Address: device}}
			s.marks.set(markKeepsStandby, c.isAGateway)
			if c.relaysHere {
				s.reach.NoteKeepalive(false, w.now-25_000)
			}
			if w.otherRootReplacesStandby(s) {
				percent += 100.0 / devices
			}
		}
		if math.Abs(percent-c.percent) > 2 {
			t.Errorf("%s: %.1f %% get no standby, want %.0f", c.name, percent, c.percent)
		}
	}
}

func TestADismissedStandbyEnds(t *testing.T) {
	for _, isParked := range []bool{false, true} {
		b := newBench(t)
		b.join(t, nil, &fsm.Set{Key: "feature_level", Value: "7"})
		r, s := b.w.root, &session{id: vl1.Identity{Address: 0x10_0000_0001}}
		before := r.peersHere()
		s.standby.Store(&standby{})
		r.sessions.insertForOther(s, math.MaxInt64)
		if isParked {
			b.w.park(s, &path{origin: b.froms[0]})
		}
		b.w.handleMessage(2, kindStandbyDismissed, peerFamily{peer: s.id.Address}.appendTo(nil))
		if r.peersHere() != before {
			t.Errorf("parked: %v; the standby is still there", isParked)
		}
	}
}
