package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/build"
)

var (
	seedsFlag  = flag.String("check.seeds", "", "a seed, or a range such as 1-50; empty: one random seed")
	binFlag    = flag.String("check.bin", "", "directory with rootd and rootctl; empty: build them")
	faultsFlag = flag.String("check.faults", strings.Join(Faults(), ","), "faults of each run, separated by commas")
	outageFlag = flag.Duration("check.outage", 0, "each run also loses its quorum for this long")
)

// TestAnswersAreTrue runs clients and faults against a real cluster, and checks every answer.
func TestAnswersAreTrue(t *testing.T) {
	needProcesses(t)
	bin := *binFlag
	if bin == "" {
		bin = procs.Build(t, "../../../rootd", "../../../rootctl")
	}
	faults := strings.FieldsFunc(*faultsFlag, func(r rune) bool { return r == ',' })
	for _, seed := range seeds(t) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := Options{Seed: seed, Bin: bin, Dir: t.TempDir(), Faults: faults, Outage: *outageFlag}
			result, err := Run(t.Context(), o)
			if err != nil {
				t.Errorf("seed %d did not finish: %v", seed, err)
			}
			if result != nil {
				t.Logf("seed %d: %+v", seed, result.Work)
				for _, f := range result.Findings {
					t.Errorf("seed %d: %v", seed, f)
				}
			}
			if t.Failed() {
				keep(t, &o, result)
			}
		})
	}
}

// TestFindsKnownFaults shows that the checker can fail. With knownFaults, a cluster applies a change again if its answer is lost, and
// merges fields from an old state. The second fault needs no help, so that run has no faults, and no change is sent twice in it.
func TestFindsKnownFaults(t *testing.T) {
	needProcesses(t)
	if os.Getenv("ROOTD_CHECK_CHECKER") == "" {
		t.Skip("takes up to 20 runs: make long NAME=checker")
	}
	bin := procs.Build(t, "-overlay="+faultyOverlay(t), "../../../rootd", "../../../rootctl")
	for _, tc := range []struct {
		name      string
		faults    []string
		violation Violation
		objects   []string
	}{
		{"twice", slices.Repeat([]string{"lose-answers"}, 12), AppliedTwice, []string{objectDevice}},
		{"undone", nil, FieldUndone, []string{objectDeviceFields, objectNetworkFields}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			const runs = 10 // the faults depend on timing
			missing := tc.objects
			for seed := uint64(1); len(missing) > 0; seed++ {
				if seed > runs {
					t.Fatalf("%d runs did not find %q in %q", runs, tc.violation, missing)
				}
				result, err := Run(t.Context(), Options{Seed: seed, Bin: bin, Dir: t.TempDir(), Faults: tc.faults})
				if err != nil {
					t.Fatalf("seed %d did not finish: %v", seed, err)
				}
				for _, f := range result.Findings {
					if i := slices.Index(missing, f.Object); i >= 0 && f.Violation == tc.violation {
						missing = slices.Delete(missing, i, i+1)
						t.Logf("seed %d: %v", seed, f)
					}
				}
			}
		})
	}
}

// knownFaults are edits of the sources that bring back two faults of an early release. Each old text occurs once in its file.
var knownFaults = []struct{ file, old, new string }{
	// From level 4, the log itself prevents both faults.
	{"fsm/build/build.go", fmt.Sprintf("const FeatureLevel = %d\n", build.FeatureLevel), "const FeatureLevel = 3\n"},
	// A change whose answer is lost is proposed again.
	{"fsm/replica/retry.go", "r.retry(ctx, c.Kind(), false,", "r.retry(ctx, c.Kind(), true,"},
	// A follower forwards a change without asking the leader first. Otherwise it loses the answer to that question, and only a change that
	// is under way when the fault begins can be proposed twice.
	{"fsm/cluster/change.go", "for l.syncForRequest(ctx) != nil {", "for false {"},
	// A change that was merged with an old state is accepted.
	{"fsm/network/downgrade.go", "plain.Set |= NetworkRevision\n", "\n"},
}

// TestKnownFaultsApply checks that the edits still match the sources. It compiles nothing.
func TestKnownFaultsApply(t *testing.T) { faultyOverlay(t) }

// faultyOverlay returns the file for go build -overlay that applies knownFaults.
func faultyOverlay(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replacements := map[string]string{}
	for _, edit := range knownFaults {
		original, err := filepath.Abs("../../../../" + edit.file)
		if err != nil {
			t.Fatal(err)
		}
		source, err := os.ReadFile(original)
		if err != nil {
			t.Fatal(err)
		}
		if n := bytes.Count(source, []byte(edit.old)); n != 1 {
			t.Fatalf("%s contains %q %d times, want once; update knownFaults", edit.file, edit.old, n)
		}
		replacements[original] = write(filepath.Base(original), bytes.Replace(source, []byte(edit.old), []byte(edit.new), 1))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	if err != nil {
		t.Fatal(err)
	}
	return write("overlay.json", overlay)
}

func needProcesses(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	needLinux(t)
}

func needLinux(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the proxies need /proc of Linux")
	}
}

func seeds(t *testing.T) (all []uint64) {
	t.Helper()
	if *seedsFlag == "" {
		return []uint64{rand.Uint64N(1e9)}
	}
	ends := strings.SplitN(*seedsFlag, "-", 2)
	first, firstErr := strconv.ParseUint(ends[0], 10, 63)
	last, lastErr := strconv.ParseUint(ends[len(ends)-1], 10, 63)
	if firstErr != nil || lastErr != nil || last < first {
		t.Fatalf("-check.seeds=%s: want a number, or a range such as 1-50", *seedsFlag)
	}
	for seed := first; seed <= last; seed++ {
		all = append(all, seed)
	}
	return all
}

// keep saves the members' logs and the drawings of a failed run in a directory that outlives the test.
func keep(t *testing.T, o *Options, result *Result) {
	t.Helper()
	dir, err := os.MkdirTemp("", fmt.Sprintf("rootd-check-%d-", o.Seed)) //nolint:usetesting // it must outlive the test
	if err != nil {
		t.Fatal(err)
	}
	save := func(name string, content []byte, err error) {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), content, 0o600)
		}
		if err != nil {
			t.Error(err)
		}
	}
	logs, _ := filepath.Glob(filepath.Join(o.Dir, "*.log"))
	for _, log := range logs {
		content, err := os.ReadFile(log)
		save(filepath.Base(log), content, err)
	}
	if result != nil {
		for _, f := range result.Findings {
			if f.Page != nil {
				save(strings.ReplaceAll(f.Object, " ", "-")+".html", f.Page, nil)
			}
		}
		for _, f := range result.Faults {
			t.Log(f)
		}
	}
	t.Logf("logs and drawings are in %s; to run this seed again: make long NAME=check SEEDS=%d OUTAGE=%v", dir, o.Seed, o.Outage)
}
