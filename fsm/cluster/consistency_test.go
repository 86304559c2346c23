package cluster

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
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

func TestJudge(t *testing.T) {
	voter := func(name string, hashes ...fsm.IndexedHash) ballot { return ballot{name, true, hashes} }
	standby := func(name string, hashes ...fsm.IndexedHash) ballot { return ballot{name, false, hashes} }
	right, wrong, third := hashAt(10, 1), hashAt(10, 2), hashAt(10, 3)
	for name, row := range map[string]struct {
		own      ballot
		others   []ballot
		voters   int
		index    uint64
		outvoted bool
		disputes string
	}{
		"all agree":               {voter("a", right), []ballot{voter("b", right), voter("c", right)}, 3, 10, false, ""},
		"this one differs":        {voter("a", wrong), []ballot{voter("b", right), voter("c", right)}, 3, 10, true, ""},
		"another one differs":     {voter("a", right), []ballot{voter("b", wrong), voter("c", right)}, 3, 10, false, ""},
		"the third is down":       {voter("a", wrong), []ballot{voter("b", right)}, 3, 10, false, "b"},
		"all differ":              {voter("a", wrong), []ballot{voter("b", right), voter("c", third)}, 3, 10, false, "b c"},
		"two voters":              {voter("a", wrong), []ballot{voter("b", right), standby("c", right)}, 2, 10, false, "b"},
		"two of five":             {voter("a", wrong), []ballot{voter("b", right), voter("c", right)}, 5, 10, false, "b c"},
		"standbys do not outvote": {voter("a", right), []ballot{standby("b", wrong), standby("c", wrong)}, 1, 10, false, ""},
		"a standby is outvoted":   {standby("a", wrong), []ballot{voter("b", right)}, 1, 10, true, ""},
		"nobody answers":          {voter("a", right), nil, 3, 0, false, ""},
		"nothing in common":       {voter("a", hashAt(5, 2)), []ballot{voter("b", right), voter("c", right)}, 3, 0, false, ""},
		"the others lag":          {voter("a", wrong, hashAt(11, 2)), []ballot{voter("b", right), voter("c", right)}, 3, 10, true, ""},
		"equal again":             {voter("a", hashAt(9, 2), right), []ballot{voter("b", hashAt(9, 1), right)}, 2, 10, false, ""},
		"equal before":            {voter("a", hashAt(9, 1), wrong), []ballot{voter("b", hashAt(9, 1), right)}, 2, 10, false, "b"},
	} {
		v := judge(row.own, row.others, row.voters)
		differs := row.outvoted || row.disputes != ""
		if v.Index != row.index || v.outvoted != row.outvoted || strings.Join(v.disputes, " ") != row.disputes || v.Differs() != differs {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
