package udptest

import (
	"net/netip"
	"time"
)

// datagram is a copy of what was written, until it is read.
type datagram struct {
	from    netip.AddrPort
	payload []byte
}

// spareDatagrams keeps datagrams that were read, because allocations would cost a crowd much of its time.
type spareDatagrams []*datagram

func (s *spareDatagrams) get(from netip.AddrPort, payload []byte) (d *datagram) {
	if last := len(*s) - 1; last >= 0 {
		d, *s = (*s)[last], (*s)[:last]
	} else {
		d = new(datagram)
	}
	d.from, d.payload = from, append(d.payload[:0], payload...)
	return d
}

func (s *spareDatagrams) put(d *datagram) { *s = append(*s, d) }

// flight is a datagram under way.
type flight struct {
	at       time.Duration // of arrival, as [Network.now] counts
	number   uint64        // keeps the order of those that arrive together
	datagram *datagram
}

func (f *flight) isBefore(other *flight) bool {
	return f.at < other.at || (f.at == other.at && f.number < other.number)
}

// flights is a heap, with the next to arrive first. Package heap would allocate for each flight.
type flights []flight

func (h *flights) push(f flight) {
	all := append(*h, f)
	i := len(all) - 1
	for ; i > 0 && f.isBefore(&all[(i-1)/2]); i = (i - 1) / 2 {
		all[i] = all[(i-1)/2]
	}
	all[i] = f
	*h = all
}

func (h *flights) pop() *datagram {
	all, n := *h, len(*h)-1
	first, last := all[0].datagram, all[n]
	i := 0
	for child := 1; child < n; child = 2*i + 1 {
		if child+1 < n && all[child+1].isBefore(&all[child]) {
			child++
		}
		if !all[child].isBefore(&last) {
			break
		}
		all[i], i = all[child], child
	}
	all[i] = last
	*h = all[:n]
	return first
}
