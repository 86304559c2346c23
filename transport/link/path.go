package link

import (
	"math/bits"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/loss"
)

// path is one UDP endpoint of a member, with the results of its probes: whether datagrams arrive, how long they
// take, and how large they may be.
//
// Probes are sent once per interval. While an echo is overdue they are sent in each turn of the maintenance loop. So a
// block is detected after 1 to 2 intervals, and so is the end of a block. Relays leave a broken path at once, but that does not
// mean that the member has failed: see mayBeLoss.
//
// Size: probes of all usual packet sizes are sent at the same time, and the largest one that is answered counts. Smaller
// ones need no further tries, and it makes no difference whether a large one was refused by the system, refused by a router
// with an ICMP message, or silently dropped. While large datagrams are sent, their size is tested once per interval.
type path struct {
	number byte // in probes
	addr   netip.AddrPort
	port   int          // index in Link.ports
	room   atomic.Int32 // bytes of UDP payload that fit one packet
	large  atomic.Bool  // a large datagram was sent since the last test of the size

	mu       sync.Mutex // guards the following fields; taken for probes only
	sequence uint32     // of the last probe; 0: none yet
	answered uint64     // bit n: the probe n before the last one was answered
	echoAt   int64      // link's clock at the last echo; 0: never
	srtt     time.Duration
	mdev     time.Duration
	last     time.Duration
	recent   [recentTrips]trip // ring of the last round trips
	next     int               // index of the next entry in recent

	works     bool
	mark      uint32 // sequence when works changed
	changedAt int64  // link's clock at that time
	recovered uint32 // sequence of the last probe of the last failure
	resumedAt int64  // link's clock at the first echo after it
	breaks    int    // how often the path broke with less than steadyTime in between

	size     int   // of an IP packet that is known to arrive, if proven
	proven   bool  // a probe of minSize or more was answered since the search began
	rounds   int   // remaining rounds of the search for larger sizes
	roundAt  int64 // link's clock at the last round
	searchAt int64 // link's clock at the next search
	tests    int   // unanswered probes of the size in use
	testAt   int64 // link's clock at the next test
	testedAt int64 // link's clock at the first of tests
}

// trip is one measured round trip. The zero value is none.
type trip struct {
	rtt time.Duration
	at  int64 // link's clock
}

const (
	recentTrips = 32               // number of round trips for RTT.Min
	recentTime  = 32 * time.Second // older ones do not count, except the one before the last

	lostProbes   = 4                // this many lost probes in a row mean that the path is broken
	recentProbes = 16               // so does the loss of more than half of this many; judge counts them in a uint16
	mostProbes   = 24               // this many lost probes in a row are a failure, however much the path loses
	inFlight     = 4                // the latest probes do not count as lost, because they may still be answered
	firstStreak  = 4                // echoes in a row after which a broken path is used again
	maxStreak    = 32               // the same for a path that breaks repeatedly
	steadyTime   = 10 * time.Minute // after which earlier breaks do not count

	minSize      = 1280 // bytes of an IP packet: what every IPv6 path carries
	maxSize      = 1500
	largeLen     = 512 // bytes of UDP payload that some firewalls may drop because of their length
	searchRounds = 3
	searchEvery  = 10 * time.Minute
	retestEvery  = 10 * time.Second // after a first search, and while not even minSize arrives
)

// sizes are the packet sizes that are probed, in ascending order: Ethernet minus the headers of usual tunnels and clouds.
var sizes = [...]int{minSize, 1320, 1360, 1380, 1400, 1420, 1440, 1450, 1460, 1476, 1480, 1492, maxSize}

// RTT is a measured round trip.
type RTT struct {
	Smoothed  time.Duration // as in TCP (RFC 6298); 0 before the first echo
	Deviation time.Duration // mean deviation, likewise
	Min       time.Duration // shortest of the last half minute, which ignores delays of single packets
	Last      time.Duration
	Loss      float64 // share of the last probes, up to 63, that were not answered, without the very last one
	Probes    int     // number of these
}

// setSize sets the size of the packets that are sent. The path is locked, or new.
func (p *path) setSize(size int) {
	p.size = size
	p.room.Store(int32(size - headersOf(p.addr.Addr().Is4())))
}

// probe starts a measurement and returns its sequence number.
func (p *path) probe() uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sequence++
	p.answered <<= 1
	return p.sequence
}

// echo records the answer to a probe. It ignores answers that are duplicates, are too old or belong to no probe.
func (p *path) echo(sequence uint32, sent, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	behind, rtt := p.sequence-sequence, time.Duration(now-sent)
	if sequence == 0 || behind >= 64 || p.answered&(1<<behind) != 0 || sent < 0 || rtt < 0 {
		return
	}
	if history := p.history(); p.echoAt == 0 || history.Failed(lostProbes, mostProbes) && int(behind) < history.Missed() {
		p.recovered = sequence - 1 // the probes before were lost to a failure, and say nothing about the line
		if p.echoAt != 0 && p.echoAt <= sent {
			p.resumedAt = now
		}
	}
	p.answered |= 1 << behind
	p.echoAt = now
	// A member that was paused answers late. That delay would pass for jitter, and the next failure would be noticed seconds later.
	if sent >= p.resumedAt {
		p.addTrip(rtt, now)
	}
}

// addTrip adds a measured round trip. The path is locked.
func (p *path) addTrip(rtt time.Duration, now int64) {
	if p.srtt == 0 {
		p.srtt, p.mdev = rtt, rtt/2
	} else {
		p.mdev += (max(p.srtt-rtt, rtt-p.srtt) - p.mdev) / 4
		p.srtt += (rtt - p.srtt) / 8
	}
	p.last, p.recent[p.next] = rtt, trip{rtt, now}
	p.next = (p.next + 1) % recentTrips
}

// rtt returns the measured round trip.
func (p *path) rtt() RTT {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := RTT{Smoothed: p.srtt, Deviation: p.mdev, Min: p.last, Last: p.last}
	last, beforeLast := p.recent[(p.next+recentTrips-1)%recentTrips], p.recent[(p.next+recentTrips-2)%recentTrips]
	for _, t := range p.recent {
		if t.rtt > 0 && (t == beforeLast || time.Duration(last.at-t.at) <= recentTime) {
			r.Min = min(r.Min, t.rtt)
		}
	}
	if p.sequence > 1 {
		r.Probes = int(min(p.sequence-1, 63))
		known := uint64(1)<<r.Probes - 1
		r.Loss = 1 - float64(bits.OnesCount64(p.answered>>1&known))/float64(r.Probes)
	}
	return r
}

// history returns the probes since the last failure. The path is locked.
func (p *path) history() loss.History {
	return loss.History(^p.answered & (1<<min(p.sequence-p.recovered, 64) - 1))
}

// mayBeLoss reports whether the loss on the path explains the probes that it is missing.
func (p *path) mayBeLoss() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.echoAt > 0 && !p.history().Failed(lostProbes, mostProbes)
}

// hasWorked reports whether any probe was answered.
func (p *path) hasWorked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.echoAt > 0
}

// settled reports whether the path works, its last probe was answered, and its size needs no probes.
func (p *path) settled(now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.works && p.answered&1 != 0 && p.proven && p.rounds == 0 && p.tests == 0 && now < p.searchAt
}

// resume is called when probes begin after a pause. The path counts as silent only since the given time.
func (p *path) resume(since int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.works {
		p.echoAt = max(p.echoAt, since)
	}
}

// judge decides from the echoes so far whether the path works. It returns true if the next probe should not wait for the
// interval.
func (p *path) judge(now int64, interval time.Duration) (hurry bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	silence := time.Duration(now - p.echoAt)
	missed := bits.TrailingZeros64(p.answered)
	if p.works {
		lossy := p.sequence-p.mark >= recentProbes+inFlight && bits.OnesCount16(uint16(p.answered>>inFlight)) < recentProbes/2
		if lossy || missed >= lostProbes && silence > 2*interval+p.srtt+4*p.mdev {
			if time.Duration(now-p.changedAt) > steadyTime {
				p.breaks = 0
			}
			p.works, p.mark, p.changedAt, p.breaks = false, p.sequence, now, p.breaks+1
		}
		return silence > interval+interval/4+4*p.mdev
	}
	wanted := 1 // echoes in a row, of a path that never broke
	if p.breaks > 0 {
		wanted = min(firstStreak<<min(p.breaks-1, 8), maxStreak)
	}
	streak := min(bits.TrailingZeros64(^(p.answered >> missed)), int(p.sequence-p.mark)-missed)
	if p.echoAt > 0 && streak >= wanted {
		p.works, p.mark, p.changedAt = true, p.sequence, now
		p.search(now)
	}
	return streak > 0 && silence < 2*interval+p.srtt
}

// search starts to look for the largest packet that arrives. The path is locked.
func (p *path) search(now int64) {
	p.proven, p.tests, p.rounds, p.searchAt = false, 0, searchRounds, now+int64(retestEvery)
	p.setSize(minSize)
}

// sizeProbes appends the packet sizes to probe at this moment.
func (p *path) sizeProbes(now int64, interval time.Duration, probes []int) []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.works {
		return probes
	}
	if p.tests >= p.history().Needed(lostProbes, mostProbes) && time.Duration(now-p.testedAt) > interval+p.srtt+4*p.mdev {
		p.search(now)
	}
	if p.rounds == 0 && now >= p.searchAt {
		p.rounds, p.searchAt = 1, now+int64(searchEvery)
		if !p.proven {
			p.searchAt = now + int64(retestEvery)
		}
	}
	switch {
	case p.rounds > 0:
		p.rounds--
		p.roundAt = now
		for _, size := range sizes {
			if size > p.size || !p.proven {
				probes = append(probes, size)
			}
		}
	case p.proven && now >= p.testAt && (p.tests > 0 || p.large.Swap(false)):
		if p.tests++; p.tests == 1 { // further ones follow with each turn if there is no answer by then
			p.testedAt, p.testAt = now, now+int64(interval)
		}
		probes = append(probes, p.size)
	}
	return probes
}

// sizeEcho records that a packet of the given size has arrived.
func (p *path) sizeEcho(size int, now int64, interval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if size < minSize || size > maxSize {
		return
	}
	if size > p.size {
		p.setSize(size)
	}
	p.proven = true
	if size == p.size {
		p.tests, p.testAt = 0, now+int64(interval)
	}
}

// condition is how good a path is, worst first.
type condition int

const (
	broken  condition = iota // datagrams do not arrive
	narrow                   // short datagrams arrive, those of minSize do not
	untried                  // it works, and the search for its size has just begun
	good
)

// assess returns the condition of the path and its smoothed round trip.
func (p *path) assess(now int64, interval time.Duration) (condition, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !p.works:
		return broken, p.srtt
	case p.proven:
		return good, p.srtt
	case p.rounds == 0 && time.Duration(now-p.roundAt) > interval+p.srtt+4*p.mdev:
		return narrow, p.srtt
	}
	return untried, p.srtt
}
