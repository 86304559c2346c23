package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// withHeads returns a file with one if for each head, in the lines from 3 on.
func withHeads(heads ...string) []byte {
	text := "package p\nfunc f() {\n"
	for _, h := range heads {
		text += "if " + h + " {}\n"
	}
	return []byte(text + "}\n")
}

func TestFindHeads(t *testing.T) {
	const field, call = "assignment to a field", "bare call"
	for text, want := range map[string]string{
		"ok":                          "",
		"v, ok := s.m[k]; ok":         "",
		"err := s.run(); err != nil":  "",
		"err = s.run(); err != nil":   "",
		"s.run()":                     "",
		"s.list = s.list[1:]; ok":     field,
		"s.v, err = f(); err != nil":  field,
		"s.n++; s.n > 3":              field,
		"s.count[k] += 2; ok":         field,
		"*s.p = 1; ok":                field,
		"s.run(); ok":                 call,
		"ok {} else if run(); failed": call,
	} {
		found, err := find("p.go", withHeads(text), []rule{checkHead})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, h := range found {
			what, _, _ := strings.Cut(h.fault, " in the head")
			got += what
		}
		if got != want {
			t.Errorf("if %s: got %q, want %q", text, got, want)
		}
	}
}

func TestOperatorsAndEmptyCases(t *testing.T) {
	for body, want := range map[string]string{
		"_ = a || b && c":                                "b && c",
		"_ = a && b || c || d":                           "a && b",
		"_ = a || (b && c)":                              "",
		"_ = (a || b) && c":                              "",
		"switch {\ncase a:\ncase b:\nf()\n}":             "case a:",
		"switch {\ncase a: // why\n}":                    "",
		"switch {\ncase a:\n\t// why\n}":                 "",
		"switch {\ncase a:\n// about b\ncase b:\nf()\n}": "case a:",
		"select {\ncase c <- 1:\ndefault:\n}":            "",
	} {
		found, err := find("p.go", []byte("package p\nfunc f() {\n"+body+"\n}\n"), []rule{checkOperators, checkEmptyCase})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range found {
			got += f.code
		}
		if got != want {
			t.Errorf("%q: found %q, want %q", body, got, want)
		}
	}
}

func TestOnlyNewCodeCounts(t *testing.T) {
	testenv.Program(t, "git")
	origin := t.TempDir()
	run := func(dir string, args ...string) string {
		t.Helper()
		settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"}
		out, err := git(dir, append(settings, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	write := func(dir, name string, heads ...string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), withHeads(heads...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	commit := func() {
		run(origin, "add", "-A")
		run(origin, "commit", "-m", "change")
	}
	run(origin, "init")
	write(origin, "moved.go", "a(); ok")
	write(origin, "split.go", "b(); ok", "c(); ok")
	commit()
	base := run(origin, "rev-parse", "HEAD")
	run(origin, "mv", "moved.go", "elsewhere.go")
	write(origin, "split.go", "b(); ok", "s.added++; ok")
	write(origin, "half.go", "c(); ok")
	commit()

	fresh := t.TempDir()
	run(fresh, "clone", origin, ".")
	write(fresh, "copy.go", "b(); ok")
	found, err := newFindings(fresh, base, []rule{checkHead})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, h := range found {
		got = append(got, fmt.Sprintf("%s:%d %s", h.file, h.line, h.code))
	}
	if want := []string{"split.go:4 s.added++", "copy.go:3 b()"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	shallow := t.TempDir()
	run(shallow, "clone", "--no-local", "--depth=1", origin, ".")
	if _, err := newFindings(shallow, base, nil); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("in a shallow clone: %v", err)
	}
}
