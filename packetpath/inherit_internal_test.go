package packetpath

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
)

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
		s := b.w.Sessions.Get(b.frame.Source())
		b.join(t, fsm.Changes{{Address: s.ID.Address, Key: s.ID.Key, HasKey: true, V4: b.froms[0].Addr, Member: c.loggedAt, Epoch: 1}})
		sb := &session.Standby{}
		if c.standbyAnswered {
			sb.At.Store(&session.Path{Origin: b.froms[0]})
		}
		s.Standby.Store(sb)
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
