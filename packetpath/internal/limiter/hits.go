package limiter

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// Limit identifies a limit that refuses packets, connections or requests.
type Limit uint8

// The limits of the packet path, of the TCP relay, and of the public pages.
const (
	LimitNewIdentities Limit = iota
	LimitValidationQueue
	LimitRekeys
	LimitRekeyQueue
	LimitSessions
	LimitFragments
	LimitHellos
	LimitWhois
	LimitEchoes
	LimitGathers
	LimitGroups
	LimitConfigRequests
	LimitIntroductions
	LimitRelayFrom
	LimitRelayTo
	LimitTCPClients
	LimitTCPBrowsers
	LimitTCPTotal
	LimitTCPPackets
	LimitTCPQueue
	LimitPageConnections
	LimitPageRequests
	LimitSubscriptions
	limitCount
)

const (
	hitSampleEvery = 1_000  // ms between two samples of a limit
	hitMemory      = 60_000 // ms for which a sample is reported
	hitSources     = 4      // sources that are kept for each limit
)

// LimitSource is what a limit has refused: an IP address, or a device.
type LimitSource struct {
	IP     netip.Addr
	Device vl1.Address
}

// String returns the IP address, or the word "device" and its address.
func (s LimitSource) String() string {
	if s.IP.IsValid() {
		return s.IP.Unmap().String()
	}
	return "device " + s.Device.String()
}

// LimitHit describes a limit that has refused something in the last minute.
type LimitHit struct {
	Limit   Limit
	Seconds int           // in how many seconds it has refused something, since it was last quiet for a minute
	Sources []LimitSource // some of the refused, the latest first
}

// LimitHits remembers which limits have refused which sources in the last minute. It takes one sample a second of each limit, so a flood
// costs one atomic load per packet, and the heaviest sources are the likeliest to be named. The zero value is empty. Any goroutine may use it.
type LimitHits struct {
	limits [limitCount]limitSamples
}

type limitSamples struct {
	next atomic.Int64 // the time of the next sample

	mu      sync.Mutex // guards the following
	seconds int
	latest  [hitSources]limitSample // the latest first
}

type limitSample struct {
	source  LimitSource
	expires int64
}

// Note records a refusal at the time now, in milliseconds. It does not allocate.
func (h *LimitHits) Note(limit Limit, source LimitSource, now int64) {
	l := &h.limits[limit]
	next := l.next.Load()
	if now < next || !l.next.CompareAndSwap(next, now+hitSampleEvery) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latest[0].expires <= now {
		l.seconds = 0
	}
	l.seconds++
	replaced := slices.IndexFunc(l.latest[:], func(s limitSample) bool { return s.source == source })
	if replaced < 0 {
		replaced = hitSources - 1
	}
	copy(l.latest[1:], l.latest[:replaced])
	l.latest[0] = limitSample{source, now + hitMemory}
}

// Recent returns the limits that have refused something in the minute before now.
func (h *LimitHits) Recent(now int64) (all []LimitHit) {
	for limit := range limitCount {
		if hit := h.limits[limit].recent(now); len(hit.Sources) > 0 {
			hit.Limit = limit
			all = append(all, hit)
		}
	}
	return all
}

func (l *limitSamples) recent(now int64) LimitHit {
	l.mu.Lock()
	defer l.mu.Unlock()
	hit := LimitHit{Seconds: l.seconds}
	for _, s := range l.latest {
		if s.expires > now {
			hit.Sources = append(hit.Sources, s.source)
		}
	}
	return hit
}
