package udp

import (
	"encoding/binary"
	"net/netip"
	"structs"
	"unsafe"

	"golang.org/x/sys/unix"
)

// How the system calls are made.
//
// recvmmsg and sendmmsg are called with RawSyscall6 and MSG_DONTWAIT, which bypasses the scheduler: it would take the
// processor away from any call longer than 20 µs, and every full call is. A raw call cannot be preempted and therefore
// delays garbage collection. So one call carries at most maxCall headers (about 50 µs to receive, 80 to send), and larger
// batches take several calls. Larger calls save nothing measurable.
//
// Reading waits in the poller (RawConn.Read) or, on a blocking socket that is not busy, in a recvmmsg that the scheduler
// sees. Writing never waits (RawConn.Control, which also lets several senders write at the same time).
//
// The kernel uses arrays that belong to a receiver or sender permanently. Each header points to its own name and control
// memory. The heap does not move, and the owner keeps the memory alive during a call.
const maxCall = 32

// header is the kernel's struct mmsghdr.
type header struct {
	_   structs.HostLayout
	hdr unix.Msghdr
	n   uint32 // set by the kernel: length of the datagram
}

// sockaddr holds the remote address of a datagram: a RawSockaddrInet6, or the shorter RawSockaddrInet4.
type sockaddr unix.RawSockaddrInet6

func (s *sockaddr) v4() *unix.RawSockaddrInet4 { return (*unix.RawSockaddrInet4)(unsafe.Pointer(s)) }

// addr reads the address that the kernel wrote.
func (s *sockaddr) addr() netip.AddrPort {
	if s.Family == unix.AF_INET {
		sa := s.v4()
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), swapped(sa.Port))
	}
	return netip.AddrPortFrom(netip.AddrFrom16(s.Addr), swapped(s.Port))
}

// set writes the address to send to. It returns its length.
func (s *sockaddr) set(a netip.Addr, port uint16) uint32 {
	if a.Is4() {
		*s.v4() = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: swapped(port), Addr: a.As4()}
		return unix.SizeofSockaddrInet4
	}
	*s = sockaddr{Family: unix.AF_INET6, Port: swapped(port), Addr: a.As16()}
	return unix.SizeofSockaddrInet6
}

// swapped converts a port between the machine's byte order and the network's, either way.
func swapped(port uint16) uint16 {
	var b [2]byte
	binary.BigEndian.PutUint16(b[:], port)
	return binary.NativeEndian.Uint16(b[:])
}

// control holds the control messages of one header: at most the local address, the segment size and the ban on fragments.
// Each one is a struct cmsghdr and its data, padded to a multiple of the machine's word.
//
//	IP_PKTINFO    data[0:4] interface, [4:8] local address, [8:12] address in the IP header
//	IPV6_PKTINFO  data[0:16] local address, [16:20] interface
//	UDP_SEGMENT   data[0:2] bytes of a segment, to be sent
//	IPV6_DONTFRAG data[0:4] 1: not in fragments, to be sent
//	UDP_GRO       data[0:4] bytes of a segment, received
type control [controlSize / 8]uint64

const controlSize = 64

// put writes a control message at byte offset at. It returns its data, zeroed, and the offset after it.
func (c *control) put(at int, level, kind int32, size int) (data []byte, end int) {
	b := (*[controlSize]byte)(unsafe.Pointer(c))[at : at+unix.CmsgSpace(size)]
	clear(b)
	h := (*unix.Cmsghdr)(unsafe.Pointer(unsafe.SliceData(b)))
	h.Level, h.Type = level, kind
	h.SetLen(unix.CmsgLen(size))
	return b[unix.CmsgLen(0):], at + len(b)
}

// putLocal makes a datagram leave from address a, on the interface of its route. It is always the first message.
func (c *control) putLocal(a netip.Addr) (end int) {
	if a.Is4() {
		data, end := c.put(0, unix.IPPROTO_IP, unix.IP_PKTINFO, unix.SizeofInet4Pktinfo)
		*(*[4]byte)(data[4:]) = a.As4()
		return end
	}
	data, end := c.put(0, unix.IPPROTO_IPV6, unix.IPV6_PKTINFO, unix.SizeofInet6Pktinfo)
	*(*[16]byte)(data) = a.As16()
	return end
}

// putSegment makes the kernel send the data as datagrams of the given size.
func (c *control) putSegment(at, size int) (end int) {
	data, end := c.put(at, unix.SOL_UDP, unix.UDP_SEGMENT, 2)
	binary.NativeEndian.PutUint16(data, uint16(size))
	return end
}

// putWhole forbids fragments of an IPv6 datagram. IPv4 sockets forbid them for all, see sender.sendFragmented.
func (c *control) putWhole(at int) (end int) {
	data, end := c.put(at, unix.IPPROTO_IPV6, unix.IPV6_DONTFRAG, 4)
	binary.NativeEndian.PutUint32(data, 1)
	return end
}

// read returns what the kernel wrote to the first n bytes: the local address of a received datagram, which is invalid for
// a multicast group, and the size of its segments, 0 for a single datagram.
func (c *control) read(n int) (local netip.Addr, segment int) {
	b := (*[controlSize]byte)(unsafe.Pointer(c))[:n]
	for len(b) >= unix.CmsgLen(0) {
		h := (*unix.Cmsghdr)(unsafe.Pointer(unsafe.SliceData(b)))
		size := int(h.Len) - unix.CmsgLen(0)
		if size < 0 || int(h.Len) > len(b) {
			break
		}
		data := b[unix.CmsgLen(0):h.Len]
		switch {
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && size >= unix.SizeofInet4Pktinfo:
			local = netip.AddrFrom4([4]byte(data[4:8]))
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && size >= unix.SizeofInet6Pktinfo && data[0] != 0xff:
			local = netip.AddrFrom16([16]byte(data[:16]))
		case h.Level == unix.SOL_UDP && h.Type == unix.UDP_GRO && size >= 4:
			segment = int(binary.NativeEndian.Uint32(data))
		}
		b = b[min(unix.CmsgSpace(size), len(b)):]
	}
	return local, segment
}
