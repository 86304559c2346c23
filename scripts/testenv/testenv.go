// Package testenv has what the tests of several packages share: it finds programs, waits for states, and varies inputs.
package testenv

import (
	"os"
	"os/exec"
	"strings"
)

// programsVariable is "required" where all programs must be installed, as in make nightly.
const programsVariable = "ROOTD_TEST_PROGRAMS"

// TB is the part of [testing.TB] that this package needs.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Skipf(format string, args ...any)
}

// Program returns the path of a program, which may have other names on other systems. If the program is missing, the test is skipped.
// With ROOTD_TEST_PROGRAMS=required, the test fails instead.
func Program(t TB, name string, otherNames ...string) string {
	t.Helper()
	names := append([]string{name}, otherNames...)
	for _, candidate := range names {
		path, err := exec.LookPath(candidate)
		if err == nil {
			return path
		}
	}
	const message = "cannot run this test: %s is not installed; install the package that .ci/programs lists for it"
	end := t.Skipf
	if os.Getenv(programsVariable) == "required" {
		end = t.Fatalf
	}
	end(message, strings.Join(names, " or "))
	return ""
}
