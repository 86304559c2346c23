package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
)

// screen collects the output of a demo. It is safe for concurrent use.
type screen struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (s *screen) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *screen) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// patience covers a slow start and a member that was declared down: it gets no clients for five minutes.
const patience = 8 * time.Minute

// TestDemo runs the real programs, and checks that they leave no files behind.
func TestDemo(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	bin := procs.Build(t, "../../../rootd", "../../../rootctl", "../../../rootswarm")
	tests := []struct {
		name string
		args []string
		stop string // the test sends Ctrl-C after this output; "": never
		want []string
	}{
		{"ends by itself", []string{"-members", "1", "-duration", "5s"}, "", []string{
			"console  http://127.0.0.1:", "m1: 10 peers known", "network home: 8 devices are in",
		}},
		{"steers", nil, ": 10 of 10 clients are at the member nearest to them", []string{"3 members", "metrics http://127.0.0.1:", "at the start: ", "stopping", "m3: 10 peers known"}},
		{"kills rootd", []string{"-members", "1", "-kill-every", "3s"}, "killed rootd, 1: serves again", []string{"knew 10 peers, knows 10", "m1: "}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			temp := t.TempDir()
			t.Setenv("TMPDIR", temp)
			ctx, cancel := context.WithTimeout(t.Context(), patience+time.Minute)
			defer cancel()
			table, talk := &screen{}, &screen{}
			ended := make(chan error, 1)
			go func() {
				ended <- command(ctx, append([]string{"-bin", bin, "-clients", "10"}, tt.args...), table, talk)
			}()
			if tt.stop != "" {
				waitFor(t, talk, tt.stop)
				waitFor(t, table, "online") // the head of the table
				cancel()
			}
			if err := <-ended; err != nil {
				t.Error(err)
			}
			for _, want := range tt.want {
				if !strings.Contains(talk.String(), want) {
					t.Errorf("does not say %q", want)
				}
			}
			if !strings.Contains(table.String(), "online") {
				t.Error("no table")
			}
			if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
				t.Errorf("left behind: %v, %v", left, err)
			}
			if t.Failed() {
				t.Logf("%s\n%s", talk, table)
			}
		})
	}
}

func waitFor(t *testing.T, s *screen, text string) {
	t.Helper()
	testenv.Waiter{Limit: patience, Pause: 20 * time.Millisecond}.NoError(t, func() error {
		if shown := s.String(); !strings.Contains(shown, text) {
			return fmt.Errorf("%q is not in:\n%s", text, shown)
		}
		return nil
	})
}

func TestArguments(t *testing.T) {
	for _, tt := range []struct{ args, want string }{
		{"-clients 1", "at least 2"},
		{"-duration 1s", "at least 5s"},
		{"-duration -1s", "at least 5s"},
		{"now", `unexpected argument "now"`},
		{"-bin " + filepath.Join(t.TempDir(), "empty"), "rootd: no such file"},
	} {
		err := command(t.Context(), strings.Fields(tt.args), io.Discard, io.Discard)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v, want one with %q", tt.args, err, tt.want)
		}
	}
}

// A demo that cannot start reports why, and leaves no files behind.
func TestRootThatDoesNotStart(t *testing.T) {
	bin, temp := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temp)
	script := "#!/bin/sh\necho rootd: port 9993 is cursed\nexit 1\n"
	if err := os.WriteFile(filepath.Join(bin, "rootd"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	err := command(t.Context(), []string{"-bin", bin}, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "port 9993 is cursed") {
		t.Errorf("error %v, want what rootd said", err)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
