package fsm_test

import (
	"testing"

	"github.com/rootd/rootd/fsm"
)

func TestSettingsValue(t *testing.T) {
	defaults := fsm.DefaultSettings()
	changed, err := defaults.With("voters", "3")
	if err != nil {
		t.Fatal(err)
	}
	if got, ok := defaults.Value("voters"); got != "5" || !ok {
		t.Errorf("Value(voters) = %q, %t; want the default 5", got, ok)
	}
	if got, ok := changed.Value("voters"); got != "3" || !ok {
		t.Errorf("Value(voters) = %q, %t; want 3", got, ok)
	}
	if got, ok := changed.Value("unknown"); ok {
		t.Errorf("Value(unknown) = %q, true; want false", got)
	}
}
