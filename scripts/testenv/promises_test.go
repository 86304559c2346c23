package testenv_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestCheckPromises(t *testing.T) {
	const list, before = "scripts/api/things.txt", "a\nb\n"
	for _, tc := range []struct {
		name, present, alias, variable string
		wantOutcome, wantList          string
	}{
		{name: "a new one is not promised yet", present: "a b c", wantList: before},
		{name: "one is gone", present: "a c", wantOutcome: "failed", wantList: before},
		{name: "it has an alias", present: "a c", alias: "b", wantList: before},
		{name: "a release", present: "c a", alias: "b", variable: "1", wantList: "a\nb\nc\n"},
		{name: "a release that lacks one", present: "a c", variable: "1", wantOutcome: "failed", wantList: before},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv("ROOTD_PROMISE", tc.variable)
			err := errors.Join(os.MkdirAll("scripts/api", 0o700), os.WriteFile("go.mod", nil, 0o600), os.WriteFile(list, []byte(before), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			var r recorder
			testenv.CheckPromises(&r, "things", strings.Fields(tc.present), func(promise string) bool { return promise == tc.alias })
			after, err := os.ReadFile(list)
			if err != nil || r.outcome != tc.wantOutcome || string(after) != tc.wantList {
				t.Errorf("outcome %q (%s), list %q, %v; want %q and %q", r.outcome, r.message, after, err, tc.wantOutcome, tc.wantList)
			}
		})
	}
}
