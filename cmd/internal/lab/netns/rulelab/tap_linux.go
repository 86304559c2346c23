package rulelab

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// tap writes and reads the frames on the network device of a client.
type tap struct {
	mac  net.HardwareAddr
	ip   netip.Addr
	file *os.File
	seen map[string]bool // frames that have arrived
}

func newTap(id vl2.NetworkID, address string, side int, ipv6 bool) *tap {
	a, _ := vl1.ParseAddress(address) // the client has printed it
	prefix := "10.9.0."
	if ipv6 {
		prefix = "fd00::"
	}
	return &tap{mac: id.MAC(a), ip: netip.MustParseAddr(prefix + strconv.Itoa(side+1)), seen: map[string]bool{}}
}

func (t *tap) open(name string) error {
	device, err := net.InterfaceByName(name)
	if err != nil || device.Flags&net.FlagUp == 0 {
		return errors.Join(err, errors.New(name+" is not up"))
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	t.file = os.NewFile(uintptr(fd), name)
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: device.Index})
}

// reach sends markers until one arrives. Clients keep the order, so earlier frames have then arrived or are dropped.
func (t *tap) reach(ctx context.Context, to *tap, protocol string) error {
	marker := t.frame(to, protocol, markerSize)
	return retry(ctx, "send a marker with "+protocol, func() error {
		if _, err := t.file.Write(marker); err != nil {
			return err
		}
		err := to.file.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		for b := make([]byte, 2*markerSize); err == nil && !to.seen[string(marker)]; {
			var n int
			n, err = to.file.Read(b)
			to.seen[string(b[:n])] = true
		}
		return err
	})
}

// try sends frames, and returns a digit for each: 1 if it has arrived.
func (t *tap) try(ctx context.Context, to *tap, protocols []string) (digits string, err error) {
	if err := t.reach(ctx, to, "icmp"); err != nil {
		return "", err
	}
	var frames [][]byte
	for _, protocol := range protocols {
		size := 64
		if protocol == "arp" {
			size = 28
		}
		frames = append(frames, t.frame(to, protocol, size))
	}
	for range 2 { // a frame may be lost while the clients change their path
		for _, f := range frames {
			if _, err := t.file.Write(f); err != nil {
				return "", err
			}
		}
		if err := t.reach(ctx, to, "icmp"); err != nil {
			return "", err
		}
	}
	for _, f := range frames {
		digits += digit(to.seen[string(f)])
	}
	return digits, nil
}

// frame returns a unique frame with a payload of this size. It has no checksums, so the kernel does not answer.
func (t *tap) frame(to *tap, protocol string, size int) []byte {
	be, payload := binary.BigEndian, make([]byte, size)
	if protocol == "arp" {
		unused := be.AppendUint32([]byte{0, 0}, rand.Uint32())
		copy(payload, slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 1}, t.mac, t.ip.AsSlice(), unused, to.ip.AsSlice()))
		return slices.Concat([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, t.mac, []byte{8, 6}, payload)
	}
	name, text, _ := strings.Cut(protocol, "/")
	port, _ := strconv.Atoi(text) // icmp has none
	number, header := byte(unix.IPPROTO_UDP), be.AppendUint16(be.AppendUint16(nil, 50_000), uint16(port))
	switch {
	case name == "tcp":
		number, header = unix.IPPROTO_TCP, append(header, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x02) // SYN
	case name == "icmp" && t.ip.Is4():
		number, header = unix.IPPROTO_ICMP, []byte{8, 0}
	case name == "icmp":
		number, header = unix.IPPROTO_ICMPV6, []byte{128, 0}
	}
	etherType, ip := []byte{8, 0}, []byte{0x45, 0, byte(size >> 8), byte(size), 0, 0, 0, 0, 64, number, 0, 0}
	if t.ip.Is6() {
		etherType, ip = []byte{0x86, 0xdd}, []byte{0x60, 0, 0, 0, byte((size - 40) >> 8), byte(size - 40), number, 64}
	}
	copy(payload, slices.Concat(ip, t.ip.AsSlice(), to.ip.AsSlice(), header))
	be.PutUint32(payload[size-4:], rand.Uint32())
	return slices.Concat(to.mac, t.mac, etherType, payload)
}
