package e2e

import (
	"strings"
	"testing"
	"time"
)

// TestClassify gives the model short histories of an object that begins with a=0 b=0 at revision 1.
func TestClassify(t *testing.T) {
	write := func(client int, start, end time.Duration, a, b string, o outcome) *operation {
		return &operation{kind: kindChange, client: client, start: start, end: end, sets: values{a, b}, outcome: o}
	}
	see := func(k kind, at time.Duration, a, b string, revision uint64) *operation {
		return &operation{kind: k, start: at, end: at + 1, seen: record{values{a, b}, revision}}
	}
	provided := func(a string, op *operation) *operation {
		op.requires = a
		return op
	}
	answered := write(0, 1, 2, "1", "", done)
	answered.answered = true

	for name, tc := range map[string]struct {
		history []*operation
		want    Violation
	}{
		"concurrent changes in either order": {
			[]*operation{write(0, 1, 4, "1", "", done), write(1, 2, 3, "2", "", done), see(kindRead, 5, "1", "0", 3)}, "",
		},
		"nothing to do":             {[]*operation{write(0, 1, 2, "0", "", done), see(kindRead, 3, "0", "0", 1)}, ""},
		"unknown and never applied": {[]*operation{write(0, 1, 2, "1", "", unknown), see(kindFinalRead, 3, "0", "0", 1)}, ""},
		"unknown and applied late": {
			[]*operation{write(0, 1, 2, "1", "", unknown), write(1, 3, 4, "2", "", done), see(kindFinalRead, 5, "1", "0", 3)}, "",
		},
		"unknown and applied twice": {
			[]*operation{write(0, 1, 2, "1", "", unknown), write(1, 3, 4, "2", "", done), see(kindFinalRead, 5, "1", "0", 4)}, AppliedTwice,
		},
		"refused and applied": {
			[]*operation{provided("9", write(0, 1, 2, "1", "", refused)), see(kindFinalRead, 3, "1", "0", 2)}, AppliedTwice,
		},
		"failed and applied": {[]*operation{write(0, 1, 2, "1", "", failed), see(kindFinalRead, 3, "1", "0", 2)}, AppliedTwice},
		"one field undoes the other": {
			[]*operation{write(0, 1, 3, "1", "", done), write(1, 2, 4, "", "1", done), see(kindFinalRead, 5, "0", "1", 3)}, FieldUndone,
		},
		"stale read": {
			[]*operation{write(0, 1, 2, "1", "", done), see(kindRead, 3, "0", "0", 1), see(kindFinalRead, 5, "1", "0", 2)}, StaleRead,
		},
		"acknowledged and lost":      {[]*operation{write(0, 1, 2, "1", "", done), see(kindFinalRead, 3, "0", "0", 1)}, NoOrder},
		"answer shows the old state": {[]*operation{answered, see(kindAnswer, 1, "0", "0", 1)}, NoOrder},
		"refused without a reason":   {[]*operation{write(0, 1, 2, "1", "", refused)}, NoOrder},
		"one of two competitors wins": {
			[]*operation{provided("0", write(0, 1, 3, "1", "", refused)), provided("0", write(1, 2, 4, "2", "", done))}, "",
		},
		"both competitors win": {
			[]*operation{provided("0", write(0, 1, 3, "1", "", done)), provided("0", write(1, 2, 4, "2", "", done))}, NoOrder,
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := &object{name: "object", fields: []string{"a", "b"}, initial: record{values{"0", "0"}, 1}}
			for _, op := range tc.history {
				op.object = o
			}
			got, evidence := classify(o, tc.history)
			if got != tc.want {
				t.Fatalf("classify = %q, want %q", got, tc.want)
			}
			if got != "" && !strings.Contains(evidence.explain(), "does not allow") {
				t.Errorf("explain = %q, want the operation that does not fit", evidence.explain())
			}
		})
	}
}
