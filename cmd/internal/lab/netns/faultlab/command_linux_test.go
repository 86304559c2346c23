package faultlab

import (
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/netns/cli"
)

// withPrograms changes to a directory that has bin/rootd, bin/rootctl and bin/client.
func withPrograms(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.Mkdir("bin", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"rootd", "rootctl", "client"} {
		if err := os.WriteFile(filepath.Join("bin", name), nil, 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func mustParse(t *testing.T, args ...string) options {
	t.Helper()
	o, err := parse(args, io.Discard)
	if err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return o
}

func TestWrongUsage(t *testing.T) {
	withPrograms(t)
	for line, want := range map[string]string{
		"-o yaml":                           "must be table or json",
		"-merge":                            "needs the directories",
		"-clusters 3":                       "must be 1 or 2",
		"-count -1":                         "must be positive",
		"-calm -1s":                         "must be positive",
		"-wait 11s":                         "at least 12s",
		"-calm 1h -restarts 1 bin/client":   "exclude each other",
		"-restarts 1":                       "needs real clients",
		"-seeds 2-1":                        "not a number or a range",
		"-bin elsewhere":                    "has no rootd",
		"bin/client -count 1":               "flags must come before the clients",
		"-faults kill,flood":                `no fault "flood"`,
		"-clusters 1 -faults alice-dies":    "needs two clusters",
		"-faults shut-out":                  "needs real clients",
		"-nats 1m":                          "needs real clients",
		"-nats 5s bin/client":               "at least 30s",
		"-root bin/client":                  "need -nats",
		"-nats 1m -root missing bin/client": "is not a program",
		"-short":                            "need -globe",
		"-globe goals,rain":                 `no part "rain"`,
		"-globe goals -faults kill":         "-globe excludes",
		"-globe goals -positions maxmind":   "none, exact or wrong",
		"-globe weather -weather 1s":        "at least 30s",
		"-globe joins,steering":             "exclude each other",
		"-globe jobs":                       "need each other",
		"-globe jobs -next missing":         "is not a program",
		"-seed 1":                           "not defined",
	} {
		err := Run(t.Context(), strings.Fields(line))
		if !errors.Is(err, cli.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want wrong usage with %q", line, err, want)
		}
	}
}

func TestDeck(t *testing.T) {
	withPrograms(t)
	for _, c := range []struct {
		line, fault string
		want        bool
	}{
		{"", "alice-dies", true},
		{"", "shut-out", false},
		{"", "upstream-new-address", false},
		{"-clusters 1", "alice-dies", false},
		{"bin/client", "shut-out", true},
		{"bin/client", "upstream-new-address", true},
		{"-faults stop,kill", "kill", true},
		{"-faults stop,kill", "pause", false},
		{"-calm 1h", "kill", false},
	} {
		deck := mustParse(t, strings.Fields(c.line)...).deck
		if got := slices.ContainsFunc(deck, func(f faults.Fault) bool { return f.Name == c.fault }); got != c.want {
			t.Errorf("%q deals %s: %v, want %v", c.line, c.fault, got, c.want)
		}
	}
}

// The process of a seed gets its options from args, and a failure prints them as the command that repeats it.
func TestArgsRepeatASeed(t *testing.T) {
	withPrograms(t)
	sameFault := cmp.Comparer(func(a, b faults.Fault) bool { return a.Name == b.Name })
	for _, line := range []string{
		"", "-count 3 -faults kill,stop -clusters 1 -wait 1m -warm-up 2s", "-calm 1h bin/client", "-restarts 300 bin/client",
		"-globe weather,goals -positions wrong -watch 20m -weather 5m", "-globe jobs -short -next bin/rootd bin/client",
	} {
		want := mustParse(t, strings.Fields("-seeds 1-10 "+line)...)
		got := mustParse(t, want.args(7)...)
		want.seeds = []uint64{7}
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(options{}), sameFault); diff != "" {
			t.Errorf("%q (-want +got):\n%s", line, diff)
		}
	}
}

func TestHelpListsAllFaults(t *testing.T) {
	var help strings.Builder
	if _, err := parse([]string{"-help"}, &help); !errors.Is(err, flag.ErrHelp) {
		t.Fatal(err)
	}
	for _, f := range faults.All() {
		if !strings.Contains(help.String(), "  "+f.Name+" ") {
			t.Errorf("the help lacks %s", f.Name)
		}
	}
}

func TestEachKindIsDealtByDefault(t *testing.T) {
	withPrograms(t)
	o := mustParse(t, "bin/client")
	history := faults.History(1, o.deck, o.count)
	for _, f := range faults.All() {
		isDealt := slices.ContainsFunc(history, func(n faults.Numbered) bool { return n.Name == f.Name })
		if !isDealt && o.lacks(f.Needs) == "" {
			t.Errorf("%s is not dealt", f.Name)
		}
	}
}
