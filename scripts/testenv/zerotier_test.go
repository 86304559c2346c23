package testenv_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// ending is a recorder that ends its goroutine, as a real test does.
type ending struct{ recorder }

func (*ending) Name() string { return "TestSome" }

func (e *ending) Fatalf(format string, args ...any) {
	e.recorder.Fatalf(format, args...)
	runtime.Goexit()
}

func (e *ending) Skipf(format string, args ...any) {
	e.recorder.Skipf(format, args...)
	runtime.Goexit()
}

func TestZeroTier(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"zerotier-one": "", "new": "", "old": "GET /controller/network"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	both := func(t testenv.NamedTB) string {
		clients := testenv.ZeroTier(t)
		return clients.One + " " + clients.Other
	}
	for _, tc := range []struct {
		name, path, one, other string
		find                   func(testenv.NamedTB) string
		want, leftOut          string
	}{
		{"in PATH", dir, "", "", both, "DIR/zerotier-one DIR/zerotier-one", ""},
		{"a variable goes before PATH", dir, "./old", "", both, "DIR/old DIR/old", ""},
		{"both variables", "", "./old", "./new", both, "DIR/old DIR/new", ""},
		{"only the second variable", dir, "", "./new", both, "DIR/new DIR/new", ""},
		{"a mistyped variable", dir, "./odl", "", both, "failed", ""},
		{"none", "", "", "", both, "skipped", "TestSome skipped: there is no zerotier-one\n"},
		{"none, and optional", "", "", "", testenv.OptionalZeroTier, "", "TestSome ran without real clients: there is no zerotier-one\n"},
		{"the second has the controller", "", "./new", "./old", testenv.ZeroTierController, "DIR/old", ""},
		{"no controller", dir, "", "", testenv.ZeroTierController, "skipped", "TestSome skipped: zerotier-one has no controller\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			list := filepath.Join(t.TempDir(), "left-out")
			t.Setenv("PATH", tc.path)
			t.Setenv("ROOTD_ZEROTIER_ONE", tc.one)
			t.Setenv("ROOTD_ZEROTIER_OTHER", tc.other)
			t.Setenv("ROOTD_TEST_LEFT_OUT", list)
			var test ending
			var found string
			done := make(chan struct{})
			go func() {
				defer close(done)
				found = tc.find(&test)
			}()
			<-done
			leftOut, _ := os.ReadFile(list) // it is missing if nothing was left out
			if got := strings.ReplaceAll(found, dir, "DIR") + test.outcome; got != tc.want || string(leftOut) != tc.leftOut {
				t.Errorf("%q, and left out %q; want %q, %q", got, leftOut, tc.want, tc.leftOut)
			}
		})
	}
}
