//go:build amd64 || arm64

package express

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

//go:generate ../../scripts/bpf.sh express.c

const controlMap = ".bss"

// Lane is the program with its table.
type Lane struct {
	*Table
	*attachments
	program *ebpf.Collection
}

// Open loads the program but does not attach it yet. It needs CAP_BPF and CAP_NET_ADMIN.
func Open(o Options) (*Lane, error) {
	spec, err := loadProgram()
	if err != nil {
		return nil, err
	}
	size, reorders := tableSize(o.Conversations), uint32(0)
	if runtime.GOARCH != "amd64" {
		reorders = 1
	}
	spec.Maps[programMapEntries].MaxEntries = uint32(size)
	if err := errors.Join(spec.Variables[programVarLastEntry].Set(uint32(size-1)), spec.Variables[programVarReorders].Set(reorders)); err != nil {
		return nil, err
	}
	l := &Lane{}
	// With this flag, packets of several buffers pass without being copied into one.
	spec.Programs[programProgExpress].Flags |= unix.BPF_F_XDP_HAS_FRAGS
	if l.program, err = ebpf.NewCollection(spec); err != nil {
		return nil, explain(err)
	}
	controls, errControls := mapped[control](l.program.Maps[controlMap])
	entries, errEntries := mapped[entry](l.program.Maps[programMapEntries])
	if err := errors.Join(errControls, errEntries); err != nil {
		l.program.Close()
		return nil, fmt.Errorf("map the table: %w", err)
	}
	l.Table, l.attachments = newTable(&controls[0], entries), newAttachments(l.program.Programs[programProgExpress], o)
	return l, nil
}

// explain replaces the verifier's log with advice for the operator.
func explain(err error) error {
	text, _, _ := strings.Cut(err.Error(), "\n")
	switch {
	case errors.Is(err, unix.EPERM):
		return errors.New("rootd needs the capabilities CAP_BPF and CAP_NET_ADMIN: see rootctl help relays")
	case errors.Is(err, unix.EACCES):
		return fmt.Errorf("on this kernel, rootd needs the capability CAP_PERFMON, too: see rootctl help relays (%s)", text)
	case errors.Is(err, ebpf.ErrNotSupported), errors.Is(err, unix.EINVAL):
		return fmt.Errorf("the kernel is too old, use 6.1 or later (%s)", text)
	}
	return err
}

// mapped maps an eBPF map into memory. It is never unmapped, because the packet path may use it at any time.
func mapped[T any](m *ebpf.Map) ([]T, error) {
	b, err := unix.Mmap(m.FD(), 0, int(m.MaxEntries()*m.ValueSize()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(b))), m.MaxEntries()), nil
}

// monotonic returns the time of the clock that the program reads, in ns.
func monotonic() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // never fails
	return t.Nano()
}

// Run attaches the program, finds the routes of conversations, and follows changes of the network. When it returns, the program is detached
// from all interfaces.
func (l *Lane) Run(ctx context.Context) error {
	defer l.program.Close()
	defer l.detach()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes, err := watch(ctx, &wg, unix.NETLINK_ROUTE, networkGroups)
	if err != nil {
		return fmt.Errorf("watch the network: %w", err)
	}
	firewall, _ := watch(ctx, &wg, unix.NETLINK_NETFILTER, 1<<(unix.NFNLGRP_NFTABLES-1)) // a kernel may have no nftables
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return fmt.Errorf("read routes: %w", err)
	}
	defer conn.Close()
	n := l.startOver(conn)
	again := time.Tick(attachAgain)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-again:
			if l.retry(n) {
				n = l.startOver(conn)
			}
		case got := <-changes:
			if n.outdatedBy(got) {
				n = l.startOver(conn)
			}
		case <-firewall: // forwarded packets bypass the firewall, so each conversation must pass the new rules once
			l.RevokeAll()
		case c := <-l.Offers():
			if slot := l.Find(&c); slot.Free {
				if r, known := l.route(n, &c); known {
					slot.Write(&c, r)
				}
			}
		}
	}
}

// startOver forgets all routes.
func (l *Lane) startOver(conn *netlink.Conn) *network {
	l.RevokeAll()
	n := newNetwork(conn)
	l.update(n)
	return n
}

// route returns the route of a conversation. It is not known until the kernel has the next hop; packets through the sockets trigger that
// lookup.
func (l *Lane) route(n *network, c *Conversation) (r Route, known bool) {
	in, out := n.hop(c.At.Addr(), c.Sender.Addr()), n.hop(c.From.Addr(), c.To.Addr())
	if in == nil || out == nil {
		return r, true
	}
	mode := l.attach(in.card)
	if mode == "" || l.attach(out.card) == "" || mode == native && in.card != out.card && !out.card.canTransmit() {
		return r, true
	}
	to, known := n.neighbour(out)
	return Route{Here: in.card.mac, Interface: out.card.index, From: out.card.mac, To: to, MTU: out.mtu}, known
}

// Try runs the program on an Ethernet frame as if it arrived on the loopback interface. It is for tests. It returns the outgoing frame, or nil
// if the frame goes to the sockets, and whether the frame is redirected to another interface.
func (l *Lane) Try(frame []byte) (out []byte, elsewhere bool, err error) {
	const xdpPass, xdpTX, xdpRedirect = 2, 3, 4
	o := ebpf.RunOptions{Data: frame, DataOut: make([]byte, len(frame)+256), Repeat: 1}
	action, err := l.xdp.Run(&o)
	if err != nil || action == xdpPass {
		return nil, false, err
	}
	if action != xdpTX && action != xdpRedirect {
		return nil, false, errors.New("the program drops the frame")
	}
	return o.DataOut, action == xdpRedirect, nil
}
