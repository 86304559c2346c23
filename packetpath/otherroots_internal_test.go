package packetpath

import "testing"

// Each letter is a probe: g is answered and relayed, a is only answered, and - is lost.
func TestVerdictOnAnotherRoot(t *testing.T) {
	for probes, want := range map[string]RootVerdict{
		"":          RootUnknown,
		"--":        RootUnknown,
		"g":         RootWell,
		"---":       RootSilent,
		"g--g--g--": RootWell,
		"g---":      RootSilent,
		"g---gg":    RootSilent,
		"g---gg-gg": RootSilent,
		"g---ggg":   RootWell,
		"gaagaa":    RootWell,
		"gaaa":      RootNotRelaying,
		"g-aa":      RootWell,
		"gaa-a":     RootNotRelaying,
		"gaaa---":   RootSilent,
		"gaaagg":    RootNotRelaying,
		"gaaaggg":   RootWell,
	} {
		var counts probeCounts
		got := RootUnknown
		for _, result := range probes {
			counts.count(result != '-', result == 'g')
			got = counts.judge(got)
		}
		if got != want {
			t.Errorf("after %q: verdict %d, want %d", probes, got, want)
		}
	}
}

func TestSincePulse(t *testing.T) {
	const wraps = 1 << 32
	for _, c := range []struct{ pulsed, now, want int64 }{
		{wraps + 1_000, wraps + 6_000, 5_000},
		{wraps - 1_000, wraps + 4_000, 5_000},
		{wraps + 1_003, wraps + 1_000, 0},
	} {
		var s session
		s.pulsed.Store(uint32(c.pulsed))
		if got := s.sincePulse(c.now); got != c.want {
			t.Errorf("pulse at %d, now %d: %d ms, want %d", c.pulsed, c.now, got, c.want)
		}
	}
}
