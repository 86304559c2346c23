package comparelab

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// scanner sends ARP requests by itself, as arp-scan and nmap do. The kernel's table of neighbours is too small for them, and all
// namespaces of a machine share it.
type scanner struct {
	*device
	tap      *net.Interface
	socket   int
	answered sync.Map // of netip.Addr
}

// arpProtocol is the EtherType in the byte order of the network.
var arpProtocol = binary.NativeEndian.Uint16([]byte{0x08, 0x06})

func (d *device) newScanner() *scanner {
	s := &scanner{device: d, tap: d.tap()}
	d.world.must(d.Do(func() (err error) {
		s.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(arpProtocol))
		return os.NewSyscallError("socket", err)
	}))
	go s.receive()
	return s
}

func (s *scanner) receive() {
	const size, kindAt, senderAt, reply = 28, 7, 14, 2
	b := make([]byte, size)
	for {
		n, err := unix.Read(s.socket, b)
		if err == nil && n == size && b[kindAt] == reply {
			s.answered.Store(netip.AddrFrom4([4]byte(b[senderAt:])), true)
		}
	}
}

// ask sends a request for an address to a MAC address.
func (s *scanner) ask(ip netip.Addr, mac net.HardwareAddr) {
	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // a request for IPv4 on Ethernet
	request := slices.Concat(header, s.tap.HardwareAddr, hostIn(0, s.host).AsSlice(), make([]byte, 6), ip.AsSlice())
	to := &unix.SockaddrLinklayer{Protocol: arpProtocol, Ifindex: s.tap.Index, Halen: 6}
	copy(to.Addr[:], mac)
	_ = unix.Sendto(s.socket, request, 0, to) // a full queue loses the request, as it would for a real tool
}

// paced calls f so many times, with a pause on average.
func (w *world) paced(times int, pause time.Duration, f func(i int)) {
	began := time.Now()
	for i := range times {
		w.sleep(time.Until(began.Add(time.Duration(i) * pause)))
		f(i)
	}
}

// sweep asks three times for so many addresses, as the kernel does. The devices have the last of them.
func sweep(addresses int, pause time.Duration) func(*world) {
	return func(w *world) {
		const tries = 3
		broadcast := net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
		w.startAll()
		w.sleep(subscribed)
		w.record(missed, func(_ int, d *device) (count float64) {
			s := d.newScanner()
			w.paced(tries*addresses, pause, func(i int) {
				const lastHost = 254
				host := (i%addresses+lastHost)%addresses + 1
				s.ask(hostIn(0, host), broadcast)
			})
			w.sleep(2 * lateAfter)
			for _, wanted := range append(slices.Clip(w.others), w.partner) {
				if _, found := s.answered.Load(hostIn(0, wanted.host)); !found {
					count++
				}
			}
			if int(count) > len(w.others) {
				return never
			}
			return count
		})
	}
}

// monitor sends a frame to each device of the crowd, and counts those whose identity the client then lacks. They do not answer.
func (w *world) monitor() {
	const tries, pause = 2, 10 * time.Millisecond
	crowd := w.crowdEntries()
	w.root.admit(w.network, crowd)
	w.admit(0, w.devices)
	w.startCrowd(true)
	w.startPartner()
	w.recordStart()
	w.record(missed, func(_ int, d *device) float64 {
		s, before := d.newScanner(), len(w.peersOf(&d.node))
		w.paced(tries*len(crowd), pause, func(i int) {
			to := crowd[i%len(crowd)]
			s.ask(to.ip, w.network.MAC(to.address))
		})
		w.sleep(2 * lateAfter)
		return float64(max(0, before+len(crowd)-len(w.peersOf(&d.node))))
	})
}

// heard is a datagram that has arrived. The numbers are indexes.
type heard struct{ subject, other, group int }

// discover sends a datagram a second to some groups, until all other devices have got one in each.
func discover(groups []netip.Addr) func(*world) {
	return func(w *world) {
		if w.crowd > 0 {
			w.changeNetwork(object{"multicastLimit": 2 * w.crowd})
			w.root.admit(w.network, w.crowdEntries())
			w.startCrowd(true)
		}
		w.startAll()
		var arrived sync.Map
		for other, d := range w.others {
			tap := d.tap()
			for group, address := range groups {
				d.listen(tap, groupAt(address, group, tap), func(subject int) { arrived.Store(heard{subject, other, group}, true) })
			}
		}
		w.sleep(time.Minute + subscribed) // a new client subscribes to broadcasts only when it repeats its subscriptions
		w.record(allFound, func(subject int, d *device) float64 {
			tap := d.tap()
			conn := d.openSender(groups[0].Is4())
			return w.secondsUntil(time.Now(), time.Minute, func() bool {
				isDone := true
				for group, address := range groups {
					for other := range w.others {
						if _, found := arrived.Load(heard{subject, other, group}); !found {
							_, _ = conn.WriteTo([]byte{byte(subject)}, groupAt(address, group, tap)) // it is repeated
							isDone = false
							break
						}
					}
				}
				if !isDone {
					w.sleep(time.Second - tick)
				}
				return isDone
			})
		})
	}
}

// groupAt returns the address of the group with an index, on an interface. Each group has its own port.
func groupAt(group netip.Addr, index int, tap *net.Interface) *net.UDPAddr {
	return net.UDPAddrFromAddrPort(netip.AddrPortFrom(group.WithZone(fmt.Sprint(tap.Index)), uint16(5353+index)))
}

// listen joins a group, and reports the first byte of each datagram.
func (d *device) listen(tap *net.Interface, group *net.UDPAddr, report func(int)) {
	var conn *net.UDPConn
	d.world.must(d.Do(func() (err error) {
		if group.IP.IsMulticast() {
			conn, err = net.ListenMulticastUDP("udp", tap, group)
		} else {
			conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: group.Port})
		}
		return err
	}))
	go func() {
		for b := make([]byte, 1); ; {
			if _, err := conn.Read(b); err != nil {
				return
			}
			report(int(b[0]))
		}
	}()
}

// openSender returns a UDP socket. In IPv4, its address makes Linux send multicasts into the network.
func (d *device) openSender(ipv4 bool) (conn net.PacketConn) {
	address := netip.IPv6Unspecified()
	if ipv4 {
		address = hostIn(0, d.host)
	}
	d.world.must(d.Do(func() (err error) {
		conn, err = net.ListenPacket("udp", netip.AddrPortFrom(address, 0).String())
		return err
	}))
	return conn
}
