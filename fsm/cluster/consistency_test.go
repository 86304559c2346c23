package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
)

func list(at ...fsm.IndexedHash) []fsm.IndexedHash { return at }

func hashAt(index uint64, b byte) fsm.IndexedHash {
	return fsm.IndexedHash{Index: index, Hash: fsm.Hash{b}}
}

func TestCompare(t *testing.T) {
	for name, row := range map[string]struct {
		mine, theirs []fsm.IndexedHash
		index        uint64
		differs      bool
	}{
		"nothing":            {nil, nil, 0, false},
		"nothing in common":  {list(hashAt(256, 1)), list(hashAt(512, 2), hashAt(768, 3)), 0, false},
		"equal":              {list(hashAt(256, 1), hashAt(512, 2)), list(hashAt(256, 1), hashAt(512, 2)), 512, false},
		"behind":             {list(hashAt(256, 1), hashAt(512, 2)), list(hashAt(512, 2), hashAt(768, 3), hashAt(1024, 4)), 512, false},
		"ahead":              {list(hashAt(512, 2), hashAt(768, 3)), list(hashAt(256, 1), hashAt(512, 2)), 512, false},
		"different":          {list(hashAt(256, 1), hashAt(512, 9)), list(hashAt(256, 1), hashAt(512, 2)), 512, true},
		"different once":     {list(hashAt(256, 9), hashAt(512, 2)), list(hashAt(256, 1), hashAt(512, 2)), 512, false},
		"different, gaps":    {list(hashAt(256, 9), hashAt(768, 2)), list(hashAt(256, 1), hashAt(512, 2)), 256, true},
		"leader knows none":  {list(hashAt(256, 9)), nil, 0, false},
		"different at last":  {list(hashAt(256, 1), hashAt(512, 9)), list(hashAt(512, 2), hashAt(768, 3)), 512, true},
		"everything is zero": {list(hashAt(256, 0)), list(hashAt(256, 0)), 256, false},
	} {
		got := compare(row.mine, row.theirs)
		if got.Index != row.index || got.Differs() != row.differs {
			t.Errorf("%s: at %d, differs %v; want %d, %v", name, got.Index, got.Differs(), row.index, row.differs)
		}
	}
}

// TestConsistencyChecker: a follower whose state differs raises the alarm, and gives the leadership away if it gets it.
// Only a comparison with equal hashes ends the alarm.
func TestConsistencyChecker(t *testing.T) {
	var leads bool
	var alarms []Comparison
	var yields int
	theirs, err := hashes{build.Current().Version, list(hashAt(256, 1))}, error(nil)
	c := &ConsistencyChecker{
		leads: func() bool { return leads }, mine: func() []fsm.IndexedHash { return list(hashAt(256, 9), hashAt(512, 2)) },
		leader: func(context.Context) (hashes, error) {
			b, jerr := json.Marshal(theirs) // as it crosses the wire
			if jerr != nil {
				t.Fatal(jerr)
			}
			var over hashes
			jerr = json.Unmarshal(b, &over)
			return over, errors.Join(err, jerr)
		},
		yield: func(context.Context) { yields++ },
		alarm: func(d Comparison) { alarms = append(alarms, d) },
	}
	step := func(what string, wantDiffers bool, wantAlarms, wantYields int) {
		t.Helper()
		c.check(t.Context())
		if got := c.latest.Load().Differs(); got != wantDiffers || len(alarms) != wantAlarms || yields != wantYields {
			t.Errorf("%s: differs %v, %d alarms, yielded %d times; want %v, %d, %d", what, got, len(alarms), yields, wantDiffers, wantAlarms, wantYields)
		}
	}
	theirs.Version = "another"
	step("another version", false, 0, 0)
	theirs.Version = build.Current().Version
	step("differs", true, 1, 0)
	if p := c.Problem(); !strings.Contains(p, "state differs from the leader's at index 256: 0900000") {
		t.Errorf("problem: %s", p)
	}
	err = errors.New("no leader")
	step("no leader", true, 1, 0)
	leads = true
	step("leads", true, 1, 1)
	leads, err = false, nil
	theirs.Hashes = list(hashAt(768, 1))
	step("nothing in common", true, 1, 1)
	theirs.Hashes = list(hashAt(512, 2))
	step("equal", false, 1, 1)
	leads = true
	step("leads, well", false, 1, 1)
}
