package internet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// Isolate gives a command its own network, mounts and process IDs. When it ends, the kernel ends all that it has started.
// The command must call [Enter] first.
func Isolate(cmd *exec.Cmd) {
	attr := &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	cmd.SysProcAttr = attr
}

// RunIsolated runs a command as [Isolate] describes, and waits for its end.
func RunIsolated(cmd *exec.Cmd) error {
	Isolate(cmd)
	runtime.LockOSThread() // the kernel ends the command with the thread that has started it
	defer runtime.UnlockOSThread()
	return cmd.Run()
}

// Enter makes /proc show only the processes of the command. The caller must be the command, or its first child.
func Enter() error {
	if os.Getpid() > 2 {
		return errors.New("this process does not have its own namespaces")
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	return nil
}

// Machine is a network namespace.
type Machine struct {
	Name      string
	OwnShares bool // of the CPU, for the programs that it starts: see [procs.Command]
	namespace *os.File

	holder *procs.Process // keeps the other namespaces of a container; nil: it has none
	enter  []string       // the flags of nsenter for these
}

// Here returns the machine that this process runs on.
func Here(name string) (*Machine, error) {
	namespace, err := os.Open("/proc/self/ns/net")
	return &Machine{Name: name, namespace: namespace}, err
}

// Close gives up the namespaces. They end with their last process and socket.
func (m *Machine) Close() {
	_ = m.namespace.Close() // fails only the second time
	if m.holder != nil {
		m.holder.Kill()
	}
}

// NewMachine returns a machine that has only its loopback interface.
func NewMachine(ctx context.Context, name string) (*Machine, error) {
	m := &Machine{Name: name}
	err := onOwnThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		m.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create a network namespace for %s: %w", name, err)
	}
	// Without duplicate address detection, IPv6 works at once.
	if err := m.Sysctl("ipv6/conf/default/accept_dad", 0); err != nil {
		return nil, err
	}
	return m, m.IP(ctx, "link set lo up")
}

// onOwnThread runs f on a thread that ends afterwards, so that no other goroutine gets its namespace.
func onOwnThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			// The main thread cannot end, and /proc shows its namespace as that of the process. While it is locked, f gets another.
			defer runtime.UnlockOSThread()
			result <- onOwnThread(f)
			return
		}
		err := errors.New("the function has ended its goroutine") // as t.Fatal does
		defer func() { result <- err }()
		err = f()
	}()
	return <-result
}

// Do runs f on the machine. Sockets that f opens stay there.
func (m *Machine) Do(f func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(m.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter %s: %w", m.Name, err)
		}
		return f()
	})
}

// Path returns a name by which other processes open the network namespace. ip(8) takes it after "netns".
func (m *Machine) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.namespace.Fd()) }

// Run runs a program on the machine, and returns its standard output.
func (m *Machine) Run(ctx context.Context, input, program string, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := m.Do(cmd.Run); err != nil {
		return nil, fmt.Errorf("%s: %s %s: %w\n%s%s", m.Name, filepath.Base(program), strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.Bytes(), nil
}

// Dial connects from the machine. The host must be an IP address.
func (m *Machine) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = m.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Transport makes HTTP requests from the machine, each on its own connection.
func (m *Machine) Transport() *http.Transport {
	return &http.Transport{DialContext: m.Dial, DisableKeepAlives: true, DisableCompression: true}
}

// Get fetches a URL from the machine. It waits for two seconds at most.
func (m *Machine) Get(ctx context.Context, url string) ([]byte, error) {
	client := http.Client{Timeout: 2 * time.Second, Transport: m.Transport()}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: GET %s: %s", m.Name, request.URL.Path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// IP runs commands of ip(8).
func (m *Machine) IP(ctx context.Context, commands ...string) error {
	_, err := m.Run(ctx, strings.Join(commands, "\n")+"\n", "ip", "-batch", "-")
	return err
}

// Sysctl writes a setting below /proc/sys/net.
func (m *Machine) Sysctl(name string, value int) error {
	return m.Do(func() error { return os.WriteFile("/proc/sys/net/"+name, []byte(strconv.Itoa(value)), 0o600) })
}

// Command returns a command that runs a program on the machine.
func (m *Machine) Command(program string, args ...string) procs.Command {
	return procs.Command{Path: "nsenter", Args: slices.Concat(m.enter, []string{"--net=" + m.Path(), program}, args), OwnShare: m.OwnShares}
}

// Start starts a program on the machine. log may be nil.
func (m *Machine) Start(log io.Writer, program string, args ...string) (*procs.Process, error) {
	c := m.Command(program, args...)
	c.Tee = log
	return procs.Start(c)
}

// Signal sends a signal to all processes of the machine. After an upgrade, rootd is more than the process that was started.
func (m *Machine) Signal(signal syscall.Signal) error {
	own, err := m.namespace.Stat()
	if err != nil {
		return err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		namespace, err := os.Stat("/proc/" + entry.Name() + "/ns/net")
		if err == nil && os.SameFile(own, namespace) {
			_ = syscall.Kill(pid, signal) // fails only if the process has just ended
		}
	}
	return nil
}

// OpenTUN creates a TUN device in the namespace of the calling thread, and returns its non-blocking file descriptor.
func OpenTUN(name string) (int, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return -1, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		_ = unix.Close(fd)
		return -1, fmt.Errorf("create the TUN device %s: %w", name, err)
	}
	return fd, nil
}
