//go:build amd64 || arm64

package express

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/scripts/testenv"
)

// inNamespace runs f and a Lane in a new network namespace. It skips the test if that is not permitted.
func inNamespace(t *testing.T, f func(l *Lane)) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a network namespace")
	}
	if reason := enter(t, f); reason != "" {
		t.Skip(reason)
	}
}

func enter(t *testing.T, f func(l *Lane)) (reason string) {
	t.Helper()
	done := make(chan string)
	go func() {
		runtime.LockOSThread()            // the thread ends with the goroutine, because it stays locked
		if unix.Gettid() == os.Getpid() { // the main thread must not end
			defer runtime.UnlockOSThread()
			done <- enter(t, f)
			return
		}
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			done <- "no network namespaces here: " + err.Error()
			return
		}
		l, err := Open(Options{Logger: slog.New(slog.DiscardHandler), Listen: []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:9993")}, Conversations: 64})
		if err != nil {
			done <- "the kernel takes no XDP program here: " + err.Error()
			return
		}
		own, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			done <- err.Error()
			return
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() {
			runtime.LockOSThread()
			ended <- errors.Join(unix.Setns(int(own.Fd()), unix.CLONE_NEWNET), l.Run(ctx))
		}()
		f(l)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = own.Close()
		done <- ""
	}()
	return <-done
}

func run(t *testing.T, command string) {
	t.Helper()
	f := strings.Fields(command)
	if out, err := exec.CommandContext(t.Context(), f[0], f[1:]...).CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", command, err, out)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	if !(testenv.Waiter{Limit: time.Minute, Pause: 10 * time.Millisecond}).Poll(ok) {
		t.Errorf("not within a minute: %s", what)
	}
}

// TestHop: next hops respect routing rules for the root's source address, and the kernel's path MTU.
func TestHop(t *testing.T) {
	inNamespace(t, func(l *Lane) {
		for _, c := range []string{
			"ip link set lo up", "ip link add a0 type veth peer name a1", "ip link add b0 type veth peer name b1",
			"ip link set a0 up", "ip link set a1 up", "ip link set b0 up", "ip link set b1 up",
			"ip addr add 10.0.1.1/24 dev a0", "ip addr add 10.0.2.1/24 dev b0", "ip addr add fd00::1/64 dev a0 nodad",
			"ip neigh add 10.0.1.2 lladdr 02:00:00:00:00:01 dev a0", "ip neigh add 10.0.2.2 lladdr 02:00:00:00:00:02 dev b0",
			"ip neigh add fd00::2 lladdr 02:00:00:00:00:03 dev a0",
			"ip route add default via 10.0.1.2", "ip route add default via 10.0.2.2 table 7", "ip rule add from 10.0.2.1 table 7",
			"ip route add 2001:db8::/32 via fd00::2 mtu 1400",
		} {
			run(t, c)
		}
		for _, c := range []struct {
			from, to string
			mac      byte
			most     uint16
		}{{"10.0.1.1", "192.0.2.1", 1, 1500 - 28}, {"10.0.2.1", "192.0.2.1", 2, 1500 - 28}, {"fd00::1", "2001:db8::7", 3, 1400 - 48}} {
			here, there := netip.AddrPortFrom(netip.MustParseAddr(c.from), 9993), netip.AddrPortFrom(netip.MustParseAddr(c.to), 7)
			var slot Slot
			eventually(t, "a route", func() bool {
				offer := &Conversation{Source: 1, Dest: 2, Sender: there, At: here, From: here, To: there, Mark: l.Version(), Lease: Lease}
				if slot = l.Find(offer); !slot.Holds {
					l.Offer(offer)
				}
				return slot.Holds && slot.entry.most != 0 // the lane may not have seen all commands yet
			})
			if e := slot.entry; slot.Holds && (e.toMAC != MAC{2, 5: c.mac} || e.most != c.most) {
				t.Errorf("from %s to %s: neighbour %x and %d bytes, want %d and %d", c.from, c.to, e.toMAC, e.most, c.mac, c.most)
			}
		}
	})
}

// TestFirewall: after a change of its rules, the firewall sees a packet of each conversation again.
func TestFirewall(t *testing.T) {
	testenv.Program(t, "nft")
	inNamespace(t, func(l *Lane) {
		n := 0
		before := l.Version()
		eventually(t, "the conversations are revoked", func() bool {
			n++ // Run may not listen at first
			run(t, "nft add table inet t"+strings.Repeat("x", n))
			return l.Version() > before+1 // Run itself revokes all entries at its start
		})
	})
}

// TestAttach: before the first conversation, the interface of the default route has the program, or a reason why it does not.
func TestAttach(t *testing.T) {
	inNamespace(t, func(l *Lane) {
		for _, step := range []struct {
			commands string
			want     []Interface
		}{
			{
				"link add a0 type veth peer name a1; link set a0 up; link set a1 up; addr add 10.0.1.1/24 dev a0; route add default via 10.0.1.2",
				[]Interface{{Name: "a0", Mode: generic}},
			},
			{"link set a0 down; link set a0 name b0", []Interface{{Name: "b0", Mode: generic}}},
			{
				"link del b0; link add br0 type bridge; link set br0 up; addr add 10.0.1.1/24 dev br0; route add default via 10.0.1.2",
				[]Interface{{Name: "br0", Reason: "it is a bridge interface, not a network card"}},
			},
		} {
			for c := range strings.SplitSeq(step.commands, ";") {
				run(t, "ip "+c)
			}
			eventually(t, "the state after "+step.commands, func() bool { return slices.Equal(l.Interfaces(), step.want) })
		}
	})
}

// TestLayout: the Go and C structs of the table have the same size.
func TestLayout(t *testing.T) {
	spec, err := loadProgram()
	if err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]uintptr{programMapEntries: unsafe.Sizeof(entry{}), controlMap: unsafe.Sizeof(control{})} {
		if got := spec.Maps[name].ValueSize; uintptr(got) != size {
			t.Errorf("%s: %d bytes in express.c, %d in table.go", name, got, size)
		}
	}
}
