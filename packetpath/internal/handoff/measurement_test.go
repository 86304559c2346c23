package handoff

import (
	"net/netip"
	"testing"

	"github.com/rootd/rootd/geo"
)

func TestTally(t *testing.T) {
	for _, c := range []struct {
		name    string
		samples []int64
		want    geo.RTT
		steady  bool
	}{
		{"no answer", nil, geo.RTT{}, false},
		{"one sample", []int64{40}, geo.RTT{N: 1, Micros: 40_000}, false},
		{"equal samples", []int64{40, 40, 40}, geo.RTT{N: 3, Micros: 40_000}, true},
		{"the radio wakes up", []int64{300, 42, 40}, geo.RTT{N: 3, Micros: 40_000, Dev: 1_000}, true},
		{"a queue fills", []int64{40, 240, 140}, geo.RTT{N: 3, Micros: 40_000, Dev: 50_000}, false},
		{"and empties", []int64{40, 240, 140, 41}, geo.RTT{N: 4, Micros: 40_000, Dev: 500}, true},
	} {
		var got tally
		for _, ms := range c.samples {
			got.add(ms)
		}
		if got.row() != c.want || got.isSteady() != c.steady {
			t.Errorf("%s: %+v, steady: %v; want %+v, %v", c.name, got.row(), got.isSteady(), c.want, c.steady)
		}
	}
}

func TestProbeSeries(t *testing.T) {
	for _, c := range []struct {
		name        string
		probes      int
		samples     []int64
		sinceLastMs int64
		wants, over bool
	}{
		{"at the start", 0, nil, 0, true, false},
		{"the first probes overlap", 2, nil, probeGap, true, false},
		{"answers may be on their way", 3, []int64{400}, probeGap, false, false},
		{"they are lost", 3, []int64{400}, probeTimeout, true, false},
		{"the samples agree", 3, []int64{40, 41, 90}, probeGap, false, true},
		{"the samples disagree", 3, []int64{40, 70, 90}, probeGap, true, false},
		{"the last answers may be on their way", 6, nil, probeGap, false, false},
		{"nothing gets through", 6, nil, probeTimeout, false, true},
		{"the samples never agree", 6, []int64{40, 50, 60, 70, 80, 90}, probeGap, false, true},
	} {
		s := probeSeries{probes: c.probes}
		for _, ms := range c.samples {
			s.add(ms)
		}
		if wants, over := s.wantsProbe(c.sinceLastMs), s.isOver(c.sinceLastMs); wants != c.wants || over != c.over {
			t.Errorf("%s: wants a probe: %v, is over: %v", c.name, wants, over)
		}
	}
}

const measuredAt = 1_000_000

// measuredPeer is a peer at member 1, just after members 1 to 3 have measured it.
func measuredPeer() (*measurement, *situation) {
	area, _ := geo.Areas(netip.MustParseAddr("192.0.2.1"))
	m := &measurement{area: area}
	for member, ms := range []uint32{30, 90, 200} {
		m.rows = append(m.rows, geo.RTT{Member: uint16(member + 1), N: 3, Micros: ms * 1000, At: measuredAt})
	}
	return m, &situation{now: measuredAt, area: area, member: 1, rttMs: 30, rivals: []uint16{2, 3}, lifetime: 86_400}
}

func TestMeasurementIsDue(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*measurement, *situation)
		due    bool
	}{
		{"nothing has changed", func(_ *measurement, s *situation) { s.now += s.lifetime - 1 }, false},
		{"it is old", func(_ *measurement, s *situation) { s.now += s.lifetime }, true},
		{"a new address", func(_ *measurement, s *situation) { s.area, _ = geo.Areas(netip.MustParseAddr("192.0.3.1")) }, true},
		{"a member has gone", func(_ *measurement, s *situation) { s.rivals = s.rivals[:1] }, false},
		{"a member has come", func(_ *measurement, s *situation) { s.rivals = append(s.rivals, 4) }, true},
		{"a member has come while another fails", func(m *measurement, s *situation) { m.failures, s.rivals = 9, []uint16{4} }, true},
		{"it has just failed", func(m *measurement, s *situation) { m.failures, s.now = 1, s.now+14 }, false},
		{"it failed a while ago", func(m *measurement, s *situation) { m.failures, s.now = 1, s.now+15 }, true},
		{"it keeps failing", func(m *measurement, s *situation) { m.failures, s.now = 100, s.now+3599 }, false},
		{"the route is longer now", func(_ *measurement, s *situation) { s.rttMs, s.now = 51, s.now+driftPause }, true},
		{"the route is a little longer", func(_ *measurement, s *situation) { s.rttMs, s.now = 50, s.now+driftPause }, false},
		{"the line is noisy", func(_ *measurement, s *situation) { s.rttMs, s.now = 300, s.now+driftPause-1 }, false},
	} {
		m, s := measuredPeer()
		c.change(m, s)
		if due := m.isDue(s); due != c.due {
			t.Errorf("%s: due is %v", c.name, due)
		}
	}
	if _, s := measuredPeer(); !(*measurement)(nil).isDue(s) {
		t.Error("a new peer is not due")
	}
}

func TestAdoptRows(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(logged []geo.RTT, s *situation)
		rows   int
	}{
		{"they fit", func([]geo.RTT, *situation) {}, 3},
		{"a member is down", func(_ []geo.RTT, s *situation) { s.rivals = s.rivals[:1] }, 3},
		{"the peer is elsewhere", func(_ []geo.RTT, s *situation) { s.rttMs = 41 }, 0},
		{"they are old", func(_ []geo.RTT, s *situation) { s.now += s.lifetime }, 0},
		{"a rival is missing", func(_ []geo.RTT, s *situation) { s.rivals = append(s.rivals, 4) }, 0},
		{"the peer's member is missing", func(_ []geo.RTT, s *situation) { s.member = 4 }, 0},
		{"a rival has measured another peer", func(logged []geo.RTT, _ *situation) { logged[2].At -= 61 }, 0},
		{"so has a member that is down", func(logged []geo.RTT, s *situation) { logged[2].At, s.rivals = 1, s.rivals[:1] }, 2},
	} {
		m, s := measuredPeer()
		c.change(m.rows, s)
		if rows := adoptRows(m.rows, nil, s); len(rows) != c.rows {
			t.Errorf("%s: %+v, want %d rows", c.name, rows, c.rows)
		}
	}
	if m, s := measuredPeer(); adoptRows(m.rows, m, s) != nil {
		t.Error("a measurement replaces itself")
	}
}
