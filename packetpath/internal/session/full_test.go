package session

import (
	"net/netip"
	"slices"
	"testing"
)

func TestWhichPathAFullSessionReplaces(t *testing.T) {
	const now, recent = 1_000_000, 100
	type path struct {
		silence             int64
		isConfirmed, isMain bool
	}
	var (
		challenged    = path{silence: recent}
		neverAnswered = path{silence: ProvedFor + 1}
		idle          = path{silence: PathStale + 1, isConfirmed: true}
		idleMain      = path{silence: PathStale + 1, isConfirmed: true, isMain: true}
		inUse         = path{silence: PathStale, isConfirmed: true}
	)
	for _, c := range []struct {
		name           string
		replaced, kept path
	}{
		{"one that never answered, before an idle one", neverAnswered, idle},
		{"an idle one, before one whose answer may be on the way", idle, challenged},
		{"new sources replace no path in use", challenged, inUse},
		{"nor the main path", challenged, idleMain},
		{"of two idle ones, the older", path{silence: 2 * PathStale, isConfirmed: true}, idle},
	} {
		var s Session
		origin := func(i int) Origin {
			return Origin{Addr: netip.AddrPortFrom(netip.MustParseAddr("192.0.2.8"), uint16(40000+i))}
		}
		all := append(slices.Repeat([]path{{isConfirmed: true}}, MaxPaths-2), c.kept, c.replaced)
		for i, p := range all {
			at := s.add(origin(i))
			at.Heard.Store(now - p.silence)
			at.Confirmed.Store(p.isConfirmed)
			if p.isMain {
				s.Main[0].Store(at)
			}
		}

		s.pathOrNew(origin(MaxPaths), now)
		if s.Find(origin(MaxPaths-1)) != nil || s.Find(origin(MaxPaths-2)) == nil {
			t.Errorf("%s: another path was replaced", c.name)
		}
	}
}
