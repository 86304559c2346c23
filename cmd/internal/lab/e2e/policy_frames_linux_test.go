package e2e_test

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
	"github.com/rootd/rootd/transport/wait"
)

// frameTap writes and reads frames on the virtual interface of a real client.
type frameTap struct {
	mac     net.HardwareAddr
	file    *os.File
	arrived sync.Map // by the number at the end of a frame
}

func openFrameTap(t *testing.T, m *internet.Machine, name string, mac net.HardwareAddr) *frameTap {
	t.Helper()
	tap := &frameTap{mac: mac}
	open := func() error {
		device, err := net.InterfaceByName(name)
		if err != nil || device.Flags&net.FlagUp == 0 {
			return unix.ENETDOWN
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		tap.file = os.NewFile(uintptr(fd), name)
		all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: device.Index})
	}
	eventually(t, name+" is up", func() bool { return m.Do(open) == nil })
	t.Cleanup(func() { _ = tap.file.Close() })
	go func() {
		b := make([]byte, 4096)
		for n, err := tap.file.Read(b); err == nil; n, err = tap.file.Read(b) {
			tap.arrived.Store(numberOfFrame(b[:n]), true)
		}
	}()
	return tap
}

func numberOfFrame(frame []byte) uint64 { return binary.BigEndian.Uint64(frame[len(frame)-8:]) }

func (t *frameTap) send(frames [][]byte) {
	for _, frame := range frames {
		_, _ = t.file.Write(frame) // a lost frame is sent again
	}
}

func (t *frameTap) lacks(frame []byte) bool {
	_, arrived := t.arrived.Load(numberOfFrame(frame))
	return !arrived
}

func (t *frameTap) await(ctx context.Context, frame []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return wait.Until(ctx, 20*time.Millisecond, func() bool { return !t.lacks(frame) })
}

// frame returns a frame that ends with a random number. It has no checksums, so the kernel ignores it.
func (t *frameTap) frame(to *frameTap, p *model.Packet) []byte {
	const size = 80
	be, payload := binary.BigEndian, make([]byte, size)
	be.PutUint64(payload[size-8:], rand.Uint64())
	source, destination := p.Source.Addr(), p.Destination.Addr()
	if p.Kind == model.ARP { // with an unknown kind of hardware and operation, for the same reason
		copy(payload, slices.Concat([]byte{0, 99, 8, 0, 6, 4, 0, 99}, t.mac, source.AsSlice(), to.mac, destination.AsSlice()))
		return slices.Concat(to.mac, t.mac, []byte{8, 6}, payload)
	}
	protocol, header := transportHeader(p)
	etherType, ip := []byte{8, 0}, []byte{0x45, 0, 0, size, 0, 0, 0, 0, 64, protocol, 0, 0}
	if source.Is6() {
		etherType, ip = []byte{0x86, 0xdd}, []byte{0x60, 0, 0, 0, 0xff, 0xff, protocol, 64} // longer than the frame
	}
	copy(payload, slices.Concat(ip, source.AsSlice(), destination.AsSlice(), header))
	return slices.Concat(to.mac, t.mac, etherType, payload)
}

func transportHeader(p *model.Packet) (protocol byte, header []byte) {
	ports := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, p.Source.Port()), p.Destination.Port())
	switch flags := (map[model.Kind]byte{model.SYN: 0x02, model.SYNACK: 0x12, model.ACK: 0x10, model.RST: 0x04})[p.Kind]; {
	case flags != 0:
		return unix.IPPROTO_TCP, append(ports, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, flags)
	case p.Kind == model.UDP:
		return unix.IPPROTO_UDP, ports
	case p.Kind == model.GRE:
		return unix.IPPROTO_GRE, ports
	case p.Source.Addr().Is4():
		return unix.IPPROTO_ICMP, map[model.Kind][]byte{model.Ping: {8}, model.PingAnswer: {0}, model.TooBig: {3, 4}}[p.Kind]
	}
	return unix.IPPROTO_ICMPV6, map[model.Kind][]byte{model.Ping: {128}, model.PingAnswer: {129}, model.TooBig: {2}}[p.Kind]
}
