package partner

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestDifferencesBetweenClusters(t *testing.T) {
	planetOf := func(age time.Duration) *fsm.Planet {
		w := &vl1.World{Type: vl1.WorldPlanet, ID: 1, Timestamp: uint64(time.Now().Add(-age).UnixMilli()), Roots: []vl1.Root{{}}}
		w.Roots[0].Identity.Address = 1
		return &fsm.Planet{World: w, Raw: w.AppendBinary(nil)}
	}
	handsOut := func(p *fsm.Planet) func(*report) {
		return func(r *report) { r.Planet, r.Health.Planet = p.Raw, datadir.Fingerprint(p.Raw) }
	}
	rules := func(verdict fsm.AccessVerdict, note string) *fsm.Access {
		return &fsm.Access{Rules: []fsm.AccessRule{{Address: 7, Verdict: verdict, Note: note, Since: int64(len(note))}}}
	}
	state := *recordstest.New(t, fsm.RecordsLevel).View().State()
	state.Planet, state.Access = planetOf(time.Hour), *rules(1, "")
	for _, c := range []struct {
		name   string
		change func(*report)
		want   string
	}{
		{"nothing differs", func(*report) {}, ""},
		{"another mode of access", func(r *report) { r.Access = "networks" }, `and "networks" in cluster bob`},
		{"another verdict", func(r *report) { r.Rules = rulesHash(rules(2, "")) }, "other access rules"},
		{"only the note and the date of a rule", func(r *report) { r.Rules = rulesHash(rules(1, "stolen")) }, ""},
		{"upgrade keys only there", func(r *report) { r.UpgradeKeys = []string{"02309E5BFAAE87C4"} }, ""},
		{"an older planet", handsOut(planetOf(2 * time.Hour)), "another planet"},
		{"a newer planet that has not arrived", handsOut(planetOf(time.Minute)), "another planet"},
		{"a newer planet that is on its way", handsOut(planetOf(0)), ""},
		{"a planet from a wrong clock", handsOut(planetOf(-time.Hour)), "another planet"},
	} {
		theirs := &report{Health: admin.ClusterHealth{Name: "bob"}, Access: state.Access.Mode.String(), Rules: rulesHash(&state.Access)}
		handsOut(state.Planet)(theirs)
		c.change(theirs)
		got := strings.Join(differences(&state, theirs), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
