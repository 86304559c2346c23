package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

// server looks like a separate machine to systemd and rootd. See testdata/systemd.sh.
type server struct{ pid int }

// TestUnit installs rootd as docs/install.md describes, and runs its unit under a real systemd with the real sandbox.
func TestUnit(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	files := release(t)
	pack(t, files, "0.4.0")
	s := boot(t, files)
	s.install(t, "sudo apt install", "sudo rootctl status")
	t.Run("installed", s.installed)
	t.Run("relays in the driver", s.loadsExpress)
	t.Run("backups", s.backsUp)
	t.Run("silent store", s.stopsWithSilentStore)
	t.Run("address that comes later", s.waitsForAddress)
	t.Run("many failures", s.failsOften)
	t.Run("no quorum", s.startsWithoutQuorum)
	t.Run("recovered by root", s.recovers)
	t.Run("upgraded", s.upgrades)
	t.Run("sandbox of a new program", s.staysInSandbox)
	t.Run("removed", s.removed)
}

// release builds the programs, and returns a directory with the files of a release archive. It skips the test where machines cannot be
// booted.
func release(t *testing.T) string {
	t.Helper()
	return releaseOf(t, "0.4.0")
}

func releaseOf(t *testing.T, version string) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for _, program := range []string{"/lib/systemd/systemd", "ip", "nsenter", "unshare", "useradd"} {
		testenv.Program(t, program)
	}
	release := procs.Build(t, "-ldflags=-X=github.com/rootd/rootd/fsm/build.version="+version,
		"../../../rootd", "../../../rootctl", "../../../rootswarm", "filippo.io/age/cmd/age-keygen")
	for _, name := range []string{"rootd.toml", "rootd.service", "sysctl.conf"} {
		b, err := os.ReadFile("../../../../scripts/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(release, name), b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return release
}

// deb is the name of the package in docs/install.md.
const deb = "rootd_0.4.0_amd64.deb"

// pack adds the package to a release, and returns its name.
func pack(t *testing.T, release, version string) (name string) {
	t.Helper()
	testenv.Program(t, "apt")
	c := exec.CommandContext(t.Context(), "../../../../scripts/package/build.sh", release, runtime.GOARCH, version, release)
	c.Env = append(os.Environ(), "SOURCE_DATE_EPOCH=1800000000")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build the packages: %v\n%s", err, out)
	}
	name = strings.Replace(deb, "0.4.0", version, 1)
	if built := strings.Replace(name, "amd64", runtime.GOARCH, 1); built != name {
		if err := os.Rename(release+"/"+built, release+"/"+name); err != nil {
			t.Fatal(err)
		}
	}
	return name
}

// boot starts a machine, which ends with the test. The files of the release are in its directory /release.
func boot(t *testing.T, release string) server {
	t.Helper()
	group := controlGroup(t)
	var output bytes.Buffer
	c := exec.CommandContext(t.Context(), "unshare", "--cgroup", "bash", "testdata/systemd.sh", t.TempDir(), release)
	c.Stdout, c.Stderr = &output, &output
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		UseCgroupFD: true, CgroupFD: int(group.Fd()), Setsid: true, Pdeathsig: syscall.SIGKILL,
	}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // Pdeathsig fires when this thread ends
		err := c.Start()
		started <- err
		if err == nil {
			_ = c.Wait()
		}
	}()
	if err := <-started; err != nil {
		t.Skipf("no namespaces here: %v", err)
	}
	t.Cleanup(func() {
		_ = c.Process.Kill()
		<-ended
	})
	s := server{c.Process.Pid}
	eventually(t, "systemd has started", func() bool {
		select {
		case <-ended:
			t.Skipf("systemd does not start here: %s", output.String())
		default:
		}
		out, _ := s.command("systemctl", "is-system-running").Output() // exits with an error for "degraded"
		state := strings.TrimSpace(string(out))
		return state == "running" || state == "degraded"
	})
	return s
}

// controlGroup creates a control group for the machine, so that its systemd does not see the host's processes.
func controlGroup(t *testing.T) *os.File {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if f[2] != "cgroup2" {
			continue
		}
		path, err := os.MkdirTemp(f[1], "rootd-test-") //nolint:usetesting // a control group, not a directory of a disk
		if err != nil {
			t.Skipf("no control groups here: %v", err)
		}
		t.Cleanup(func() { removeGroups(t, path) })
		group, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { group.Close() })
		return group
	}
	t.Skip("no control groups here")
	return nil
}

// removeGroups removes a control group whose processes have been killed, with the groups inside.
func removeGroups(t *testing.T, path string) {
	t.Helper()
	removed := testenv.Waiter{Limit: 10 * time.Second, Pause: 10 * time.Millisecond}.Poll(func() bool {
		var groups []string
		_ = filepath.WalkDir(path, func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				groups = append(groups, name)
			}
			return nil
		})
		for _, g := range slices.Backward(groups) { // the inner ones first
			_ = os.Remove(g)
		}
		return len(groups) == 0
	})
	if !removed {
		t.Errorf("%s is still in use", path)
	}
}

// command returns a command that runs as root on the machine.
func (s server) command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--target", fmt.Sprint(s.pid), "--all", "--"}, args...)...)
}

// run runs a command that must succeed, and returns what it prints.
func (s server) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.command(append([]string{"timeout", "180"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s\nThe log:\n%s", args, err, out, s.log(t))
	}
	return string(out)
}

// path returns the host's path to a file on the machine.
func (s server) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", s.pid, name) }

func (s server) log(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(s.path("/run/rootd.log"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return string(b)
}

// configure replaces the configuration and empties the log. The log is printed if the test fails.
func (s server) configure(t *testing.T, lines ...string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("The log:\n%s", s.log(t))
		}
	})
	text := strings.Join(append([]string{`peers.drain_at_stop = "0s"`}, lines...), "\n") + "\n"
	if err := errors.Join(os.WriteFile(s.path("/etc/rootd/rootd.toml"), []byte(text), 0o644), os.Truncate(s.path("/run/rootd.log"), 0)); err != nil {
		t.Fatal(err)
	}
}

// property returns a systemd property of the service.
func (s server) property(t *testing.T, name string) string {
	t.Helper()
	return strings.TrimSpace(s.run(t, "systemctl", "show", "rootd", "--value", "--property", name))
}

// inside moves the calling goroutine into the machine's network namespace. The goroutine must not be used for another test.
func (s server) inside(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", s.pid))
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	if err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
}

// answers checks that a client gets an answer at an address.
func (s server) answers(t *testing.T, address string) {
	t.Helper()
	s.inside(t)
	raw, err := os.ReadFile(s.path("/var/lib/rootd/planet"))
	if err != nil {
		t.Fatal(err)
	}
	planet, _, err := vl1.DecodeWorld(raw)
	if err != nil {
		t.Fatal(err)
	}
	devices(t, 1, planet, netip.MustParseAddrPort(address))[0].hello(t)
}

// install runs the commands of docs/install.md, starting at from and stopping before until. An empty until runs them to the end.
func (s server) install(t *testing.T, from, until string) {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	all := excerpts(t, string(page))
	index := func(command string) int {
		i := slices.IndexFunc(all, func(e excerpt) bool { return strings.HasPrefix(e.text, command) })
		if i < 0 {
			t.Fatalf("docs/install.md has no command %q", command)
		}
		return i
	}
	end := len(all)
	if until != "" {
		end = index(until)
	}
	for _, e := range all[index(from):end] {
		s.run(t, "bash", "-ec", "cd /release\n"+e.text)
	}
}

// installed: the service runs as its own user, and checks identities at a lower priority.
func (s server) installed(t *testing.T) {
	if state := s.property(t, "ActiveState"); state != "active" {
		t.Errorf("the service is %s", state)
	}
	s.run(t, "runuser", "-u", "rootd", "--", "rootctl", "status")
	files := s.run(t, "dpkg", "-L", "rootd")
	for _, name := range []string{
		"/usr/lib/sysctl.d/30-rootd.conf", "/usr/share/man/man1/rootctl-init.1.gz", "/usr/share/man/man7/rootd-install.7.gz",
		"/usr/share/bash-completion/completions/rootctl", "/usr/share/doc/rootd/copyright",
	} {
		if !strings.Contains(files, name+"\n") {
			t.Errorf("the package has no %s:\n%s", name, files)
		}
	}
	if files := s.run(t, "find", "/var/lib/rootd", "!", "-user", "rootd"); files != "" {
		t.Errorf("files not owned by the service's user:\n%s", files)
	}
	s.answers(t, "203.0.113.1:9993")
	priorities := s.run(t, "bash", "-c", "cat /proc/$(systemctl show rootd --value --property MainPID)/task/*/stat")
	low := 0
	for line := range strings.Lines(priorities) {
		_, after, _ := strings.Cut(line, ") ")
		if f := strings.Fields(after); len(f) > 16 && f[16] == "10" { // the nice value
			low++
		}
	}
	if low == 0 {
		t.Errorf("no thread has a lower priority:\n%s", priorities)
	}
}

// backsUp: backups to the unit's own directory work. For any other directory, the log and the status name the setting that allows it.
func (s server) backsUp(t *testing.T) {
	archives := func(dir string) func() bool {
		return func() bool {
			all, err := filepath.Glob(s.path(dir) + "/*.rootd")
			return err == nil && len(all) > 0
		}
	}
	s.configure(t, `backup.every = "1s"`, `backup.store = "/var/lib/rootd-backups"`)
	s.run(t, "systemctl", "restart", "rootd")
	eventually(t, "a backup in the directory of the unit", archives("/var/lib/rootd-backups"))

	s.configure(t, `backup.store = "/home/alice"`)
	s.run(t, "systemctl", "restart", "rootd")
	eventually(t, "the log explains that the unit hides /home", func() bool {
		return strings.Contains(s.log(t), "backup.store: /home/alice: the systemd unit hides home directories")
	})

	s.configure(t, `backup.every = "1s"`, `backup.store = "/mnt/alice"`)
	s.run(t, "systemctl", "restart", "rootd")
	const fix = "ReadWritePaths=/mnt/alice"
	eventually(t, "the log names the fix twice: at the start, and with the failure", func() bool { return strings.Count(s.log(t), fix) >= 2 })
	eventually(t, "status names the fix", func() bool { return strings.Contains(s.run(t, "rootctl", "status"), fix) })
	if err := os.WriteFile(s.path("/etc/systemd/system/rootd.service.d/backup.conf"), []byte("[Service]\n"+fix+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	s.run(t, "install", "-d", "-o", "rootd", "-m", "700", "/mnt/alice")
	s.run(t, "systemctl", "daemon-reload")
	s.run(t, "systemctl", "restart", "rootd")
	eventually(t, "a backup in the other directory", archives("/mnt/alice"))
}

// stopsWithSilentStore: a store that accepts connections and never answers does not keep the service from stopping in time.
func (s server) stopsWithSilentStore(t *testing.T) {
	s.inside(t)
	store, err := net.Listen("tcp", "203.0.113.1:9000")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s.configure(t, "[backup]", `every = "1s"`, `store = "s3://bucket/alice"`, `s3_endpoint = "http://203.0.113.1:9000"`, `s3_region = "x"`,
		`s3_credentials = "/etc/rootd/s3"`)
	if err := os.WriteFile(s.path("/etc/rootd/s3"), []byte("access\nsecret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.run(t, "chown", "rootd", "/etc/rootd/s3")
	s.run(t, "systemctl", "restart", "rootd")
	if err := store.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	c, err := store.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s.run(t, "systemctl", "stop", "rootd")
	if result := s.property(t, "Result"); result != "success" {
		t.Errorf("stopped with %s:\n%s", result, s.log(t))
	}
}

// waitsForAddress: while one listen address is missing, rootd serves on the others. It serves on the missing one as soon as it appears.
func (s server) waitsForAddress(t *testing.T) {
	s.configure(t, `listen = ["203.0.113.1:9993", "203.0.113.77:9993"]`, `cluster.listen = "203.0.113.77:9995"`, `http.listen = "203.0.113.77:9994"`)
	s.run(t, "systemctl", "restart", "rootd")
	eventually(t, "the log names the address", func() bool { return strings.Contains(s.log(t), "203.0.113.77:9993: no interface has it") })
	t.Run("meanwhile", func(t *testing.T) { s.answers(t, "203.0.113.1:9993") })
	s.run(t, "ip", "address", "add", "203.0.113.77/32", "dev", "lo")
	t.Run("then", func(t *testing.T) { s.answers(t, "203.0.113.77:9993") })
	eventually(t, "the log reports the address", func() bool { return strings.Contains(s.log(t), "all listen addresses are available") })
}

// failsOften: systemd keeps restarting rootd, so it is back once the cause is fixed.
func (s server) failsOften(t *testing.T) {
	s.configure(t, `lisen = "typing error"`)
	if err := s.command("systemctl", "restart", "rootd").Run(); err == nil {
		t.Error("started with a wrong configuration")
	}
	eventually(t, "more than five failures", func() bool { return strings.Count(s.log(t), "did you mean listen?") > 6 })
	s.configure(t)
	eventually(t, "it is back", func() bool { return s.property(t, "ActiveState") == "active" })
}

// startsWithoutQuorum: a member that is left alone starts, serves what its log has, and is not restarted.
func (s server) startsWithoutQuorum(t *testing.T) {
	s.configure(t, `listen = ["203.0.113.1:9993"]`, `cluster.listen = "203.0.113.1:9995"`) // the other addresses are for m2
	s.run(t, "systemctl", "restart", "rootd")
	token := s.run(t, "bash", "-c", `rootctl token create -o json | sed -n 's/.*"token": *"\(rootd-join[^"]*\)".*/\1/p'`)
	s.run(t, "ip", "address", "add", "203.0.113.2/32", "dev", "lo")
	s.run(t, "rootctl", "join", strings.TrimSpace(token), "--name", "m2", "--endpoint", "203.0.113.2:9993", "--data-dir", "/srv/m2", "--yes", "--wait", "0")
	other := s.command("bash", "-c", "echo $$ >/run/m2.pid; exec rootd -data-dir /srv/m2 -listen 203.0.113.2:9993 -cluster-listen 203.0.113.2:9995 -http-listen off")
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "m2 votes", func() bool {
		list, _ := s.command("rootctl", "member", "list").Output()
		for line := range strings.Lines(string(list)) {
			if strings.HasPrefix(line, "m2") && strings.Contains(line, " voter ") {
				return true
			}
		}
		return false
	})
	s.run(t, "bash", "-c", "kill -9 $(cat /run/m2.pid)")
	_ = other.Wait()

	s.run(t, "systemctl", "restart", "rootd")
	if state := s.property(t, "ActiveState"); state != "active" {
		t.Errorf("the service is %s", state)
	}
	eventually(t, "systemctl status names the reason", func() bool { return strings.Contains(s.property(t, "StatusText"), "no leader") })
	s.answers(t, "203.0.113.1:9993")
}

// recovers: the service can read the files that rootctl writes as root.
func (s server) recovers(t *testing.T) {
	s.run(t, "systemctl", "stop", "rootd")
	s.run(t, "rootctl", "recover", "--yes")
	s.run(t, "systemctl", "start", "rootd")
	eventually(t, "it leads", func() bool { return s.command("rootctl", "status").Run() == nil })
	if files := s.run(t, "find", "/var/lib/rootd", "!", "-user", "rootd"); files != "" {
		t.Errorf("files not owned by the service's user:\n%s", files)
	}
}

// upgrades: the new package restarts a member that cannot hand over its sockets, and otherwise reloads it. If the new version rejects the
// configuration, the old process keeps serving and the upgrade fails.
func (s server) upgrades(t *testing.T) {
	s.configure(t, `listen = ["0.0.0.0:9993"]`) // overlaps with the present address
	before := s.property(t, "MainPID")
	out := s.run(t, "dpkg", "--install", "/release/"+deb)
	after := s.property(t, "MainPID")
	if after == before || !strings.Contains(out, "rootd 0.4.0 is running") {
		t.Errorf("not restarted: process %s, then %s:\n%s", before, after, out)
	}
	s.run(t, "rootctl", "status")

	s.configure(t, `listen = ["0.0.0.0:9993", "0.0.0.0:443"]`)
	if out := s.run(t, "dpkg", "--install", "/release/"+deb); s.property(t, "MainPID") != after || !strings.Contains(out, "rootd 0.4.0 is running") {
		t.Errorf("not reloaded:\n%s", out)
	}
	t.Run("at a new port", func(t *testing.T) { s.answers(t, "203.0.113.1:443") })

	s.configure(t, `lisen = "typing error"`)
	text, err := s.command("dpkg", "--install", "/release/"+deb).CombinedOutput()
	if err == nil || !strings.Contains(string(text), "did you mean listen?") || s.property(t, "MainPID") != after {
		t.Errorf("with a wrong configuration: %v\n%s", err, text)
	}
	s.configure(t)
	s.run(t, "dpkg", "--configure", "rootd")
}

// staysInSandbox looks at the process that has taken over, which rootd has started and not systemd.
func (s server) staysInSandbox(t *testing.T) {
	s.run(t, "systemctl", "reload", "rootd")
	supervisor, uid := s.property(t, "MainPID"), strings.TrimSpace(s.run(t, "id", "-u", "rootd"))
	pid := strings.TrimSpace(s.run(t, "cat", "/var/lib/rootd/lock"))
	if pid == supervisor {
		t.Fatal("no new process serves")
	}
	status := s.run(t, "cat", "/proc/"+pid+"/status")
	const onlyLowPorts = "0000000000000400"
	for _, line := range []string{"Uid:" + strings.Repeat("\t"+uid, 4), "NoNewPrivs:\t1", "Seccomp:\t2", "CapBnd:\t" + onlyLowPorts} {
		if !strings.Contains(status, line+"\n") {
			t.Errorf("the process lacks %q:\n%s", line, status)
		}
	}
	if out, err := s.command("touch", "/proc/"+pid+"/root/etc/new").CombinedOutput(); !strings.Contains(string(out), "Read-only") {
		t.Errorf("its /etc is not read-only: %v: %s", err, out)
	}
	out, err := s.command("runuser", "-u", "rootd", "--", "cat", "/etc/rootd/upgrade.key").CombinedOutput()
	if !strings.Contains(string(out), "denied") {
		t.Errorf("the account rootd reads upgrade.key: %v", err)
	}
}

// removed: not even a purge deletes the keys of the root.
func (s server) removed(t *testing.T) {
	out := s.run(t, "dpkg", "--purge", "rootd")
	if !strings.Contains(out, "/var/lib/rootd stays") {
		t.Error(out)
	}
	s.run(t, "test", "-e", "/var/lib/rootd/identity.secret", "-a", "!", "-e", "/etc/rootd/rootd.toml", "-a", "!", "-e", "/usr/bin/rootd")
}
