package recovery

import (
	"fmt"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestEachReasonHasARule(t *testing.T) {
	names := map[string]bool{}
	for r := range All.Each {
		rule := r.Rule()
		if rule.Name == "" || rule.Sign == "" || names[rule.Name] {
			t.Errorf("reason %d lacks its own name, or its sign: %+v", r, rule)
		}
		names[rule.Name] = true
	}
	if got := ReasonOf(byte(reasonCount)); got != PassedOn {
		t.Errorf("the reason of a later version becomes %v, want %v", got, PassedOn)
	}
}

// TestManual compares the manual's table with the rules; UPDATE_DOCS=1 rewrites it.
func TestManual(t *testing.T) {
	actors := map[Actor]string{ItsMember: "its member", ItsSuccessor: "its standby or successor", AnyMember: "the member with that path"}
	methods := map[Method]string{AskFirst: "asks first", AtOnce: "at once", Offer: "offer"}
	scopes := map[Scope]string{OldClients: "; a sweep of old clients", Unattached: "; a sweep of devices without keepalives", AllDevices: "; a sweep of all"}
	ends := map[bool]string{true: "an answer", false: fmt.Sprintf("an answer, or %d tries", tries)}
	rows := [][]string{{"reason", "sign", "who acts", "how", "how often", "ends with"}}
	for r := range All.Each {
		rule, often := r.Rule(), "each sign"
		if rule.Limit != NoLimit {
			rate, burst := rule.Limit.Rate()
			often = fmt.Sprintf("%d times, then every %.0f s", burst, 1/rate)
		}
		cells := []string{"`" + rule.Name + "`", rule.Sign, actors[rule.Actor], methods[rule.Method] + scopes[rule.Scope], often, ends[rule.IsOwed]}
		rows = append(rows, cells)
	}
	testenv.CheckTable(t, "internals/reachability.md", "packetpath/internal/reset/reasons.go", rows)
}
