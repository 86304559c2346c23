package fsm_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// twoMembers returns a state in which the second member has probed the first. Both have two IPv4 ports and one IPv6 port.
func twoMembers(answered uint32) *fsm.State {
	s := &fsm.State{}
	s.Settings.MemberSuspectAfter = time.Hour
	for id := range table.MemberID(2) {
		v4, v6 := netip.AddrFrom4([4]byte{192, 0, 2, byte(id)}), netip.AddrFrom16([16]byte{0: 0xfd, 15: byte(id)})
		s.Members = append(s.Members, fsm.Member{
			ID: id + 1, Status: fsm.StatusUp, Planet4: 1, Planet6: 1,
			Endpoints: []netip.AddrPort{netip.AddrPortFrom(v4, 9993), netip.AddrPortFrom(v4, 443), netip.AddrPortFrom(v6, 9993)},
		})
	}
	s.Members[1].Health = &fsm.HealthReport{Probes: []fsm.Probe{{Member: 1, Asked: 0b111, Answered: answered}}}
	return s
}

func noteEndpoints(s *fsm.State, m *fsm.Member, verdict fsm.Verdict, endpoints int) {
	var notes []fsm.EndpointNote
	for _, e := range m.Endpoints[:endpoints] {
		notes = append(notes, fsm.EndpointNote{Endpoint: e, Verdict: verdict})
	}
	if c := s.NoteEndpoints(m.ID, notes); c != nil {
		s.Records = s.Records.With(c.Changes...)
	}
}

func TestUnreachedEndpoints(t *testing.T) {
	for name, c := range map[string]struct {
		answered  uint32
		verdict   fsm.Verdict
		endpoints int
		age       time.Duration
		want      uint32
		closed4   bool
	}{
		"all answer":               {answered: 0b111},
		"probes alone":             {answered: 0b100, want: 0b011, closed4: true},
		"one port":                 {0b111, fsm.EndpointClosed, 1, 0, 0b001, false},
		"one family":               {0b111, fsm.EndpointClosed, 2, 0, 0b011, true},
		"clients outweigh probes":  {0, fsm.EndpointNoProbe, 2, 0, 0b100, false},
		"an old note, and answers": {0b110, fsm.EndpointClosed, 2, fsm.ClosedAtLeast, 0b001, false},
		"only members get in":      {0b111, fsm.EndpointNoClient, 2, fsm.ClosedAtLeast, 0b011, true},
		"that was long ago":        {0b111, fsm.EndpointNoClient, 2, fsm.NoClientFor, 0, false},
	} {
		s := twoMembers(c.answered)
		m := &s.Members[0]
		s.HealthTime = c.age.Milliseconds()
		noteEndpoints(s, m, c.verdict, c.endpoints)
		if got := s.Unreached(m); got != c.want || s.ClosedIn(m, false) != c.closed4 {
			t.Errorf("%s: unreached %03b, closed in IPv4 %v", name, got, s.ClosedIn(m, false))
		}
		if n := testing.AllocsPerRun(1, func() { s.ClosedIn(m, false) }); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func TestLastMemberIsNeverClosed(t *testing.T) {
	for name, change := range map[string]func(*fsm.State, *fsm.Member){
		"down":        func(_ *fsm.State, o *fsm.Member) { o.Status = fsm.StatusDown },
		"drained":     func(_ *fsm.State, o *fsm.Member) { o.Drain = fsm.DrainOperator },
		"unpublished": func(_ *fsm.State, o *fsm.Member) { o.Planet4 = 0 },
		"closed":      func(s *fsm.State, o *fsm.Member) { noteEndpoints(s, o, fsm.EndpointClosed, 2) },
	} {
		s := twoMembers(0)
		noteEndpoints(s, &s.Members[0], fsm.EndpointClosed, 3)
		change(s, &s.Members[1])
		if s.ClosedIn(&s.Members[0], false) || s.Unreached(&s.Members[0]) != 0b111 {
			t.Errorf("the other member is %s, and this one takes no clients, or is not reported", name)
		}
	}
}
