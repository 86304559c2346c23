package rootctl

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// rollKillsVariable sets how often the test kills a rolling restart; see make long NAME=soak-restart.
const rollKillsVariable = "ROOTD_UPGRADE_KILLS"

// operator executes the commands of a fleet file. Each command writes the member's name and the action to a file in dir, and waits until
// the operator has restarted the member.
type operator struct {
	*realCluster
	dir    string
	ctx    context.Context
	mu     sync.Mutex // guards the following
	broken string     // member that does not start again
	turns  []string
	build  map[string]string // binary to install for "upgrade" and "rollback"; without an entry, the binary stays
}

const requestScript = `n=$(mktemp -u "$0/ask.XXXXXXXX"); echo "$1 $2" > "$n.new" && mv "$n.new" "$n"; while [ -e "$n" ]; do sleep 0.02; done; [ ! -e "$n.failed" ]`

// fleet writes a fleet file of one cluster.
func (h *operator) fleet(patience string) string {
	h.Helper()
	var sockets []string
	for _, m := range h.Members {
		sockets = append(sockets, strconv.Quote(m.Socket()))
	}
	text := fmt.Sprintf("[rollout]\nsettle = \"100ms\"\nmax_elections = 20 # the machine is busy\nmax_slower = \"2s\"\npatience = %q\n\n[[cluster]]\nname = \"alice\"\nadmin = [%s]\n", patience, strings.Join(sockets, ", "))
	for _, kind := range []string{"restart", "upgrade", "rollback"} {
		text += fmt.Sprintf("%s = [\"sh\", \"-c\", '''%s''', %q, \"{member}\", %q]\n", kind, requestScript, h.dir, kind)
	}
	path := filepath.Join(h.dir, "fleet-"+patience+".toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		h.Fatal(err)
	}
	return path
}

// work restarts members as the commands request. Before each restart, it checks that no other member is down.
func (h *operator) work() error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-h.ctx.Done():
			return nil
		case <-tick.C:
		}
		asked, err := filepath.Glob(filepath.Join(h.dir, "ask.????????"))
		if err != nil {
			return err
		}
		if len(asked) > 1 {
			return fmt.Errorf("commands for %d members at once", len(asked))
		}
		for _, file := range asked {
			if err := h.serve(file); err != nil && h.ctx.Err() == nil {
				return err
			}
		}
	}
}

func (h *operator) serve(file string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	name, kind, _ := strings.Cut(strings.TrimSpace(string(b)), " ")
	h.mu.Lock()
	broken, binary := h.broken == name, h.build[kind]
	h.turns = append(h.turns, name)
	h.mu.Unlock()
	var member *procs.Member
	for _, m := range h.Members {
		if m.Args[1] == name {
			member = m
		} else if err := h.up(m); err != nil {
			return fmt.Errorf("%s is to be restarted, but %w", name, err)
		}
	}
	if member.Running() {
		// If rootctl was killed, the member may have only just started and may not handle signals yet.
		if err := member.Stop(20 * time.Second); err != nil && member.Running() {
			return err
		}
	}
	if binary != "" {
		member.Binary = binary
	}
	if broken {
		if err := os.WriteFile(file+".failed", nil, 0o600); err != nil {
			return err
		}
	} else if err := member.Start(); err != nil {
		return err
	}
	return os.Remove(file)
}

// up returns an error if a member does not answer or is not ready.
func (h *operator) up(m *procs.Member) error {
	a := admin.NewClient(m.Socket())
	defer a.Close()
	s, err := a.Status(h.ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%s does not answer: %w", m.Args[1], err)
	case !s.Ready:
		return fmt.Errorf("%s is not ready: %v", m.Args[1], s.Problems)
	}
	return nil
}

// run runs rootctl and kills it after killAfter, unless that is 0. The exit code is -1 if rootctl was killed.
func (h *operator) run(killAfter time.Duration, args ...string) (code int, out string) {
	h.Helper()
	var output bytes.Buffer
	cmd := exec.CommandContext(h.ctx, h.rootctl, args...)
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.WaitDelay = time.Second // a child process may outlive rootctl
	if err := cmd.Start(); err != nil {
		h.Fatal(err)
	}
	if killAfter > 0 {
		defer time.AfterFunc(killAfter, func() { _ = cmd.Process.Kill() }).Stop()
	}
	_ = cmd.Wait() // the caller checks the exit code
	return cmd.ProcessState.ExitCode(), output.String()
}

func startOperator(t *testing.T, kills int) *operator {
	t.Helper()
	return newRealCluster(t, 3, time.Duration(kills)*30*time.Second+15*time.Minute).operate()
}

// operate starts to serve the commands of a fleet file, for a cluster of three.
func (c *realCluster) operate() *operator {
	c.Helper()
	c.WaitNames("m1", "m2", "m3")
	ctx, cancel := context.WithCancel(c.Ctx)
	h := &operator{realCluster: c, dir: c.TempDir(), ctx: ctx}
	done := make(chan error)
	go func() { done <- h.work() }()
	c.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			c.Error(err)
		}
	})
	return h
}

// TestRollingRestart restarts a real cluster member by member. rootctl is killed repeatedly and resumes each time. A member that does not
// come back stops the operation, and a rollback restores that member. Two members must never be down at once.
func TestRollingRestart(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	kills := 2
	if text := os.Getenv(rollKillsVariable); text != "" {
		var err error
		if kills, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}
	h := startOperator(t, kills)
	fleet := h.fleet("60s")
	h.waitHealthy(fleet)

	stop := h.watch()

	// Killed at random moments.
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	args := []string{"restart", "--fleet", fleet, "--yes"}
	killed, rounds := 0, 0
	for began := false; killed < kills || began; {
		after := time.Duration(0)
		if killed < kills {
			after = time.Duration(r.Int64N(int64(8 * time.Second)))
		}
		run := args
		if began {
			run = append(slices.Clip(args), "--resume")
		}
		code, out := h.run(after, run...)
		switch {
		case began && strings.Contains(out, "no operation to resume"): // rootctl was killed before its first step, or after its last
			began = false
		case !began && code == 1 && strings.Contains(out, "is under way"): // the first step of a killed rootctl reached the log late
			began = true
		case code == -1:
			killed++
			began = true
		case code == 0:
			rounds++
			began = false
		default:
			t.Fatalf("exit code %d after %d kills:\n%s", code, killed, out)
		}
	}
	if rounds == 0 {
		rounds = 1
		code, out := h.run(0, args...)
		if strings.Contains(out, "is under way") {
			code, out = h.run(0, append(args, "--resume")...)
		}
		if code != 0 {
			t.Fatal(out)
		}
	}
	h.waitHealthy(fleet)
	h.mu.Lock()
	seen := fmt.Sprint(h.turns)
	h.mu.Unlock()
	for _, m := range h.Members {
		if !strings.Contains(seen, m.Args[1]) {
			t.Errorf("%s was not restarted: %s", m.Args[1], seen)
		}
	}
	t.Logf("killed %d times, %d rounds, turns %s", killed, rounds, seen)
	t.Logf("as seen by clients: %s", stop())

	h.stops(fleet)
}

// watch probes the members as a client does.
func (h *operator) watch() (stop func() string) {
	h.Helper()
	s, err := h.Admin(0).Status(h.ctx)
	if err != nil {
		h.Fatal(err)
	}
	root, err := vl1.ParseIdentity(s.Identity)
	if err != nil {
		h.Fatal(err)
	}
	return watch(h.T, root, h.Members)
}

// stops checks that an upgrade stops at a member that does not come back, and that a rollback recovers it.
func (h *operator) stops(fleet string) {
	h.Helper()
	h.mu.Lock()
	h.broken, h.turns = "m2", nil
	h.mu.Unlock()
	code, out := h.run(0, "upgrade", "--fleet", fleet, "--yes", "--canary", "m2", "--save", h.dir)
	if code != 1 || !strings.Contains(out, "stopped at server m2 of alice") || !strings.Contains(out, "hint: the other servers are running; fix the cause, then --resume continues, --rollback undoes it") {
		h.Fatalf("exit code %d:\n%s", code, out)
	}
	archives, err := filepath.Glob(filepath.Join(h.dir, "alice-*.rootd"))
	if err != nil || len(archives) != 1 {
		h.Fatalf("archives %v, %v", archives, err)
	}
	if code, out := h.run(0, "snapshot", "verify", archives[0]); code != 0 {
		h.Errorf("the archive: exit code %d:\n%s", code, out)
	}
	if code, out := h.run(0, "fleet", "status", "--fleet", fleet); code != 1 || !strings.Contains(out, "! alice: upgrade by ") {
		h.Errorf("fleet status: exit code %d:\n%s", code, out)
	}
	if code, out := h.run(0, "upgrade", "--fleet", fleet, "--yes", "--save", ""); code != 1 || !strings.Contains(out, "is under way since") {
		h.Errorf("second upgrade during the first: exit code %d:\n%s", code, out)
	}
	if code, out := h.run(0, "upgrade", "--fleet", fleet, "--plan"); code != 1 || !strings.Contains(out, "\n! upgrade by ") {
		h.Errorf("plan during an upgrade: exit code %d:\n%s", code, out)
	}
	if _, err := h.Admin(0).RemoveMember(h.ctx, "m2", admin.RemoveOptions{}); err == nil || !strings.Contains(err.Error(), "upgrade by") {
		h.Errorf("member removal during an upgrade: %v", err)
	}
	h.mu.Lock()
	h.broken = ""
	h.mu.Unlock()
	if code, out := h.run(0, "upgrade", "--fleet", fleet, "--yes", "--rollback", "--save", ""); code != 0 {
		h.Fatalf("rollback: exit code %d:\n%s", code, out)
	}
	h.waitHealthy(fleet)
	h.mu.Lock()
	turns := fmt.Sprint(h.turns)
	h.mu.Unlock()
	if turns != "[m2 m2]" {
		h.Errorf("turns %s", turns)
	}
	_, out = h.run(0, "upgrade", "history", "--data-dir", h.Members[0].DataDir)
	for _, want := range []string{"begin alice/m2 ", "stopped at alice/m2: ", "taken back alice/m2 ", "rollback is complete"} {
		if !strings.Contains(out, want) {
			h.Errorf("the history lacks %q:\n%s", want, out)
		}
	}
}

// waitHealthy waits until rootctl fleet status succeeds.
func (h *operator) waitHealthy(fleet string) {
	h.Helper()
	testenv.Waiter{Limit: time.Minute, Pause: 250 * time.Millisecond}.NoError(h, func() error {
		if code, out := h.run(0, "fleet", "status", "--fleet", fleet); code != 0 {
			return fmt.Errorf("the fleet is not healthy:\n%s", out)
		}
		return nil
	})
}
