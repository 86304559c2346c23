package recovery

import (
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestEachReasonHasARule(t *testing.T) {
	names, numbers := map[string]bool{}, map[byte]bool{}
	for r := range All.Each {
		rule := r.Rule()
		if rule.Name == "" || rule.Sign == "" || names[rule.Name] || numbers[rule.number] {
			t.Errorf("reason %d lacks its sign, or its own name and number: %+v", r, rule)
		}
		if isFailure := rule.Scope != OneDevice; isFailure != OfFailures.Has(r) {
			t.Errorf("%v has the scope %d, which does not fit its place among the reasons", r, rule.Scope)
		}
		names[rule.Name], numbers[rule.number] = true, true
	}
}

// TestManual compares the manual's table with the rules; UPDATE_DOCS=1 rewrites it.
func TestManual(t *testing.T) {
	lanes := map[Lane]string{Unserved: "first", DirectPath: "second", Network: "third", Precaution: "last"}
	rows := [][]string{{"reason", "sign", "queue"}}
	for r := range All.Each {
		rows = append(rows, []string{"`" + r.String() + "`", r.Rule().Sign, lanes[r.Rule().Lane]})
	}
	testenv.CheckTable(t, "internals/reachability.md", "packetpath/internal/recovery/reasons.go", rows)
}
