package packetpath

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/table"
)

func TestMayBeCutOff(t *testing.T) {
	const now = 100_000
	via := origin{addr: netip.MustParseAddrPort("192.0.2.1:9993")}
	for _, c := range []struct {
		name       string
		around     surroundings
		answeredMs int64
		want       bool
	}{
		{"all are silent", surroundings{silent: []table.MemberID{2, 3}, via: via}, now - 2500, true},
		{"one member is heard", surroundings{silent: []table.MemberID{2}, via: via}, now - 2500, false},
		{"the other root answers", surroundings{silent: []table.MemberID{2, 3}, via: via}, now - 1000, false},
		{"there is no other root, or it has its verdict", surroundings{silent: []table.MemberID{2, 3}}, now - 2500, false},
	} {
		if got := mayBeCutOff(2, &c.around, c.answeredMs, now); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}
