package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Supported reports whether rootd can replace itself on this system.
const Supported = true

// Self is the executable of this process, also after a package has replaced its file.
const Self = "/proc/self/exe"

// variable holds the [legacy] of a process, as JSON.
const variable = "ROOTD_HANDOVER"

// legacy is what a process gets from the one that started it. Descriptors are 0 if there is none.
type legacy struct {
	Installed string   `json:"installed"`         // the file that the first process was started from
	Control   int      `json:"control,omitempty"` // to the supervisor, or from it to the process that serves
	Channel   int      `json:"channel,omitempty"` // to the predecessor
	Sockets   []Shared `json:"sockets,omitempty"`

	// Set when the first process has executed itself again.
	Member   string `json:"member,omitempty"`   // its data directory; the configuration may be unreadable by now
	Serving  int    `json:"serving,omitempty"`  // ID of the process that serves; 0: none
	Stopping bool   `json:"stopping,omitempty"` // a signal came during the handover
}

// message is a datagram to the supervisor.
type message struct {
	Notify    string `json:"notify,omitempty"`    // for the service manager
	Successor int    `json:"successor,omitempty"` // ID of the process that serves now; its control socket is attached
	Orderly   bool   `json:"orderly,omitempty"`   // the exit that follows is not a crash
}

// Process is this process, with its place among the processes of a member.
type Process struct {
	Sockets
	Predecessor *Channel // nil: no process hands over to this one

	legacy  legacy
	control *net.UnixConn // nil: this is the first process
}

// Current returns this process. Call it once. orphaned is called if the supervisor dies.
func Current(orphaned func()) (p *Process, err error) {
	p = new(Process)
	text, inherited := os.LookupEnv(variable)
	if !inherited {
		p.legacy.Installed, err = os.Executable()
		return p, err
	}
	if err := errors.Join(json.Unmarshal([]byte(text), &p.legacy), os.Unsetenv(variable)); err != nil {
		return nil, fmt.Errorf("read %s: %w", variable, err)
	}
	_ = os.WriteFile("/proc/self/comm", []byte("rootd"), 0) // otherwise ps may show "exe"
	if p.legacy.Member != "" {
		return p, nil
	}
	for _, shared := range p.legacy.Sockets {
		syscall.CloseOnExec(shared.FD)
		p.inherited = append(p.inherited, &inheritedSocket{Shared: shared})
	}
	if p.legacy.Channel != 0 {
		conn, err := unixConn(p.legacy.Channel)
		if err != nil {
			return nil, err
		}
		p.Predecessor = NewChannel(conn)
	}
	if p.control, err = unixConn(p.legacy.Control); err != nil {
		return nil, err
	}
	go func() { // lives as long as the process
		_, _ = p.control.Read(make([]byte, 1)) // the supervisor sends nothing
		orphaned()
	}()
	return p, nil
}

// Installed returns the file that the first process was started from. A package may have replaced it since.
func (p *Process) Installed() string { return p.legacy.Installed }

// Supervised reports whether a supervisor runs beside this process.
func (p *Process) Supervised() bool { return p.control != nil }

// Supervises reports whether this process has handed over, and must call [Process.Supervise].
func (p *Process) Supervises() (dataDir string, ok bool) {
	return p.legacy.Member, p.legacy.Member != ""
}

// Notify sends a state to the service manager, by way of the supervisor.
func (p *Process) Notify(state string) error { return p.send(message{Notify: state}, nil) }

// ExitsOrderly tells the supervisor that the following exit is not a crash.
func (p *Process) ExitsOrderly() {
	if p.Supervised() {
		_ = p.send(message{Orderly: true}, nil) // it fails only if the supervisor is gone
	}
}

func (p *Process) send(m message, rights []byte) error {
	b, err := json.Marshal(m)
	if err == nil {
		_, _, err = p.control.WriteMsgUnix(b, rights, nil)
	}
	if err != nil {
		return fmt.Errorf("send to the supervisor: %w", err)
	}
	return nil
}

// Successor is a process that was started to take over.
type Successor struct {
	*Channel
	pid     int
	control int // the supervisor's end; this process holds it until [Process.Retire]
}

// Start starts a program with the arguments of this process, and gives it the sockets.
func (p *Process) Start(file string, sockets []Shared) (*Successor, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(ends[1]) //nolint:errcheck // the successor has its own copy
	conn, err := unixConn(ends[0])
	if err != nil {
		return nil, err
	}
	s := &Successor{Channel: NewChannel(conn)}
	if s.pid, s.control, err = p.spawn(file, ends[1], sockets); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// spawn starts a process that serves. channel is 0 if it has no predecessor. It uses no [os.File], because those change the mode of a
// socket, which this process may be reading from.
func (p *Process) spawn(file string, channel int, sockets []Shared) (pid, control int, err error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, 0, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(ends[1]) //nolint:errcheck // the new process has its own copy
	files := []uintptr{0, 1, 2}
	pass := func(fd int) int {
		files = append(files, uintptr(fd))
		return len(files) - 1
	}
	l := legacy{Installed: p.legacy.Installed, Control: pass(ends[1])}
	if channel != 0 {
		l.Channel = pass(channel)
	}
	for _, shared := range sockets {
		l.Sockets = append(l.Sockets, Shared{shared.Name, pass(shared.FD)})
	}
	if pid, err = syscall.ForkExec(file, os.Args, &syscall.ProcAttr{Env: l.environment(), Files: files}); err != nil {
		_ = unix.Close(ends[0])
		return 0, 0, fmt.Errorf("start %s: %w", file, err)
	}
	return pid, ends[0], nil
}

// environment returns the variables for the next process. With WATCHDOG_PID it would take the watchdog for that of another process.
func (l legacy) environment() []string {
	text, _ := json.Marshal(l) // plain data
	others := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "WATCHDOG_PID=") })
	return append(others, variable+"="+string(text))
}

// exitWithin is how long a successor that has failed may take to exit by itself, with its last words.
const exitWithin = 2 * time.Second

// Abort ends a successor that has not taken over, and returns how it ended.
func (s *Successor) Abort() Exit {
	s.Close()
	defer unix.Close(s.control) //nolint:errcheck // nothing was written
	var status unix.WaitStatus
	for until := time.Now().Add(exitWithin); time.Now().Before(until); <-time.After(5 * time.Millisecond) {
		if pid, _ := unix.Wait4(s.pid, &status, unix.WNOHANG, nil); pid == s.pid {
			return exitOf(status)
		}
	}
	_ = unix.Kill(s.pid, unix.SIGKILL)
	return reap(s.pid)
}

// Retire leaves the member to a successor. If that is nil, the supervisor starts a program. In the first process, Retire does not return
// unless it fails. Any other process must exit afterwards. If ctx has ended, the member stops.
func (p *Process) Retire(ctx context.Context, s *Successor, dataDir string) error {
	switch {
	case p.Supervised() && s != nil:
		return p.send(message{Successor: s.pid}, unix.UnixRights(s.control))
	case p.Supervised():
		return nil // an exit that is not orderly
	}
	l := legacy{Installed: p.legacy.Installed, Member: dataDir, Stopping: ctx.Err() != nil}
	if s != nil {
		l.Serving, l.Control = s.pid, s.control
		if _, err := unix.FcntlInt(uintptr(s.control), unix.F_SETFD, 0); err != nil {
			return os.NewSyscallError("fcntl", err)
		}
	}
	if err := becomeReaper(); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGHUP) // until the supervisor handles it
	return fmt.Errorf("become the supervisor: %w", syscall.Exec(Self, os.Args, l.environment()))
}

// unixConn takes over a descriptor.
func unixConn(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "handover")
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("open descriptor %d of the handover: %w", fd, err)
	}
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("descriptor %d of the handover is not a unix socket", fd), conn.Close())
	}
	return socket, nil
}
