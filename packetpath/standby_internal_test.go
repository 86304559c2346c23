package packetpath

import (
	"bufio"
	"bytes"
	"math"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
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

// A member that was asked to be the standby of a device may get that device itself a moment later.
func TestUpgradeKeepsTheSessionOfAFormerStandby(t *testing.T) {
	for _, c := range []struct {
		name            string
		loggedAt        table.MemberID
		standbyAnswered bool
		want            byte // 0: no record
	}{
		{name: "the device has come here", loggedAt: 1, want: recordSession},
		{name: "the same, after it has answered the standby", loggedAt: 1, standbyAnswered: true, want: recordSession},
		{name: "it is at the other member", loggedAt: 2, standbyAnswered: true, want: recordStandby},
		{name: "the same, before it has answered", loggedAt: 2},
	} {
		b := newBench(t)
		s := b.w.root.sessions.get(b.frame.Source())
		b.join(t, fsm.Changes{{Address: s.id.Address, Key: s.id.Key, HasKey: true, V4: b.froms[0].addr, Member: c.loggedAt, Epoch: 1}})
		sb := &standby{}
		if c.standbyAnswered {
			sb.at.Store(&path{origin: b.froms[0]})
		}
		s.standby.Store(sb)
		var export bytes.Buffer
		out := &exporter{Writer: bufio.NewWriter(&export), root: b.w.root}
		out.session(s)
		if err := out.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, _ := export.ReadByte(); got != c.want {
			t.Errorf("%s: a record of kind %d, want %d", c.name, got, c.want)
		}
	}
}
