package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestEdits(t *testing.T) {
	const source = "package p\n\nfunc (T) f() {}\n\nfunc f(n int) {\n\tg(n)\n}\n"
	for name, c := range map[string]struct {
		edit          edit
		want, wantErr string
	}{
		"a function, not a method of its name": {edit: begin("p.go", "f", "n++"), want: "func f(n int) { n++;\n"},
		"a missing function":                   {edit: begin("p.go", "g", "n++"), wantErr: "there is no function g"},
		"a text":                               {edit: replace("p.go", "g(", "h("), want: "\th(n)\n"},
		"a missing text":                       {edit: replace("p.go", "h(", "g("), wantErr: `there is no "h("`},
	} {
		got, err := c.edit.apply(source)
		if !strings.Contains(got, c.want) || (err != nil) != (c.wantErr != "") || (err != nil && err.Error() != c.wantErr) {
			t.Errorf("%s: %q, %v; want %q, %q", name, got, err, c.want, c.wantErr)
		}
	}
}

func TestEditsFitTheInstalledGo(t *testing.T) {
	if _, err := Prepare(t.Context(), "go", t.TempDir()); err != nil {
		t.Fatal(err)
	}
}

// The collector runs at other moments in each run, and moves no result.
func TestBubbleRepeats(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles the runtime")
	}
	dir := t.TempDir()
	g, err := Prepare(t.Context(), "go", dir)
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "unruly")
	if err := g.BuildTest(t.Context(), "./testdata/unruly", program); err != nil {
		t.Fatal(err)
	}
	run := func(seed uint64, gogc string) string {
		cmd := exec.CommandContext(t.Context(), program, "-test.timeout=2m")
		cmd.Env = append(append(os.Environ(), Environment(seed)...), "GOGC="+gogc)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, out)
		}
		return string(out)
	}
	first := run(1, "off")
	for _, gogc := range []string{"off", "1", "10", "100"} {
		if again := run(1, gogc); again != first {
			t.Errorf("with GOGC=%s, the seed gave %q, and before %q", gogc, again, first)
		}
	}
	if run(2, "100") == first {
		t.Error("two seeds gave the same order")
	}
}
