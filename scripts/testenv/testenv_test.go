package testenv_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// recorder records how a test would end.
type recorder struct{ outcome, message string }

func (*recorder) Helper() {}

func (r *recorder) Fatalf(format string, args ...any) {
	r.outcome, r.message = "failed", fmt.Sprintf(format, args...)
}

func (r *recorder) Skipf(format string, args ...any) {
	r.outcome, r.message = "skipped", fmt.Sprintf(format, args...)
}

func TestProgram(t *testing.T) {
	installed, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	const missing = "no-such-program"
	for _, tc := range []struct {
		name, variable        string
		names                 []string
		wantPath, wantOutcome string
	}{
		{"installed", "required", []string{installed}, installed, ""},
		{"installed under another name", "required", []string{missing, installed}, installed, ""},
		{"missing", "", []string{missing}, "", "skipped"},
		{"missing and required", "required", []string{missing}, "", "failed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Setenv("ROOTD_TEST_PROGRAMS", tc.variable)
			var test recorder
			path := testenv.Program(&test, tc.names[0], tc.names[1:]...)
			if path != tc.wantPath || test.outcome != tc.wantOutcome {
				t.Errorf("path %q, outcome %q; want %q, %q", path, test.outcome, tc.wantPath, tc.wantOutcome)
			}
			if test.outcome != "" && !strings.Contains(test.message, missing) {
				t.Errorf("the message %q does not name the program", test.message)
			}
		})
	}
}
