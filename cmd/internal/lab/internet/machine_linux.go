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

// Enter makes /proc show only the caller and its descendants.
func Enter() error {
	if os.Getpid() != 1 {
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
	namespace *os.File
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
		result <- f()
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

// path returns a name by which other processes open the namespace.
func (m *Machine) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.namespace.Fd()) }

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

// Get fetches a URL from the machine. The host must be an IP address. It waits for two seconds at most.
func (m *Machine) Get(ctx context.Context, url string) ([]byte, error) {
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = m.Do(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}
	client := http.Client{Timeout: 2 * time.Second, Transport: transport}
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

// Start starts a program on the machine.
func (m *Machine) Start(log io.Writer, program string, args ...string) (*procs.Process, error) {
	return procs.Start(procs.Command{Path: "nsenter", Args: append([]string{"--net=" + m.path(), program}, args...), Tee: log})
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
