package internet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Internet carries packets between sites. The zero value has no sites.
type Internet struct {
	// Pass reports whether a packet arrives, and may add to its delay. Run calls it for each packet.
	Pass func(*Packet) bool
	// Expired is called in place of Pass for a packet whose TTL ends on the way. It may be nil.
	Expired func(*Packet)

	sites  []*Site
	flying []flight // the next to arrive first

	mu      sync.Mutex // guards capture, and the addresses of the sites
	capture []captured
}

// Packet is an IP packet between two sites.
type Packet struct {
	From, To            *Site
	Source, Destination netip.AddrPort // the ports are 0 unless it is UDP or TCP
	UDP                 bool
	Payload             []byte // of UDP
	Size                int    // with all headers
	Delay               time.Duration
}

type flight struct {
	arrival time.Time
	to      *Site
	data    []byte
}

// routers is the number of routers that a packet passes. Clients open their NAT with packets whose TTL ends on the way.
const routers = 4

// packetsPerPoll keeps a burst of one site from costing a poll of all sites for each packet.
const packetsPerPoll = 32

// Run carries packets until the context ends.
func (n *Internet) Run(ctx context.Context) error {
	uplinks := make([]unix.PollFd, len(n.sites))
	for i, s := range n.sites {
		uplinks[i] = unix.PollFd{Fd: int32(s.uplink), Events: unix.POLLIN}
	}
	buffer := make([]byte, 2048)
	for ctx.Err() == nil {
		wait := unix.NsecToTimespec(n.deliver().Nanoseconds())
		_, err := unix.Ppoll(uplinks, &wait, nil)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for packets: %w", err)
		}
		for i, s := range n.sites {
			if uplinks[i].Revents == 0 {
				continue
			}
			for range packetsPerPoll {
				size, err := unix.Read(s.uplink, buffer)
				if err != nil {
					break
				}
				n.route(s, slices.Clone(buffer[:size]))
			}
		}
	}
	return nil
}

// deliver hands over the packets that are due, and returns the time until the next one.
func (n *Internet) deliver() time.Duration {
	for len(n.flying) > 0 {
		next := n.flying[0]
		wait := time.Until(next.arrival)
		if wait > 0 {
			return wait
		}
		_, _ = unix.Write(next.to.uplink, next.data) // an internet may lose packets
		n.flying = n.flying[1:]
	}
	return 100 * time.Millisecond
}

func (n *Internet) route(from *Site, data []byte) {
	p, ttl := parse(data)
	p.From = from
	p.To = n.owner(p.Destination.Addr())
	if p.To == nil {
		return
	}
	if ttl <= routers {
		if n.Expired != nil {
			n.Expired(&p)
		}
		return
	}
	now := time.Now()
	n.record(now, data)
	p.Size = len(data)
	p.Delay = from.Place4.Delay(p.To.Place4)
	if p.Destination.Addr().Is6() {
		p.Delay = from.Place6.Delay(p.To.Place6)
	}
	if !n.Pass(&p) {
		return
	}
	arrival := now.Add(p.Delay)
	i := sort.Search(len(n.flying), func(i int) bool { return n.flying[i].arrival.After(arrival) })
	n.flying = slices.Insert(n.flying, i, flight{arrival, p.To, data})
}

// owner returns the site that has an address now, or nil.
func (n *Internet) owner(address netip.Addr) *Site {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.sites {
		if slices.Contains(s.ipv4, address) || address.Is6() && s.Prefixes()[1].Contains(address) {
			return s
		}
	}
	return nil
}

// parse reads the headers of a packet that the kernel has made.
func parse(data []byte) (p Packet, ttl byte) {
	var source, destination netip.Addr
	var protocol byte
	var body []byte
	if data[0]>>4 == 4 {
		ttl, protocol = data[8], data[9]
		source = netip.AddrFrom4([4]byte(data[12:]))
		destination = netip.AddrFrom4([4]byte(data[16:]))
		fragmentOffset := binary.BigEndian.Uint16(data[6:]) & 0x1fff
		if fragmentOffset == 0 {
			body = data[data[0]&15*4:]
		}
	} else {
		protocol, ttl = data[6], data[7]
		source = netip.AddrFrom16([16]byte(data[8:]))
		destination = netip.AddrFrom16([16]byte(data[24:]))
		body = data[40:]
	}
	var sourcePort, destinationPort uint16
	p.UDP = protocol == unix.IPPROTO_UDP
	if len(body) >= 8 && (p.UDP || protocol == unix.IPPROTO_TCP) {
		sourcePort = binary.BigEndian.Uint16(body)
		destinationPort = binary.BigEndian.Uint16(body[2:])
		if p.UDP {
			p.Payload = body[8:]
		}
	}
	p.Source = netip.AddrPortFrom(source, sourcePort)
	p.Destination = netip.AddrPortFrom(destination, destinationPort)
	return p, ttl
}
