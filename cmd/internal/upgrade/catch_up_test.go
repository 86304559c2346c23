package upgrade

import (
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestLags(t *testing.T) {
	for name, c := range map[string]struct {
		member admin.MemberProgram
		want   bool
	}{
		"joined with an older one": {admin.MemberProgram{Version: "1.0.0"}, true},
		"has only been reloaded":   {admin.MemberProgram{Version: "1.0.0", Turn: &admin.MemberTurn{Outcome: admin.TurnKept}}, true},
		"runs it":                  {admin.MemberProgram{Version: "2.0.0"}, false},
		"runs a newer one":         {admin.MemberProgram{Version: "3.0.0"}, false},
		"got an older package":     {admin.MemberProgram{Version: "1.0.0", Former: "2.0.0"}, false},
		"has failed with it":       {admin.MemberProgram{Version: "1.0.0", Turn: &admin.MemberTurn{Outcome: admin.TurnFailed}}, false},
		"takes no programs":        {admin.MemberProgram{Version: "1.0.0", Refuses: errOff.Error()}, false},
		"is silent":                {admin.MemberProgram{Silent: "it is down"}, false},
	} {
		if got := lags(c.member, "2.0.0"); got != c.want {
			t.Errorf("a member that %s lags: %v", name, got)
		}
	}
}
