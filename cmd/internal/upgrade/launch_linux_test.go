package upgrade

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/transport/admin"
)

// machine has the installed program "old", and has got "new" by an upgrade. Each program is a file that holds its version.
type machine struct {
	*testing.T
	*Launcher
	dataDir string
}

func upgraded(t *testing.T, outcome string) machine {
	t.Helper()
	m := machine{T: t, dataDir: t.TempDir()}
	m.Launcher = NewLauncher(t.Context(), m.dataDir, filepath.Join(t.TempDir(), "rootd"), slog.New(slog.DiscardHandler))
	m.write(m.installed, "old")
	stored := func(version string) *program.Program {
		sum := sha256.Sum256([]byte(version))
		p := program.Program{Digest: hex.EncodeToString(sum[:]), Version: version}
		m.write(m.store.Path(p), version)
		return &p
	}
	s := state{Current: stored("new"), Former: stored("old"), Turn: &turn{Outcome: outcome, Changed: true}}
	s.Installed = s.Former.Digest
	m.save(s)
	return m
}

func (m machine) write(path, content string) {
	m.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		m.Fatal(err)
	}
}

// starts checks which program comes next, and a part of the reason of the last turn.
func (m machine) starts(version, reason string) {
	m.Helper()
	got, err := os.ReadFile(m.Next())
	s, err2 := readState(m.store)
	if err := errors.Join(err, err2); err != nil || string(got) != version || !strings.Contains(s.Turn.Reason, reason) {
		m.Fatalf("starts %q, want %q because %q: %+v, %v", got, version, reason, s.Turn, err)
	}
}

func TestCrashOnTrialGoesBack(t *testing.T) {
	m := upgraded(t, admin.TurnTrial)
	m.starts("new", "")
	m.write(filepath.Join(m.store.Dir, fileLastWords), "panic: a bug\n")
	if !m.Ended(handover.Exit{Text: "exit status 2"}) {
		t.Error("the supervisor gives up")
	}
	m.starts("old", "exit status 2: panic: a bug")
}

func TestRebootsOnTrialGoBack(t *testing.T) {
	m := upgraded(t, admin.TurnTrial)
	for range maxTrialStarts {
		m.starts("new", "")
	}
	m.starts("old", "did not finish its trial")
}

func TestOnlyFrequentCrashesGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := upgraded(t, admin.TurnKept)
		crash := func() {
			m.starts("new", "")
			if !m.Ended(handover.Exit{Text: "signal: killed"}) {
				t.Fatal("the supervisor gives up")
			}
		}
		for range 2 * maxCrashes {
			crash()
			time.Sleep(crashesWithin + time.Second)
		}
		for range maxCrashes {
			crash()
		}
		m.starts("old", "crashed 3 times")
	})
}

func TestDamagedProgramGoesBack(t *testing.T) {
	m := upgraded(t, admin.TurnKept)
	m.write(m.Next(), "ne")
	m.starts("old", "is damaged")
}

func TestBrokenPackageDoesNotWin(t *testing.T) {
	m := upgraded(t, admin.TurnKept)
	m.write(m.installed, "half a program")
	m.starts("new", "")
}

func TestOneSupervisorForADirectory(t *testing.T) {
	m := upgraded(t, admin.TurnKept)
	if err := m.Lock(); err != nil {
		t.Fatal(err)
	}
	defer m.lock.Close()
	if err := NewLauncher(t.Context(), m.dataDir, m.installed, m.log).Lock(); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Error(err)
	}
}

func TestDataDirectoryDecidesWhatRuns(t *testing.T) {
	m := upgraded(t, admin.TurnKept) // no key has signed its programs
	m.Launcher = NewLauncher(t.Context(), m.dataDir, m.installed, m.log)
	if !m.Needed() {
		t.Error("after a restart, the installed program runs")
	}
	m.starts("new", "")
}

func TestRootRunsNoProgramOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	m := upgraded(t, admin.TurnKept)
	if err := os.Chown(m.dataDir, 65534, 65534); err != nil {
		t.Skipf("no other users here: %v", err)
	}
	if err := m.Lock(); !errors.Is(err, errOtherOwner) {
		t.Errorf("root may supervise the stored program: %v", err)
	}
}
