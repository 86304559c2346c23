package limiter

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

func TestLimitHits(t *testing.T) {
	type refusal struct {
		at     int64
		device vl1.Address
	}
	for name, c := range map[string]struct {
		refusals []refusal
		now      int64
		want     string
	}{
		"nothing":               {nil, 0, ""},
		"one":                   {[]refusal{{0, 1}}, hitMemory - 1, "1 s: 1"},
		"a minute later":        {[]refusal{{0, 1}}, hitMemory, ""},
		"one sample a second":   {[]refusal{{0, 1}, {999, 2}, {1000, 3}}, 1000, "2 s: 3 1"},
		"a source counts once":  {[]refusal{{0, 1}, {1000, 2}, {2000, 3}, {3000, 2}}, 3000, "4 s: 2 3 1"},
		"the oldest makes room": {[]refusal{{0, 1}, {1000, 2}, {2000, 3}, {3000, 4}, {4000, 5}}, 4000, "5 s: 5 4 3 2"},
		"sources expire singly": {[]refusal{{0, 1}, {30_000, 2}}, hitMemory, "2 s: 2"},
		"after a quiet minute":  {[]refusal{{0, 1}, {1000, 1}, {1000 + hitMemory, 1}}, 1000 + hitMemory, "1 s: 1"},
	} {
		var hits LimitHits
		for _, r := range c.refusals {
			hits.Note(LimitWhois, LimitSource{Device: r.device}, r.at)
		}
		got := ""
		for _, hit := range hits.Recent(c.now) {
			got += fmt.Sprintf("%d s:", hit.Seconds)
			for _, s := range hit.Sources {
				got += fmt.Sprintf(" %d", uint64(s.Device))
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestLimitHitsAllocateNothing(t *testing.T) {
	var hits LimitHits
	now, source := int64(0), LimitSource{IP: netip.MustParseAddr("2001:db8::1")}
	allocations := testing.AllocsPerRun(100, func() {
		now += hitSampleEvery
		hits.Note(LimitRekeys, source, now)
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func BenchmarkLimitHitsInAFlood(b *testing.B) {
	var hits LimitHits
	source := LimitSource{IP: netip.MustParseAddr("192.0.2.1")}
	b.ReportAllocs()
	for b.Loop() {
		hits.Note(LimitRekeys, source, 1)
	}
}
