package world

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/cities"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// scaleInternet carries the packets of a run at scale. It computes the places of addresses, because it is asked twice for each packet.
type scaleInternet struct {
	oneWay         [][cities.Roots]time.Duration // from each city to those of the members
	betweenCities  [][]time.Duration             // one way
	devices        []scalePlace                  // by the numbers of their homes
	betweenMembers atomic.Int64                  // datagrams so far

	mu      sync.Mutex         // guards members
	members [2][16]scaleMember // by the numbers of the root and of the host, as in world.hostAt
}

type scalePlace struct {
	city       uint8
	lastMileMs uint8 // one way
}

type scaleMember struct {
	city    int
	in, out wire
}

// wire is one direction of the link of a member. The zero value has no limit.
type wire struct {
	bitsPerSecond int64
	busyUntil     time.Time
}

// pass returns when the last byte of a packet has passed. A datagram is dropped if the queue is full. TCP has its window for that.
func (w *wire) pass(bytes int, isDatagram bool) (after time.Duration, isDropped bool) {
	const longestQueue, mss, headers = 250 * time.Millisecond, 1448, 66
	if w.bitsPerSecond == 0 {
		return 0, false
	}
	queue := max(0, time.Until(w.busyUntil))
	if isDatagram && queue > longestQueue {
		return 0, true
	}
	bits := 8 * int64(bytes+(1+bytes/mss)*headers)
	after = queue + time.Duration(bits)*time.Second/time.Duration(w.bitsPerSecond)
	w.busyUntil = time.Now().Add(after)
	return after, false
}

// newScaleInternet takes over the networks of an earth. All cities get as many devices, each with a last mile of 6 to 40 ms. Devices with
// neighbouring addresses are in the same city.
func newScaleInternet(e *earth, devices int) *scaleInternet {
	const window = 2 << 20 // in one direction; Linux lets a connection have 4 MiB in a round trip
	n := &scaleInternet{oneWay: make([][cities.Roots]time.Duration, len(e.cities))}
	for city := range n.oneWay {
		row := make([]time.Duration, len(e.cities))
		for other := range row {
			row[other] = e.cities.RoundTrip(city, other) / 2
		}
		n.betweenCities = append(n.betweenCities, row)
		for root := range cities.Roots {
			// Whole milliseconds give a reader a batch, and not each datagram on its own.
			n.oneWay[city][root] = max(time.Millisecond, (e.cities.RoundTrip(city, root) / 2).Round(time.Millisecond))
		}
	}
	random := rand.New(rand.NewPCG(e.seed, 8))
	for number := range int64(devices) {
		n.devices = append(n.devices, scalePlace{uint8(number * int64(len(e.cities)) / int64(devices)), uint8(3 + random.IntN(18))})
	}
	e.setFate(n.fate)
	e.tcp.SetBandwidth(window, n.segmentQueue)
	return n
}

// memberAt returns nil for the address of a device. The caller holds the lock.
func (n *scaleInternet) memberAt(a netip.Addr) *scaleMember {
	if _, isHome := homes.Number(a); isHome {
		return nil
	}
	b := a.As16()
	if a.Is4() {
		return &n.members[b[13]/100][b[14]]
	}
	return &n.members[b[12]][b[13]]
}

func (n *scaleInternet) addMember(h *host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.memberAt(h.v4).city = h.city
}

// limit gives the link of a member a bandwidth in each direction. 0 ends that.
func (n *scaleInternet) limit(member netip.Addr, bitsPerSecond int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.memberAt(member)
	m.in.bitsPerSecond, m.out.bitsPerSecond = bitsPerSecond, bitsPerSecond
}

func (n *scaleInternet) delayOfDevice(number, city int) time.Duration {
	at := n.devices[number]
	return n.oneWay[at.city][city] + time.Duration(at.lastMileMs)*time.Millisecond
}

func (n *scaleInternet) delayBetweenDevices(a, b int) time.Duration {
	from, to := n.devices[a], n.devices[b]
	return n.betweenCities[from.city][to.city] + time.Duration(from.lastMileMs+to.lastMileMs)*time.Millisecond
}

func (n *scaleInternet) roundTrip(device int, h *host) time.Duration {
	return 2 * n.delayOfDevice(device, h.city)
}

func (n *scaleInternet) fate(from, to netip.AddrPort, datagram []byte) udptest.Fate {
	n.mu.Lock()
	defer n.mu.Unlock()
	var f udptest.Fate
	sender, receiver := n.memberAt(from.Addr()), n.memberAt(to.Addr())
	switch {
	case sender != nil && receiver != nil:
		n.betweenMembers.Add(1)
		f.Delay = n.oneWay[sender.city][receiver.city]
	case sender != nil:
		device, _ := homes.Number(to.Addr())
		f.Delay = n.delayOfDevice(device, sender.city)
	case receiver != nil:
		device, _ := homes.Number(from.Addr())
		f.Delay = n.delayOfDevice(device, receiver.city)
	default:
		a, _ := homes.Number(from.Addr())
		b, _ := homes.Number(to.Addr())
		f.Delay = n.delayBetweenDevices(a, b)
	}
	queue, isDropped := passWires(sender, receiver, len(datagram), true)
	f.Delay, f.Drop = f.Delay+queue, isDropped
	return f
}

// segmentQueue returns what the bandwidth adds to the delay that the earth gives a segment.
func (n *scaleInternet) segmentQueue(from, to netip.Addr, bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	queue, _ := passWires(n.memberAt(from), n.memberAt(to), bytes, false)
	return queue
}

// passWires takes a packet through the links of its ends. That of a device is nil.
func passWires(sender, receiver *scaleMember, bytes int, isDatagram bool) (after time.Duration, isDropped bool) {
	if sender != nil {
		after, isDropped = sender.out.pass(bytes, isDatagram)
	}
	if receiver == nil || isDropped {
		return after, isDropped
	}
	queue, isDropped := receiver.in.pass(bytes, isDatagram)
	return after + queue, isDropped
}
