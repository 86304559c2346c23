//go:build !(arm || 386 || quick)

// go-fuse does not compile for 32 bits.

package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// diskEnv is set in the child process that serves the file system. It names the backing directory; the mount point is that path plus
	// ".disk".
	diskEnv = "ROOTD_TEST_DISK"
	// hangEnv overrides how long the disk hangs.
	hangEnv = "ROOTD_TEST_DISK_HANGS"
)

// TestHangingDisk: while the disk hangs, a root answers and relays as before, and it can be stopped. When the disk comes back, the root
// writes its log again. The disk is a file system in another process, in a mount namespace of its own.
func TestHangingDisk(t *testing.T) {
	if dir := os.Getenv(diskEnv); dir != "" {
		serveDisk(t, dir)
		return
	}
	t.Parallel()
	if b, inside := isolated(t, nil, nil); inside {
		b.hangingDisk(t)
	}
}

// serveDisk serves the files of a directory until the process ends.
func serveDisk(t *testing.T, dir string) {
	root, err := fs.NewLoopbackRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	server, err := fs.Mount(dir+".disk", root, &fs.Options{DirectMountStrict: true, FsName: "disk", Name: "disk"})
	if err != nil {
		t.Skip(err)
	}
	server.Wait()
}

// disk starts a file system in another process. It hangs while that process is stopped.
func disk(t *testing.T) (path string, server *procs.Process) {
	t.Helper()
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		t.Skip(err)
	}
	dir := filepath.Join(t.TempDir(), "files")
	path = dir + ".disk"
	for _, d := range []string{dir, path} {
		if err := os.Mkdir(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	server = procs.StartTest(t, procs.Command{Path: os.Args[0], Args: []string{"-test.run=^TestHangingDisk$", "-test.v", "-test.timeout=0"}, Env: []string{diskEnv + "=" + dir}})
	eventually(t, "the file system is mounted", func() bool {
		select {
		case <-server.Done():
			t.Skipf("cannot mount a FUSE file system: %s", server.Output())
		default:
		}
		mounts, err := os.ReadFile("/proc/self/mounts")
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(mounts), path)
	})
	t.Cleanup(func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) })
	return path, server
}

func (b binaries) hangingDisk(t *testing.T) {
	path, server := disk(t)
	hangs := 25 * time.Second // longer than the timeout after which the root reports a hanging disk
	if s := os.Getenv(hangEnv); s != "" {
		var err error
		if hangs, err = time.ParseDuration(s); err != nil {
			t.Fatal(err)
		}
	}
	m := procs.MemberTest(t, b.rootd())
	m.DataDir = path
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Signal(syscall.SIGCONT) }) // runs before the kill: a process that is blocked on a disk cannot die
	if err := m.WaitReady(deadline(t)); err != nil {
		t.Fatal(err)
	}
	ds := devices(t, 40, readPlanet(t, m), m.UDP)
	for _, d := range ds[:2] {
		d.hello(t)
	}

	hang(t, server, true)
	began := time.Now()
	var worst time.Duration
	hellos, sent, lost := 0, 0, 0
	for i := 2; i < len(ds) || time.Since(began) < hangs; i++ {
		at := time.Now()
		ds[i%len(ds)].hello(t) // includes new devices
		worst = max(worst, time.Since(at))
		hellos++
		for range 10 {
			if sent++; !relayed(ds[0], ds[1]) {
				lost++
			}
		}
		wait.For(t.Context(), 100*time.Millisecond)
	}
	t.Logf("in %v: %d HELLOs, the slowest answered after %v; %d packets relayed, %d of them lost", time.Since(began).Round(time.Second), hellos, worst, sent, lost)
	if worst > 10*time.Second || lost > sent/1000 { // an answer that waited for a write would take 15 s
		t.Error("clients noticed that the disk hung")
	}

	hang(t, server, false)
	for _, d := range []*device{ds[0], ds[len(ds)-1]} {
		waitKnown(t, m, d.id.Address)
	}
	if err := m.Process().WaitOutput(deadline(t), "writing the log again"); err != nil {
		t.Error(err)
	}
	if output := m.Process().Output(); strings.Count(output, "level=ERROR") != 1+int((hangs-15*time.Second)/(10*time.Minute)) {
		t.Errorf("output:\n%s", output)
	}

	hang(t, server, true)
	ds[3].hello(t)
	began = time.Now()
	if err := m.Process().Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the process has exited", func() bool { return hasExited(t, m.Process().PID()) })
	t.Logf("stopped after %v", time.Since(began).Round(time.Millisecond))
	if took := time.Since(began); took > 30*time.Second { // TimeoutStopSec of the unit
		t.Errorf("stopped only after %v", took)
	}
	eventually(t, "another process can take the port", func() bool {
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(m.UDP))
		return err == nil && c.Close() == nil
	})
}

// hasExited reports whether a process runs none of its code any more. The kernel keeps it in its list as long as a thread waits for a
// disk, and that may be any thread, also the first one, whose state stands for the process.
func hasExited(t *testing.T, pid int) bool {
	t.Helper()
	const exiting, killed = 0x4, 1 << (syscall.SIGKILL - 1) // PF_EXITING; the signal with which the kernel ends the other threads
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, file := range threads {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // the thread is gone
		}
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // from the third on, see proc_pid_stat(5)
		flags, errFlags := strconv.ParseUint(fields[9-3], 10, 64)
		pending, errPending := strconv.ParseUint(fields[31-3], 10, 64)
		if err := errors.Join(errFlags, errPending); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if flags&exiting == 0 && pending&killed == 0 {
			return false
		}
	}
	return true
}

// hang stops or resumes the process that serves the disk.
func hang(t *testing.T, server *procs.Process, stop bool) {
	t.Helper()
	s := syscall.SIGCONT
	if stop {
		s = syscall.SIGSTOP
	}
	if err := server.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// relayed reports whether a packet from one device reaches the other through the root.
func relayed(from, to *device) bool {
	p := vl1.NewPacket(make([]byte, 0, 100), rand.Uint64(), to.id.Address, from.id.Address, vl1.VerbFrame)
	p = append(p, "sealed, as far as the root can see"...)
	_, _ = from.conn.Write(p)
	timeout := time.After(5 * time.Second)
	for {
		select {
		case got := <-to.peers:
			if got.ID() == p.ID() {
				return true
			}
		case <-timeout:
			return false
		}
	}
}
