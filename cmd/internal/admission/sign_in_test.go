package admission

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func FuzzTextsOfStrangers(f *testing.F) {
	for _, seed := range []string{"a'b", "\xff\x1b[2J", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", `{"a":{"b":["/g"]},"upn":"x@y\n"}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if name := CleanName(text); !isPrintable(name, maxText) {
			t.Errorf("name %q", name)
		}
		parseToken(text)
		var c claims
		if json.Unmarshal([]byte(text), &c) != nil {
			return
		}
		provider := &records.Provider{Provider: &admin.Provider{GroupsClaim: "a.b", TrustEmails: len(text)%2 == 0}}
		if who, err := personOf(provider, map[string]bool{"g": true}, "7", c, time.Now()); err == nil && !isPrintable(titleOf(&who.Profile), maxPerson) {
			t.Errorf("owner %q", titleOf(&who.Profile))
		}
	})
}

func TestClaims(t *testing.T) {
	for _, test := range []struct {
		claims map[string]any
		name   string
		groups int
	}{
		{map[string]any{"email": "Ann@example.net", "email_verified": "true", "groups": "staff"}, "ann@example.net", 1},
		{map[string]any{"email": "ann@example.net", "groups": []any{"other", 7, "staff"}}, "id:7", 1},
		{map[string]any{"email": "\u212aim@example.net", "email_verified": true}, "id:7", 0}, // the sign for Kelvin
	} {
		who, err := personOf(&records.Provider{Provider: &admin.Provider{}}, map[string]bool{"staff": true}, "7", test.claims, time.Now())
		if err != nil || who.Name != test.name || len(who.Groups) != test.groups {
			t.Errorf("%v: %+v, %v", test.claims, who, err)
		}
	}
}

// Dex sends no claim for a person without groups, even if it was asked for the scope.
func TestAdviceForMissingGroups(t *testing.T) {
	for scope, advisesScope := range map[string]bool{"groups": false, "other": true} {
		provider := &records.Provider{Provider: &admin.Provider{Scopes: []string{scope}}}
		who := must(personOf(provider, map[string]bool{"staff": true}, "7", claims{"email": "a@b", "email_verified": true}, time.Now()))
		notes := strings.Join(who.notes, "; ")
		if !strings.Contains(notes, "in no group") || strings.Contains(notes, "--scope") != advisesScope {
			t.Errorf("with the scope %s: %s", scope, notes)
		}
	}
}

func TestRightsOfSeveralGroups(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	for group, rights := range map[string]admin.Rights{
		"all": {Role: "look"}, "a": {Role: "networks", Networks: []vl2.NetworkID{home}},
		"b": {Role: "networks", Networks: []vl2.NetworkID{office}}, "c": {Role: "look", Networks: []vl2.NetworkID{home}},
	} {
		_, err := r.SetGroupRole(t.Context(), &admin.GroupRole{Group: group, Rights: rights})
		r.must(err)
	}
	got := r.RightsOf(person("1", "a@b", "all", "a", "b", "c"))
	if got.Role != "networks" || !slices.Equal(got.Networks, []vl2.NetworkID{home, office}) {
		t.Errorf("%+v", got)
	}
	if got := r.RightsOf(person("1", "a@b", "c", "all")); len(got.Networks) > 0 || r.RightsOf(&Person{}) != nil {
		t.Errorf("%+v", got)
	}
}
