package forward

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Limits per device.
const (
	tcpPerDevice = 1024
	udpPerDevice = 1024
)

// When the table is full, a connection or flow that has been idle this long can be evicted.
const (
	tcpEvictAfter = 10 * time.Minute
	udpEvictAfter = 2 * time.Second
)

// table limits the open connections and flows, per device and in total.
type table struct {
	perDevice, most int
	evictAfter      time.Duration

	mu      sync.Mutex // guards the following fields
	devices map[owner]map[*open]struct{}
	n       int
	evicted time.Time // time of the last eviction across all devices
}

// owner identifies a device by its IP address in a network.
type owner struct {
	network vl2.NetworkID
	ip      netip.Addr
}

// open is a connection or a flow.
type open struct {
	owner
	close func()
	used  atomic.Int64 // ms since 1970
	idle  atomic.Int64 // the silence after which it is closed; 0: never
}

func newTable(perDevice, most int, evictAfter time.Duration) *table {
	return &table{perDevice: perDevice, most: most, evictAfter: evictAfter, devices: map[owner]map[*open]struct{}{}}
}

func (o *open) touch() { o.used.Store(wait.Millis()) }

func (o *open) silence(nowMS int64) time.Duration {
	return time.Duration(nowMS-o.used.Load()) * time.Millisecond
}

// add registers a connection or flow. If the table is full, it closes the one that was idle longest. It returns false if none was idle long
// enough.
func (t *table) add(of owner, closer func()) (*open, bool) {
	of.ip = of.network.Primary(of.ip)
	o := &open{owner: of, close: closer}
	o.touch()
	t.mu.Lock()
	defer t.mu.Unlock()
	mine := t.devices[of]
	if len(mine) >= t.perDevice && !t.evict(mine, 1) {
		return nil, false
	}
	if t.n >= t.most {
		now := time.Now()
		if now.Sub(t.evicted) < time.Second {
			return nil, false
		}
		t.evicted = now
		all := make(map[*open]struct{}, t.n)
		for _, d := range t.devices {
			for o := range d {
				all[o] = struct{}{}
			}
		}
		if !t.evict(all, 1+t.most/64) {
			return nil, false
		}
	}
	if mine = t.devices[of]; mine == nil {
		mine = map[*open]struct{}{}
		t.devices[of] = mine
	}
	mine[o] = struct{}{}
	t.n++
	return o, true
}

// evict closes up to n entries that have been idle longest. It returns false if none has been idle long enough.
func (t *table) evict(from map[*open]struct{}, n int) bool {
	now := wait.Millis()
	var old []*open
	for o := range from {
		if o.silence(now) >= t.evictAfter {
			old = append(old, o)
		}
	}
	slices.SortFunc(old, func(a, b *open) int { return cmp.Compare(a.used.Load(), b.used.Load()) })
	old = old[:min(n, len(old))]
	for _, o := range old {
		o.close()
		t.forget(o)
	}
	return len(old) > 0
}

func (t *table) forget(o *open) {
	mine := t.devices[o.owner]
	if _, ok := mine[o]; !ok {
		return
	}
	t.n--
	if delete(mine, o); len(mine) == 0 {
		delete(t.devices, o.owner)
	}
}

func (t *table) remove(o *open) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget(o)
}

func (t *table) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n
}

// sweep closes entries that have exceeded their idle timeout.
func (t *table) sweep() {
	now := wait.Millis()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, mine := range t.devices {
		for o := range mine {
			if idle := time.Duration(o.idle.Load()); idle > 0 && o.silence(now) > idle {
				o.close()
			}
		}
	}
}
