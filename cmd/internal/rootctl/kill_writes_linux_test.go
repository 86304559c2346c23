//go:build amd64 || arm64

package rootctl

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
)

var (
	firstKilled = flag.Int("writes.first", 1, "the first write at which TestUpgradeKilledAtEachWrite kills")
	killedEvery = flag.Int("writes.every", 10, "it kills at only one of so many writes")
)

// diskWrites are the system calls with which a change of the disk becomes visible or durable.
var diskWrites = []uint64{
	unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_LINKAT, unix.SYS_UNLINKAT, unix.SYS_MKDIRAT, unix.SYS_FSYNC, unix.SYS_FDATASYNC,
}

// killAtWrite runs a command until all its processes have ended. It calls isLast before each of their writes to the disk, and kills them
// all if that returns true. started gets their process group.
func killAtWrite(cmd *exec.Cmd, started func(group int), isLast func() bool) (killed bool, err error) {
	runtime.LockOSThread() // only the thread that has started the process may trace it
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return false, err
	}
	group := cmd.Process.Pid
	defer cmd.Process.Release()
	started(group)
	for first := true; ; first = false {
		var status unix.WaitStatus
		thread, err := unix.Wait4(-group, &status, unix.WALL, nil)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.ECHILD):
			return killed, nil
		case err != nil:
			return killed, err
		case !status.Stopped():
			continue
		case first:
			const children = unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACEEXEC
			if err := unix.PtraceSetOptions(group, children|unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_EXITKILL); err != nil {
				return false, err
			}
		}
		signal := status.StopSignal()
		const inSystemCall = unix.SIGTRAP | 0x80
		if signal == inSystemCall && !killed && entersWrite(thread) && isLast() {
			killed = true
			_ = unix.Kill(-group, unix.SIGKILL)
		}
		if signal == inSystemCall || signal == unix.SIGTRAP || signal == unix.SIGSTOP {
			signal = 0
		}
		_ = unix.PtraceSyscall(thread, int(signal)) // it may have ended
	}
}

// nthCall returns a function that is true at its nth call.
func nthCall(n int) func() bool {
	return func() bool {
		n--
		return n == 0
	}
}

func entersWrite(thread int) bool {
	var info struct { // the beginning of ptrace_syscall_info
		op     uint8
		_      [23]byte
		number uint64
	}
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(info),
		uintptr(unsafe.Pointer(&info)), 0, 0)
	return errno == 0 && info.op == unix.PTRACE_SYSCALL_INFO_ENTRY && slices.Contains(diskWrites, info.number)
}

// killAtEachWrite kills a job at each of its writes, runs it again, and compares the result with that of a job that was not disturbed.
// prepare returns the arguments of the job for a new data directory. The second run may fail only with the text in isDone.
func killAtEachWrite(t *testing.T, rootctl, isDone string, prepare func(dataDir string) []string) {
	t.Helper()
	var want []string
	for n := 0; !t.Failed(); n++ {
		dataDir := filepath.Join(t.TempDir(), "data")
		args := append(prepare(dataDir), "--data-dir", dataDir)
		if n > 0 {
			killed, err := killAtWrite(exec.Command(rootctl, args...), func(int) {}, nthCall(n))
			switch {
			case errors.Is(err, unix.EPERM):
				t.Skip("needs ptrace")
			case err != nil:
				t.Fatal(err)
			case !killed && n == 1:
				t.Fatal("the job has no write")
			case !killed:
				t.Logf("killed at each of %d writes", n-1)
				return
			}
		}
		out, err := exec.CommandContext(t.Context(), rootctl, args...).CombinedOutput()
		if err != nil && (isDone == "" || !strings.Contains(string(out), isDone)) {
			t.Fatalf("after a kill at write %d: %v\n%s", n, err, out)
		}
		if got := describeDataDir(t, dataDir); n == 0 {
			want = got
		} else if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("after a kill at write %d (-want +got):\n%s", n, diff)
		}
	}
}

// describeDataDir opens a directory as rootd does, and returns its files, its keys for upgrades, and the state in its log.
func describeDataDir(t *testing.T, path string) (facts []string) {
	t.Helper()
	d, err := datadir.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	files, err := os.ReadDir(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		facts = append(facts, f.Name())
	}
	facts = append(facts, fmt.Sprint("keys: ", strings.Count(d.UpgradeKeys(), "minisign public key")),
		fmt.Sprint("epoch: ", d.Keys.Credential.Self().Epoch.Number))
	if _, err := os.Stat(d.RaftDir()); err != nil {
		return facts
	}
	log, _, err := restore.ReadLog(d, 0)
	if err != nil {
		t.Fatal(err)
	}
	state := log.View().State()
	networks, _ := state.Networks.Len()
	return append(facts, fmt.Sprintf("%d members, %d networks, epoch %d", len(state.Members), networks, state.Cluster.Epoch.Number))
}

func TestJobsKilledAtEachWrite(t *testing.T) {
	if testing.Short() {
		t.Skip("runs each job about a hundred times")
	}
	c := newRealCluster(t, 0, time.Hour)
	first := c.Machine("m1")
	ctl := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(c.Ctx, c.rootctl, append(args, "--data-dir", first.DataDir)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	ctl("init", "--name", "m1", "--endpoint", first.UDP.String())
	c.Members = append(c.Members, first)
	c.Start(first)
	ctl("network", "create", "home")

	t.Run("join", func(t *testing.T) {
		m := c.Machine("m2")
		killAtEachWrite(t, c.rootctl, "", func(string) []string {
			remove := exec.CommandContext(c.Ctx, c.rootctl, "member", "remove", "m2", "--yes", "--force", "--data-dir", first.DataDir)
			_ = remove.Run() // the first time, there is none
			return []string{"join", c.Token(0), "--name", "m2", "--address", m.Cluster.String(), "--endpoint", m.UDP.String(), "--wait", "0"}
		})
	})
	archive, key := filepath.Join(t.TempDir(), "archive.rootd"), filepath.Join(first.DataDir, datadir.FileRecoveryKey)
	recoveryKey, err := readArchiveKey(key)
	if err != nil {
		t.Fatal(err)
	}
	ctl("backup", "save", archive, "-r", recoveryKey.Identities()[0].(*age.X25519Identity).Recipient().String())
	if err := first.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	t.Run("restore", func(t *testing.T) {
		killAtEachWrite(t, c.rootctl, "", func(string) []string {
			return []string{"restore", archive, "--recovery-key", key, "--yes", "--force", "--name", "n", "--endpoint", first.UDP.String()}
		})
	})
	t.Run("recover", func(t *testing.T) {
		killAtEachWrite(t, c.rootctl, "is already the only server", func(dataDir string) []string {
			if out, err := exec.Command("cp", "-a", first.DataDir, dataDir).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			return []string{"recover", "--yes"}
		})
	})
}

// TestUpgradeKilledAtEachWrite kills all processes of a member at each write of an upgrade; rootctl itself writes nothing. After the next
// start, the same command must complete the upgrade, and leave the way back.
func TestUpgradeKilledAtEachWrite(t *testing.T) {
	if testing.Short() {
		t.Skip("upgrades a member many times")
	}
	bin, next := procs.Build(t, "../../rootctl", "../../rootd"), filepath.Join(buildVersion(t, "2.0.0"), "rootd")
	upgrade := func(n int) (facts []string, isKilled bool) {
		t.Run(fmt.Sprint("write ", n), func(t *testing.T) {
			c := &ownUpgrades{realCluster: emptyRealCluster(t.Context(), t, bin), next: next}
			m := c.add("m1", 0)
			c.must(0, "", "init", "--name", "m1", "--endpoint", m.UDP.String())
			isKilled = n > 0 && c.upgradeUntilWrite(n)
			c.Start(m)
			c.must(0, "", c.upgrade()...)
			c.settled("2.0.0")
			facts = c.describeUpgraded()
		})
		return facts, isKilled
	}
	want, _ := upgrade(0)
	const atOnce = 4 // an upgrade mostly waits
	killFrom := func(first int) {
		for n := first; !t.Failed(); n += atOnce * (*killedEvery) {
			got, isKilled := upgrade(n)
			if diff := cmp.Diff(want, got); diff != "" && got != nil {
				t.Errorf("after a kill at write %d (-want +got):\n%s", n, diff)
			}
			if !isKilled {
				t.Logf("the upgrade has fewer than %d writes; killed at one of each %d", n, *killedEvery)
				return
			}
		}
	}
	var killing sync.WaitGroup
	for i := range atOnce {
		killing.Go(func() { killFrom(*firstKilled + i*(*killedEvery)) })
	}
	killing.Wait()
}

// upgradeUntilWrite starts the only member and upgrades it. It reports whether the member was killed at its nth write since the upgrade
// began. Either way the member has ended.
func (c *ownUpgrades) upgradeUntilWrite(n int) (killed bool) {
	m := c.Members[0]
	var hasBegun atomic.Bool
	var err error
	groups, ended, isNth := make(chan int, 1), make(chan struct{}), nthCall(n)
	go func() {
		defer close(ended)
		defer close(groups)
		killed, err = killAtWrite(exec.Command(m.Binary, m.Flags()...), func(group int) { groups <- group },
			func() bool { return hasBegun.Load() && isNth() })
	}()
	group := <-groups
	if group == 0 {
		c.Skip("needs ptrace: ", err)
	}
	stop := func() {
		select {
		case <-ended:
		default:
			_ = unix.Kill(-group, unix.SIGKILL)
			<-ended
		}
	}
	defer stop()
	c.settled("devel")
	hasBegun.Store(true)
	tool := procs.StartTest(c, procs.Command{Path: c.rootctl, Args: c.upgrade("--data-dir", m.DataDir)})
	defer tool.Kill()
	c.until("the member is killed, or has kept the program", func() error {
		select {
		case <-ended:
			return nil
		default:
		}
		if state, _ := os.ReadFile(filepath.Join(m.DataDir, "programs", "state.json")); strings.Contains(string(state), admin.TurnKept) {
			return nil
		}
		return errors.New(tool.Output())
	})
	stop()
	if err != nil {
		c.Fatal(err)
	}
	return killed
}

// describeUpgraded returns the programs and the networks of the only member, once it has judged its turn.
func (c *ownUpgrades) describeUpgraded() (facts []string) {
	client := c.Admin(0)
	c.until("the turn is over", func() error {
		s, err := client.UpgradeStatus(c.Ctx)
		if err != nil {
			return err
		}
		m := s.Members[0]
		if m.Turn == nil || m.Turn.Outcome == admin.TurnTrial {
			return fmt.Errorf("%+v", m)
		}
		facts = []string{m.Version, "before: " + m.Former, m.Turn.Outcome, fmt.Sprint(len(m.Keys), " keys")}
		return nil
	})
	return append(facts, c.must(0, "", "network", "list"))
}
