package safefs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// run runs op with the rights of the account. Linux keeps rights for each thread, so the rest of the process is not affected. The real and
// the saved user stay root, so the account cannot signal or trace the thread.
func (a account) run(op func() error) error {
	if !isKnown(a) {
		return op() // the owner is outside this user namespace, where its root has no special rights
	}
	groups := a.groups()
	ownGroup := os.Getegid()
	ownGroups, err := unix.Getgroups()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer func() {
		if setThreadID(sysSetresuid, 0) != nil || setThreadID(sysSetresgid, ownGroup) != nil {
			panic("safefs: a thread cannot become root again")
		}
		_ = unix.Setgroups(ownGroups) // if this fails, so has the change
		runtime.UnlockOSThread()
	}()
	if err := errors.Join(unix.Setgroups(groups), setThreadID(sysSetresgid, groups[0]), setThreadID(sysSetresuid, a.uid)); err != nil {
		return fmt.Errorf("root may not act as %s here: run the program as that user", a.name())
	}
	return op()
}

// setThreadID sets the effective user or group of this thread. The functions of package syscall would change all threads.
func setThreadID(call uintptr, id int) error {
	const keep = ^uintptr(0)
	if _, _, errno := syscall.RawSyscall(call, keep, uintptr(id), keep); errno != 0 {
		return errno
	}
	return nil
}

// nogroup is the group of an account that has no other one.
const nogroup = 65534

// groups returns the groups of the account, its own first. The group of its directory counts only if the system does not know the account.
func (a account) groups() []int {
	var groups []int
	if known, err := user.LookupId(strconv.Itoa(a.uid)); err == nil {
		further, _ := known.GroupIds() // without them, the account has fewer rights
		for _, text := range append([]string{known.Gid}, further...) {
			if id, err := strconv.Atoi(text); err == nil {
				groups = append(groups, id)
			}
		}
	}
	switch {
	case len(groups) > 0:
		return groups
	case a.gid != 0:
		return []int{a.gid}
	}
	return []int{nogroup}
}

// isKnown reports whether the account exists in the user namespace of this process.
func isKnown(a account) bool {
	ranges, err := os.ReadFile("/proc/self/uid_map")
	if err != nil {
		return true
	}
	for line := range strings.Lines(string(ranges)) {
		var first, outside, count uint32
		if _, err := fmt.Sscan(line, &first, &outside, &count); err != nil || uint32(a.uid)-first < count {
			return true
		}
	}
	return false
}

// pathOf returns a path that leads to an open file, whatever happens to its name.
func pathOf(file *os.File) string { return fmt.Sprint("/proc/self/fd/", file.Fd()) }

// withSocket calls dial with a path of the socket that nobody can replace by a link.
func (p *place) withSocket(dial func(path string) error) error {
	socket, err := p.open(unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer socket.Close()
	if info, err := socket.Stat(); err != nil || info.Mode().Type() == fs.ModeSymlink {
		return errReplaced
	}
	return dial(pathOf(socket))
}
