package controller

import (
	"maps"
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

func TestStats(t *testing.T) {
	var c Controller
	for _, ms := range []int64{-3, 50, 51, 900, 60_000} {
		c.counters.delay(ms)
	}
	d := c.Stats().PushDelay
	if d.Within != [...]uint64{2, 3, 3, 3, 4, 4, 4, 4} || d.Count != 5 || d.Sum != 61_001*time.Millisecond {
		t.Errorf("delays %+v", d)
	}
	const now = 1_700_000_000_000
	for i, v := range []struct {
		asked int64
		in    bool
	}{{now - 1000, true}, {now - 1000, false}, {now - onlineFor, true}, {now - 2*forgetAfter, true}} {
		q := &packetpath.NetworkRequest{Network: 1, Device: vl1.Identity{Address: vl1.Address(i + 1)}}
		c.devices.asked(q, v.asked).in.Store(v.in)
	}
	if n := c.devices.expire(now); n != 1 || c.devices.tree.Len() != 3 {
		t.Errorf("%d devices are online, %d are remembered", n, c.devices.tree.Len())
	}
}

// The devices of a question must fit into an answer to another member.
func TestMostSeenFitIntoAnAnswer(t *testing.T) {
	c := lone(t, new(time.Duration))
	for i := range 50_000 {
		q := &packetpath.NetworkRequest{Network: 1, Device: vl1.Identity{Address: vl1.Address(i + 1)}}
		c.devices.asked(q, 1)
	}
	for _, format := range []seenFormat{briefSeen, detailedSeen, flaggedSeen} {
		b, err := c.presence.seenHere("0000000000000001 0000000000 ffffffffff", format)
		if err != nil || len(b) > 1<<20 || len(b) < format.usual()*format.size {
			t.Errorf("%s: %d bytes, error %v", format.call, len(b), err)
		}
	}
}

func TestMembersReportTheOriginOfADevice(t *testing.T) {
	c := lone(t, new(time.Duration))
	home, relay := netip.MustParseAddr("203.0.113.7"), netip.MustParseAddr("198.51.100.1")
	for i, step := range []struct {
		source       netip.Addr
		direct       bool
		system       string
		wantFrom     netip.Addr
		wantedSystem string
	}{
		{relay, false, "", netip.Addr{}, ""},
		{home, true, "linux/x86_64", home, "linux/x86_64"},
		{relay, false, "\x1b[2J", home, "linux/x86_64"},
	} {
		q := &packetpath.NetworkRequest{Network: 1, System: step.system, Source: step.source, Direct: step.direct}
		q.Device.Address = 7
		c.devices.asked(q, 1)
		seen, _ := c.presence.seenHere("0000000000000001 0000000007 0000000007", detailedSeen)
		if got := maps.Collect(detailedSeen.decode(seen))[7]; got.From != step.wantFrom || got.System != step.wantedSystem {
			t.Errorf("after request %d: %+v", i, got)
		}
	}
}
