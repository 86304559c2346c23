package steer_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
)

// measuredPeer is a peer in Paris at member 3. Members 1 to 3 have measured the given round trips in ms; 0: the member has not.
func measuredPeer(ms ...uint32) steer.Peer {
	p := paris()
	p.Probed = true
	for i, rtt := range ms {
		if rtt != 0 {
			p.RTT = append(p.RTT, geo.RTT{Member: uint16(i + 1), N: 3, Micros: rtt * 1000, At: p.Now})
		}
	}
	return p
}

func TestMovesOfMeasuredPeers(t *testing.T) {
	type change func(*steer.Peer, []steer.Member)
	nothing := func(*steer.Peer, []steer.Member) {}
	justMoved := func(p *steer.Peer, _ []steer.Member) { p.At, p.Since, p.Moves, p.From = p.Now-40, p.Now-39, 1, 2 }
	returned := func(secondsAgo uint32, spread, moves uint8) change {
		return func(p *steer.Peer, ms []steer.Member) {
			p.At, p.Moves, p.From, p.Spread, ms[0].Returned = p.Now-100, moves, 1, spread, p.Now-secondsAgo
		}
	}
	for _, c := range []struct {
		name    string
		ms      []uint32
		change  change
		target  uint16
		reason  steer.Reason
		awaited []uint16
	}{
		{"a position moves nobody", nil, nothing, 0, steer.StayUnmeasured, []uint16{1, 2, 3}},
		{"nor does the wider area", nil, func(p *steer.Peer, _ []steer.Member) {
			p.Wide = measuredPeer(9, 80, 200).RTT
		}, 0, steer.StayUnmeasured, []uint16{1, 2, 3}},
		{"a drain cannot wait", nil, func(_ *steer.Peer, ms []steer.Member) { ms[2].Draining = true }, 1, steer.MoveDrain, nil},
		{"it places itself", nil, func(p *steer.Peer, _ []steer.Member) { p.Family = steer.FamilyF4 }, 0, steer.StaySelfPlacing, nil},
		{"its member is not the best just because it has measured", []uint32{0, 0, 272}, nothing, 0, steer.StayUnmeasured, []uint16{1, 2}},
		{"no member can be nearer", []uint32{0, 0, 8}, nothing, 0, steer.StayBest, nil},
		{"a failed probe holds up no other", []uint32{0, 80, 200}, nothing, 2, steer.MoveCost, []uint16{1}},
		{"a wrong position is outvoted", []uint32{170, 240, 20}, nothing, 0, steer.StayBest, nil},
		{"a first move for 3 ms", []uint32{20, 90, 23}, nothing, 1, steer.MoveCost, nil},
		{"but not for 1", []uint32{20, 90, 21}, nothing, 0, steer.StayMargin, nil},
		{"no noise hides a gain of half", []uint32{20, 90, 200}, func(p *steer.Peer, _ []steer.Member) {
			p.RTT[0].Dev = 90_000
		}, 1, steer.MoveCost, nil},
		{"a small gain waits for the dwell time", []uint32{20, 90, 40}, justMoved, 0, steer.StayDwell, nil},
		{"a clear gain does not", []uint32{20, 90, 50}, justMoved, 1, steer.MoveCost, nil},
		{"but it does after a failed handoff", []uint32{20, 90, 200}, func(p *steer.Peer, _ []steer.Member) {
			p.At, p.Fails, p.Failed = p.Now-100, 1, 2
		}, 0, steer.StayDwell, nil},
		{"a client that has restarted moves as a new one", []uint32{20, 90, 27}, func(p *steer.Peer, _ []steer.Member) {
			p.At, p.Since, p.Moves, p.From = p.Now-100, p.Now-1, 1, 1
		}, 1, steer.MoveCost, nil},
		{"a member has just returned", []uint32{20, 90, 30}, returned(9, 0, 1), 0, steer.StaySettling, nil},
		{"the first peers come back", []uint32{20, 90, 30}, returned(10, 0, 1), 1, steer.MoveCost, nil},
		{"the last ones wait", []uint32{20, 90, 30}, returned(38, 255, 1), 0, steer.StaySettling, nil},
		{"and come back", []uint32{20, 90, 30}, returned(40, 255, 1), 1, steer.MoveCost, nil},
		{"but later if the member keeps failing", []uint32{20, 90, 30}, returned(40, 255, 3), 0, steer.StaySettling, nil},
	} {
		p, members := measuredPeer(c.ms...), cluster()
		c.change(&p, members)
		table := steer.Compile(steer.DefaultParams(), members)
		d, awaited := table.Decide(&p), table.Explain(&p).Awaited
		if d.Target != c.target || d.Reason != c.reason || !slices.Equal(awaited, c.awaited) {
			t.Errorf("%s: to %d, %q, waits for %v; want %d, %q, %v", c.name, d.Target, d.Reason, awaited, c.target, c.reason, c.awaited)
		}
	}
}

func TestRivals(t *testing.T) {
	for _, c := range []struct {
		name   string
		ms     int
		change func(*steer.Peer, []steer.Member)
		want   []uint16
	}{
		{"positions exclude no member", 11, func(*steer.Peer, []steer.Member) {}, []uint16{1, 2}},
		{"no member can gain the margin", 10, func(*steer.Peer, []steer.Member) {}, nil},
		{"unless its member is overloaded", 1, func(_ *steer.Peer, ms []steer.Member) { ms[2].Load = 900 }, []uint16{1, 2}},
		{"one is down", 200, func(_ *steer.Peer, ms []steer.Member) { ms[0].Up = false }, []uint16{2}},
		{"one is not in its planet", 200, func(_ *steer.Peer, ms []steer.Member) { ms[1].Planet4 = 101 }, []uint16{1}},
		{"it places itself", 200, func(p *steer.Peer, _ []steer.Member) { p.Family = steer.FamilyF3 }, nil},
	} {
		p, members := paris(), cluster()
		c.change(&p, members)
		got := steer.Compile(steer.DefaultParams(), members).Rivals(nil, &p, time.Duration(c.ms)*time.Millisecond)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestUnknownCostsAreMarked(t *testing.T) {
	p := measuredPeer(0, 0, 200)
	p.Unit = geo.Unit{}
	for _, terms := range steer.Compile(steer.DefaultParams(), cluster()).Explain(&p).Members {
		if terms.Unknown == (terms.Member == 3) {
			t.Errorf("%+v", terms)
		}
	}
}
