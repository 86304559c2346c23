package testenv

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// promiseVariable is set by make promise.
const promiseVariable = "ROOTD_PROMISE"

// CheckPromises fails the test if this version lacks something that a release had. scripts/api/KIND.txt lists these things, one on each
// line. present are those of this version, which make promise adds to the list. isKept finds the promises that are kept in another form,
// such as by an alias. It may be nil.
func CheckPromises(t TB, kind string, present []string, isKept func(promise string) bool) {
	t.Helper()
	top, err := moduleDir()
	if err != nil {
		t.Fatalf("cannot find the promises: %v", err)
		return
	}
	name := filepath.Join("scripts", "api", kind+".txt")
	text, err := os.ReadFile(filepath.Join(top, name))
	if err != nil {
		t.Fatalf("cannot read the promises: %v", err)
		return
	}
	promised := strings.FieldsFunc(string(text), func(c rune) bool { return c == '\n' || c == '\r' })
	var broken []string
	for _, promise := range promised {
		if !slices.Contains(present, promise) && (isKept == nil || !isKept(promise)) {
			broken = append(broken, promise)
		}
	}
	if len(broken) > 0 {
		t.Fatalf("this version breaks promises of %s; keep each, if need be as an alias:\n  %s", name, strings.Join(broken, "\n  "))
		return
	}
	if os.Getenv(promiseVariable) == "" {
		return
	}
	all := slices.Concat(promised, present)
	slices.Sort(all)
	if err := os.WriteFile(filepath.Join(top, name), []byte(strings.Join(slices.Compact(all), "\n")+"\n"), 0o644); err != nil {
		t.Fatalf("cannot add the promises: %v", err)
	}
}

// moduleDir returns the top directory of the module that contains the working directory.
func moduleDir() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("no directory above the test has a go.mod")
}
