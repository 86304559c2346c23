package packets

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
)

// wiredEnv is set in the copy of the program that runs in a network namespace of its own.
const wiredEnv = "ROOTD_BENCH_WIRED"

// rerunInNamespace runs this program again in a new network namespace. It keeps its process IDs, because -wire needs kernel threads.
func rerunInNamespace(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, self, append([]string{Name}, args...)...)
	c.Env = append(os.Environ(), wiredEnv+"=1")
	c.Stdout, c.Stderr = stdout, stderr
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	return c.Run()
}

// wires connect the servers with the load, which is in another network namespace. Each server has a pair of veth interfaces. Packets of the
// generator arrive there in the buffer of a driver, as they do at a card.
type wires struct {
	*generator
	far   *internet.Machine // of the load
	cores [2]int
	n     int
	links []link.Link // a program stays attached while its link is referenced
}

// wire connects one server.
type wire struct {
	load, server *net.Interface
	thread       int // the kernel thread that receives for the server
}

func newWires(ctx context.Context, c *config) (*wires, error) {
	g, err := newGenerator(c.clients)
	if err != nil {
		return nil, err
	}
	w := &wires{generator: g, cores: c.cores}
	w.far, err = internet.NewMachine(ctx, "the load")
	if err != nil {
		return nil, err
	}
	return w, errors.Join(w.far.Do(w.prepare), ip("link set lo up"))
}

// prepare adds the addresses of the clients to the namespace of the load, and routes blank frames to the generator.
func (w *wires) prepare() error {
	if err := ip("route add local 10.64.0.0/10 dev lo", "link add blanks type veth peer name generator",
		"link set blanks arp off up", "link set generator up", fmt.Sprintf("route add %s dev blanks", blanksTo.Addr())); err != nil {
		return err
	}
	i, err := net.InterfaceByName("generator")
	if err != nil {
		return err
	}
	return w.attach(i, w.Send)
}

// plug connects a server, and returns the address for it.
func (w *wires) plug() (host netip.Addr, c wire, err error) {
	n := w.n
	w.n++
	host = netip.AddrFrom4([4]byte{10, 0, byte(n), 1})
	// Kernel threads are found by these names, so they must be unique across namespaces.
	far, near := fmt.Sprintf("l%d.%x", n, os.Getpid()), fmt.Sprintf("s%d.%x", n, os.Getpid())
	err = w.far.Do(func() (err error) {
		if err := ip(fmt.Sprintf("link add %s type veth peer name %s netns %d", far, near, os.Getpid()), fmt.Sprintf("addr add 10.0.%d.2/24 dev %s", n, far)); err != nil {
			return err
		}
		// On a real card, sending causes no interrupt that the server pays for. So this end polls while packets arrive.
		if c.load, _, err = startCard(far, w.cores[1], "gro_flush_timeout=20000", "napi_defer_hard_irqs=20"); err != nil {
			return err
		}
		return w.attach(c.load, w.Receive)
	})
	if err == nil {
		c.server, c.thread, err = startCard(near, w.cores[0])
	}
	if err != nil {
		return host, c, err
	}
	return host, c, ip(
		fmt.Sprintf("addr add %s/24 dev %s", host, near),
		fmt.Sprintf("rule add from %s table %d", host, n+1),
		fmt.Sprintf("route add 10.64.0.0/10 via 10.0.%d.2 table %d", n, n+1),
		fmt.Sprintf("route replace 10.64.0.0/10 via 10.0.%d.2", n)) // for the last server, if it does not choose its address
}

func (w *wires) attach(i *net.Interface, p *ebpf.Program) error {
	l, err := link.AttachXDP(link.XDPOptions{Program: p, Interface: i.Index, Flags: link.XDPDriverMode})
	if err != nil {
		return fmt.Errorf("attach a program to %s: %w", i.Name, err)
	}
	w.links = append(w.links, l)
	return nil
}

func ip(commands ...string) error {
	for _, c := range commands {
		if out, err := exec.Command("ip", strings.Fields(c)...).CombinedOutput(); err != nil { //nolint:noctx // it takes milliseconds
			return fmt.Errorf("ip %s: %w: %s", c, err, out)
		}
	}
	return nil
}

// startCard starts an interface that behaves like a network card. A kernel thread on the given core handles incoming packets, so that the
// CPU time of the two ends is counted separately.
func startCard(name string, core int, settings ...string) (i *net.Interface, thread int, err error) {
	if err := errors.Join(ip("link set "+name+" up"), offloads(name), set(name, append(settings, "threaded=1")...)); err != nil {
		return nil, 0, err
	}
	if thread, err = bindThread(name, core); err != nil {
		return nil, 0, err
	}
	i, err = net.InterfaceByName(name)
	return i, thread, err
}

// offloads makes an interface compute whole checksums, and receive what an XDP program sends.
func offloads(name string) error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	for _, value := range []struct{ command, data uint32 }{{unix.ETHTOOL_STXCSUM, 0}, {unix.ETHTOOL_SGRO, 1}} {
		request := struct {
			name  [unix.IFNAMSIZ]byte
			value unsafe.Pointer
			_     [16]byte
		}{value: unsafe.Pointer(&value)}
		copy(request.name[:], name)
		if _, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(s), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); e != 0 {
			return fmt.Errorf("set the offloads of %s: %w", name, e)
		}
	}
	return nil
}

// set changes settings of an interface.
func set(name string, settings ...string) error {
	steps := []string{"mount -t sysfs sysfs /sys", "cd /sys/class/net/" + name} // /sys shows the namespace that mounted it
	for _, s := range settings {
		file, value, _ := strings.Cut(s, "=")
		steps = append(steps, "echo "+value+" >"+file)
	}
	own := strings.Join(steps, " && ")
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", own).CombinedOutput(); err != nil { //nolint:noctx // it takes milliseconds
		return fmt.Errorf("%s: %w: %s", own, err, out)
	}
	return nil
}

// bindThread binds the kernel thread of an interface to a core, and returns its ID. The thread gets real-time priority, like an interrupt
// handler.
func bindThread(name string, core int) (int, error) {
	all, err := filepath.Glob("/proc/[0-9]*/comm")
	if err != nil {
		return 0, err
	}
	for _, path := range all {
		if b, _ := os.ReadFile(path); strings.HasPrefix(string(b), "napi/"+name+"-") {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
			var set unix.CPUSet
			set.Set(core)
			return pid, errors.Join(unix.SchedSetaffinity(pid, &set), unix.SchedSetAttr(pid, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0))
		}
	}
	return 0, fmt.Errorf("/proc shows no thread of the kernel for %s: run -wire outside a container", name)
}
