package rootctl

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/scripts/testenv"
)

// serviceUser is the ID of an account without a name, which owns the data directory.
const serviceUser = 61234

// sitesDir holds the copies of the data directory. The path of a socket must be short, so it is not the test's directory.
const sitesDir = "/dev/shm"

// inPrivateSites runs the current test again with a [sitesDir] that no other program sees, and reports whether the caller is to go on.
// Programs such as backups and find walk through the whole machine, and inotify does not say who has read a folder.
func inPrivateSites(t *testing.T) bool {
	t.Helper()
	if os.Geteuid() != 0 || testenv.TryNamespaces(t.Context(), unix.CLONE_NEWNS) != nil {
		return true
	}
	if !testenv.InNamespaces(t, unix.CLONE_NEWNS, fmt.Sprint("-test.short=", testing.Short())) {
		return false
	}
	if err := unix.Mount("tmpfs", sitesDir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	return true
}

// linkLab runs commands as root in copies of a data directory, in which the service has replaced files by links.
type linkLab struct {
	*realCluster
	template string   // a data directory that has served
	names    []string // of all its files and folders, and of those that it may have
	archive  string
}

func newLinkLab(t *testing.T) *linkLab {
	t.Helper()
	if os.Geteuid() != 0 || os.Chown(t.TempDir(), serviceUser, serviceUser) != nil {
		t.Skip("needs root, and a second user")
	}
	l := &linkLab{realCluster: newRealCluster(t, 0, 30*time.Minute), archive: filepath.Join(t.TempDir(), "a.rootd")}
	m := l.Machine("m1")
	m.Args = append(m.Args, "-console-listen", "off", "-frontends-listen", "off")
	l.template, l.Members = m.DataDir, []*procs.Member{m}
	c := &ownUpgrades{realCluster: l.realCluster}
	c.must(0, "", "init", "--name", "m1", "--endpoint", m.UDP.String())
	l.Start(m)
	c.must(0, "", "network", "create", "home")
	l.Eventually("there is a backup", func() error { return c.ctl("snapshot", "fetch", m.DataDir+"/backups", l.archive).Run() })
	l.Join(l.Machine("m2"), 0) // never starts, so there is something to recover from
	l.check(m.Stop(time.Minute))
	c.must(0, "", "recover", "--yes") // leaves a snapshot, and an old log
	l.Start(m)
	l.Join(l.Machine("m3"), 0)
	l.check(m.Stop(time.Minute))
	for _, name := range []string{"moons.d", "programs", "partner-backups", "spare"} {
		l.check(os.MkdirAll(filepath.Join(l.template, name), 0o700))
	}
	l.check(filepath.WalkDir(l.template, func(path string, _ fs.DirEntry, err error) error {
		if name, below := strings.CutPrefix(path, l.template+"/"); below && !strings.Contains(filepath.Dir(name), ".old-") {
			l.names = append(l.names, name)
		}
		return err
	}))
	l.names = append(l.names, datadir.FileSocket, datadir.FileCANext, datadir.FilePeers, datadir.FileJoin, datadir.FileRestore,
		datadir.FileRecover, datadir.FileOver, datadir.FileGeo, datadir.FileToken, "repair.json", "raft.new", "console.pem",
		"moons.d/a.moon", "programs/state.json", "programs/last-words", "spare/planet")
	slices.Sort(l.names)
	l.names = slices.Compact(l.names)
	return l
}

func (l *linkLab) check(errs ...error) {
	l.Helper()
	if err := errors.Join(errs...); err != nil {
		l.Fatal(err)
	}
}

// site is a data directory of the service, with a directory of root beside it.
type site struct {
	*linkLab
	top, data, outside string
	sockets            []net.Listener
}

// newSite copies the template. Only root can reach the copy, as with a volume of a container.
func (l *linkLab) newSite() *site {
	top, err := os.MkdirTemp(sitesDir, "links") //nolint:usetesting // see sitesDir
	l.check(err)
	s := &site{linkLab: l, top: top, data: top + "/data", outside: top + "/outside"}
	l.check(exec.CommandContext(l.Ctx, "cp", "-a", l.template, s.data).Run(), os.Mkdir(s.outside, 0o700))
	l.check(filepath.WalkDir(s.data, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chown(path, serviceUser, serviceUser))
	}))
	return s
}

func (s *site) remove() {
	for _, socket := range s.sockets {
		socket.Close()
	}
	s.check(os.RemoveAll(s.top))
}

// replace gives a file or folder to root, and leaves a link to it. Its content is valid, so a command that follows the link goes on.
func (s *site) replace(name string, hard bool) {
	inside, target := filepath.Join(s.data, name), filepath.Join(s.outside, strings.ReplaceAll(name, "/", "_"))
	switch err := os.Rename(inside, target); {
	case name == datadir.FileSocket:
		socket, err := net.Listen("unix", target)
		s.check(err)
		s.sockets = append(s.sockets, socket)
	case errors.Is(err, fs.ErrNotExist):
		s.check(os.WriteFile(target, []byte("{}"), 0o600))
	default:
		s.check(err)
	}
	s.check(filepath.WalkDir(target, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type() != fs.ModeSymlink {
			err = errors.Join(os.Chown(path, 0, 0), os.Chmod(path, 0o700))
		}
		return err
	}))
	if info, _ := os.Stat(target); hard && !info.IsDir() {
		s.check(os.Link(target, inside))
	} else {
		s.check(os.Symlink(target, inside))
	}
}

// describe returns the owner, mode and content of everything outside.
func (s *site) describe() map[string]string {
	all := map[string]string{}
	s.check(filepath.Walk(s.outside, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path)
			all[path] = fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid, info.Mode(), info.ModTime(), datadir.Fingerprint(content))
		}
		return err
	}))
	return all
}

// harm returns what run has changed or read outside. The kernel reports the reads. Root opens a hard link to see that it is one.
func (s *site) harm(hard bool, run func()) string {
	before := s.describe()
	watcher, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	s.check(err)
	defer unix.Close(watcher)
	events := uint32(unix.IN_ACCESS | unix.IN_MODIFY | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_DONT_FOLLOW)
	if !hard {
		events |= unix.IN_OPEN
	}
	watched := map[int]string{}
	for path := range before {
		id, err := unix.InotifyAddWatch(watcher, path, events)
		s.check(err)
		watched[id] = path
	}
	run()
	event := make([]byte, 4096)
	if n, _ := unix.Read(watcher, event); n > 0 {
		return fmt.Sprintf("%s was used: event %q", watched[int(event[0])], event[:min(n, 64)])
	}
	for _, socket := range s.sockets {
		s.check(socket.(*net.UnixListener).SetDeadline(time.Now().Add(10 * time.Millisecond)))
		if conn, err := socket.Accept(); err == nil {
			conn.Close()
			return "the socket got a connection"
		}
	}
	return cmp.Diff(before, s.describe())
}

// rootctlWith returns a command of rootctl. DATA stands for the data directory, and ARCHIVE for an archive.
func (s *site) rootctlWith(line string) *exec.Cmd {
	line = strings.NewReplacer("DATA", s.data, "ARCHIVE", s.archive, "KEY", s.template+"/recovery.key").Replace(line)
	cmd := exec.CommandContext(s.Ctx, s.rootctl, append(strings.Fields(line), "--data-dir", s.data, "--timeout", "1s")...)
	cmd.Dir = s.top
	return cmd
}

// serve runs rootd until it has written a change, or has refused to start.
func (s *site) serve() (served bool) {
	m := *s.Members[0]
	m.DataDir = s.data
	s.check(m.Start())
	defer m.Stop(time.Minute)
	testenv.Waiter{Limit: 20 * time.Second, Pause: 20 * time.Millisecond}.Poll(func() bool {
		served = s.rootctlWith("network create shop").Run() == nil
		return served || !m.Running()
	})
	return served
}

// runScripts runs the scripts of the packages, with this site as their machine. They find no systemd there.
func (s *site) runScripts() {
	paths := regexp.MustCompile(`(\s)(/(var|etc|usr|run)/)`)
	s.check(os.MkdirAll(s.top+"/var/lib/rootd-backups", 0o700), os.Symlink(s.data, s.top+"/var/lib/rootd"))
	calls := [][2]string{{"postinstall", "configure"}, {"preremove", "remove"}, {"postremove", "remove"}, {"postremove", "purge"}}
	for _, call := range calls {
		text, err := os.ReadFile("../../../scripts/package/" + call[0] + ".sh")
		s.check(err)
		const stubs = "getent() { :; }; useradd() { :; }; userdel() { :; }; install() { :; }; rmdir() { :; }\n"
		script := stubs + paths.ReplaceAllString(string(text), "$1"+s.top+"$2")
		if out, err := exec.CommandContext(s.Ctx, "sh", "-c", script, call[0], call[1]).CombinedOutput(); err != nil {
			s.Errorf("%v: %v\n%s", call, err, out)
		}
	}
}

// fileCommands use more of a data directory than its socket. All of them succeed if there is no link.
var fileCommands = []string{
	"init --name m1 --endpoint 127.0.0.1:9993", "planet inspect current", "planet inspect DATA/planet", "upgrade trust", "upgrade trust --new",
	"upgrade sign program", "snapshot list DATA/backups", "snapshot fetch DATA/backups got.rootd", "recover --dry-run",
	"snapshot verify ARCHIVE --archive-key DATA/recovery.key", "recover --yes",
}

// refusedCommands look at the directory before they find that they have nothing to do there.
var refusedCommands = []string{
	"status", "init --from ARCHIVE --archive-key KEY --yes --endpoint 127.0.0.1:9993", "recover --yes --salvage",
	"recover --yes --from DATA/backups", "snapshot save saved.rootd --no-secrets", "snapshot restore DATA/backups --yes",
}

// runAll runs rootd, the scripts and the commands that use files. It returns those that have failed, and should work without links.
func (s *site) runAll() (failed []string) {
	s.check(os.WriteFile(s.top+"/program", []byte("a program"), 0o600))
	s.runScripts()
	for _, line := range slices.Concat(fileCommands, refusedCommands) {
		out, err := s.rootctlWith(line).CombinedOutput()
		if err != nil && slices.Contains(fileCommands, line) {
			failed = append(failed, fmt.Sprintf("%s: %s", line, out))
		}
	}
	if exec.CommandContext(s.Ctx, s.Rootd, "-check", "-data-dir", s.data).Run() != nil || !s.serve() {
		failed = append(failed, "rootd")
	}
	return failed
}

// TestRootInTheDirectoryOfTheService: without links, root can do everything, and leaves no file that the service cannot use.
func TestRootInTheDirectoryOfTheService(t *testing.T) {
	if testing.Short() {
		t.Skip("starts many processes")
	}
	t.Parallel()
	s := newLinkLab(t).newSite()
	defer s.remove()
	if failed := s.runAll(); len(failed) > 0 {
		t.Errorf("failed:\n%s", strings.Join(failed, "\n"))
	}
	s.check(filepath.Walk(s.data, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Sys().(*syscall.Stat_t).Uid != serviceUser {
			t.Errorf("%s belongs to root", path)
		}
		return err
	}))
}

// TestRootFollowsNoLink replaces each file and folder by a symbolic link, and then by a hard one. Nothing outside changes or is read.
func TestRootFollowsNoLink(t *testing.T) {
	t.Parallel()
	if !inPrivateSites(t) {
		return
	}
	l := newLinkLab(t)
	names := l.names
	if testing.Short() {
		names = []string{datadir.FileLock, datadir.DirRaft}
	}
	for _, hard := range []bool{false, true} {
		for _, name := range names {
			if info, err := os.Stat(filepath.Join(l.template, name)); hard && err == nil && info.IsDir() {
				continue
			}
			s := l.newSite()
			s.replace(name, hard)
			if harm := s.harm(hard, func() { s.runAll() }); harm != "" {
				t.Errorf("%s, hard link %v: %s", name, hard, harm)
			}
			s.remove()
		}
	}
	t.Logf("%d files and folders", len(names))
}

// allCommands returns a line for each command of rootctl, with a word for each argument that it needs.
func allCommands(c *cobra.Command) (lines []string) {
	line := strings.TrimPrefix(c.CommandPath(), "rootctl")
	for _, arg := range strings.Fields(c.Use)[1:] {
		if !strings.ContainsAny(arg, "[]") {
			line += " 8a1b2c3d4e"
		}
	}
	for _, child := range c.Commands() {
		lines = append(lines, allCommands(child)...)
	}
	return append(lines, line)
}

// TestNoCommandFollowsALink runs every command of rootctl, so a new one is covered by itself. The commands have no network.
func TestNoCommandFollowsALink(t *testing.T) {
	if testing.Short() {
		t.Skip("starts many processes")
	}
	t.Parallel()
	if !inPrivateSites(t) {
		return
	}
	l := newLinkLab(t)
	commands := allCommands(newRoot(&env{getenv: func(string) string { return "" }}))
	// With the files that every command checks first in place, commands get further.
	first := regexp.MustCompile(`^(rootd\.json|identity\.|planet|ca[.-]|node\.|lock|superseded|recover\.)`)
	for _, keepsFirst := range []bool{false, true} {
		for _, hard := range []bool{false, true} {
			s := l.newSite()
			for _, name := range l.names {
				if !strings.Contains(name, "/") && !(keepsFirst && first.MatchString(name)) {
					s.replace(name, hard)
				}
			}
			harm := s.harm(hard, func() {
				for _, line := range commands {
					cmd := s.rootctlWith(line)
					cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
					if err := cmd.Run(); errors.Is(err, fs.ErrPermission) {
						t.Skip("needs network namespaces:", err)
					}
				}
			})
			if harm != "" {
				t.Errorf("hard links %v: %s", hard, harm)
			}
			s.remove()
		}
	}
	t.Logf("%d commands", len(commands))
}
