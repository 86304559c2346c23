package packetpath

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
)

func TestMayBeCutOff(t *testing.T) {
	const now = 100_000
	via := session.Origin{Addr: netip.MustParseAddrPort("192.0.2.1:9993")}
	for _, c := range []struct {
		name       string
		around     core.Surroundings
		answeredMs int64
		want       bool
	}{
		{"all are silent", core.Surroundings{Silent: []table.MemberID{2, 3}, Via: via}, now - 2500, true},
		{"one member is heard", core.Surroundings{Silent: []table.MemberID{2}, Via: via}, now - 2500, false},
		{"the other root answers", core.Surroundings{Silent: []table.MemberID{2, 3}, Via: via}, now - 1000, false},
		{"there is no other root, or it has its verdict", core.Surroundings{Silent: []table.MemberID{2, 3}}, now - 2500, false},
	} {
		if got := mayBeCutOff(2, &c.around, c.answeredMs, now); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}

func TestSilenceOfAMember(t *testing.T) {
	for _, c := range []struct {
		silence     silence
		apart, lost bool
	}{
		{silence{ticks: 4, othersAsked: true}, false, false},
		{silence{ticks: 5, othersAsked: true}, true, false},
		{silence{ticks: 10, othersAsked: true}, true, true},
		{silence{ticks: 24}, true, false},
		{silence{ticks: 25}, true, true},
		{silence{ticks: 100, mayBeLoss: true, othersAsked: true}, false, false},
		{silence{ticks: 100, witnessed: true, othersAsked: true}, false, false},
	} {
		if apart, lost := c.silence.isApart(), c.silence.isLost(); apart != c.apart || lost != c.lost {
			t.Errorf("%+v: apart %v and lost %v, want %v and %v", c.silence, apart, lost, c.apart, c.lost)
		}
	}
}
