package e2e_test

import (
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
	"github.com/rootd/rootd/scripts/testenv"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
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

func (t *frameTap) await(frame []byte) bool {
	return testenv.Waiter{Limit: 500 * time.Millisecond, Pause: 20 * time.Millisecond}.Poll(func() bool { return !t.lacks(frame) })
}

// frame returns a frame that ends with a random number.
func (t *frameTap) frame(to *frameTap, p *model.Packet) []byte {
	etherType, content := p.Bytes(rand.Uint64())
	return slices.Concat(to.mac, t.mac, binary.BigEndian.AppendUint16(nil, etherType), content)
}
