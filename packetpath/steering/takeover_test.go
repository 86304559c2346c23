package steering

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/problem"
)

func TestOtherRootNotices(t *testing.T) {
	type verdict = packetpath.OtherRoot
	var (
		unknown     = verdict{}
		well        = verdict{Verdict: packetpath.RootWell, WasWell: true}
		neverHeard  = verdict{Verdict: packetpath.RootSilent}
		fellSilent  = verdict{Verdict: packetpath.RootSilent, WasWell: true}
		notRelaying = verdict{Verdict: packetpath.RootNotRelaying, WasWell: true}
	)
	for name, c := range map[string]struct {
		first, second verdict
		want          string
	}{
		"well":                     {well, well, ""},
		"not probed":               {unknown, unknown, ""},
		"no route to one family":   {well, neverHeard, ""},
		"one member died":          {well, fellSilent, "root 0000000b0b no longer answers at 192.0.2.2:9993"},
		"all died":                 {fellSilent, fellSilent, "answers at none of its addresses"},
		"dead before this started": {neverHeard, neverHeard, "answers at none of its addresses"},
		"does not relay":           {notRelaying, well, "answers at 192.0.2.1:9993, but does not relay"},
	} {
		c.first.Root, c.first.Endpoint = 0xb0b, netip.MustParseAddrPort("192.0.2.1:9993")
		c.second.Root, c.second.Endpoint = 0xb0b, netip.MustParseAddrPort("192.0.2.2:9993")
		got := problem.Texts(otherRootProblems([]verdict{c.first, c.second}, true))
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNoticeWithoutTakeover(t *testing.T) {
	got := problem.Texts(otherRootProblems([]packetpath.OtherRoot{{Root: 1, Verdict: packetpath.RootSilent}}, false))
	if len(got) != 1 || !strings.Contains(got[0], "rescue_rate is 0") {
		t.Errorf("notices %q do not say that nobody takes over", got)
	}
}

func TestCapacityProblems(t *testing.T) {
	for _, c := range []struct {
		isOverloaded bool
		slow         int
		want         []*problem.Kind
	}{
		{},
		{isOverloaded: true, want: []*problem.Kind{problem.MemberOverloaded}},
		{slow: 3, want: []*problem.Kind{problem.StandbysMissing}},
	} {
		if got := capacityProblems(c.isOverloaded, c.slow, 10); !slices.EqualFunc(got, c.want, problem.Problem.Is) {
			t.Errorf("overloaded %v, %d without a standby: %q", c.isOverloaded, c.slow, got)
		}
	}
}

func TestRepairProblems(t *testing.T) {
	if got := repairProblems(0, 0); len(got) > 0 {
		t.Errorf("no repair is overdue: %q", got)
	}
	got := repairProblems(3, 12_400*time.Millisecond)
	if len(got) != 1 || !got[0].Is(problem.RepairsOverdue) || !strings.Contains(got[0].Text, "up to 12s at this server (3 overdue)") {
		t.Errorf("three repairs are overdue: %q", got)
	}
}
