package controller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// device is the local state of a device that has asked this member for a network.
type device struct {
	asked   atomic.Int64 // ms, in steady time: its last request, or answer to a call
	issued  atomic.Int64 // time of its last certificates, ms
	version atomic.Uint64
	plain   atomic.Bool // it has no rules engine
	in      atomic.Bool // it was authorized when it asked
	android atomic.Bool

	configured atomic.Int64 // ms, in steady time: when it last got a configuration
	nextCall   atomic.Int64 // the same: when the roll call may call it again
	calls      atomic.Int32 // of the roll call, without an answer

	membership   atomic.Int64                 // issue time of its latest certificate of membership, ms
	certificates atomic.Pointer[certificates] // nil: none
	answered     atomic.Pointer[answered]     // its last request that named a configuration; nil: none
	routes       atomic.Pointer[delivery]
}

// issue returns t, or a later time if t is not after the last issue time.
func (d *device) issue(t int64) int64 {
	for {
		last := d.issued.Load()
		next := max(t, last+1)
		if d.issued.CompareAndSwap(last, next) {
			return next
		}
	}
}

type deviceKey struct {
	network vl2.NetworkID
	device  vl1.Address
}

// deviceTable holds the devices that asked in the last minutes. Any goroutine may use it.
type deviceTable struct {
	mu       sync.RWMutex // guards the map; never held together with that of a network
	networks map[vl2.NetworkID]*networkDevices
	count    atomic.Int64

	signatures atomic.Int64 // in the certificates of all devices
}

type networkDevices struct {
	mu sync.RWMutex // guards the map
	m  map[vl1.Address]*device
}

// forgetAfter is how long, in ms, a silent device is remembered. After that, the clock is past its last issue time anyway.
const forgetAfter = 600_000

// maxDevices limits the table. Further devices are answered but not remembered.
const maxDevices = 2_000_000

// of returns the devices of a network, or nil if none has sent a request.
func (t *deviceTable) of(id vl2.NetworkID) *networkDevices {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.networks[id]
}

// all returns the device tables of all networks.
func (t *deviceTable) all() []*networkDevices {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.networks))
}

func (t *deviceTable) get(k deviceKey) *device {
	n := t.of(k.network)
	if n == nil {
		t.mu.Lock()
		if n = t.networks[k.network]; n == nil {
			n = &networkDevices{m: map[vl1.Address]*device{}}
			if t.networks == nil {
				t.networks = map[vl2.NetworkID]*networkDevices{}
			}
			t.networks[k.network] = n
		}
		t.mu.Unlock()
	}
	n.mu.RLock()
	d := n.m[k.device]
	n.mu.RUnlock()
	if d != nil {
		return d
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if d = n.m[k.device]; d == nil {
		d = &device{}
		if t.count.Load() < maxDevices {
			t.count.Add(1)
			n.m[k.device] = d
		}
	}
	return d
}

// find returns a device, or nil if it is not in the table.
func (t *deviceTable) find(k deviceKey) *device {
	n := t.of(k.network)
	if n == nil {
		return nil
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.m[k.device]
}

// asked records a request.
func (t *deviceTable) asked(q *packetpath.NetworkRequest, now int64) *device {
	d := t.get(deviceKey{q.Network, q.Device.Address})
	d.asked.Store(now)
	d.calls.Store(0)
	d.version.Store(uint64(q.Major)<<32 | uint64(q.Minor)<<16 | uint64(q.Patch))
	d.plain.Store(!q.RulesEngine)
	d.android.Store(strings.HasPrefix(q.System, "android/"))
	return d
}

// Androids returns the authorized devices of a network that run Android and ask this member.
func (c *Controller) Androids(id vl2.NetworkID) (list []vl1.Address) {
	n := c.devices.of(id)
	if n == nil {
		return nil
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	for a, d := range n.m {
		if d.android.Load() && d.in.Load() && c.steady()-d.asked.Load() < onlineFor {
			list = append(list, a)
		}
	}
	return list
}

// expire forgets devices that have long been silent, and returns the number of authorized devices that are online.
func (t *deviceTable) expire(now int64) (online int) {
	signatures := 0
	for _, n := range t.all() {
		n.mu.Lock()
		for a, d := range n.m {
			if d.in.Load() && now-d.asked.Load() < onlineFor {
				online++
			}
			if now-d.asked.Load() > 2*askEvery { // it moved to another member, or is offline
				d.certificates.Store(nil)
			}
			signatures += d.certificates.Load().size()
			// A time in the future is from a start with a wrong clock.
			if age := now - max(d.asked.Load(), d.configured.Load(), d.nextCall.Load()); age > forgetAfter || age < -forgetAfter {
				delete(n.m, a)
				t.count.Add(-1)
			}
		}
		n.mu.Unlock()
	}
	t.signatures.Store(int64(signatures)) // correct the count: it included devices that did not fit into the table
	return online
}

// observation is the last request of a device, as operators see it.
type observation struct {
	asked   int64 // ms since 1970
	version uint64
	member  string

	roundTrip time.Duration // 0: unknown, or the question was about one network
}

// callSeen returns the devices that send requests to a member. The question is "NETWORK FIRST LAST": a network (0: all) and a range of
// addresses. The answer has for each device: address (5), time of the last request in ms of steady time (8),
// version (8), round trip in ms (2).
const callSeen cluster.Call[string, []byte] = "devices/1"

const (
	seenSize = vl1.AddressLen + 18
	// maxSeen is how many devices fit into an answer of 1 MiB. Callers split the address range into parts of about wantSeen devices.
	maxSeen  = 1 << 20 / seenSize
	wantSeen = 32_000
	// seenWithin is how long to wait for another member's answer.
	seenWithin = time.Second
)

func (c *Controller) seenHere(question string) (b []byte, err error) {
	var id, from, to string
	if _, err := fmt.Sscan(question, &id, &from, &to); err != nil {
		return nil, fmt.Errorf("%q does not name a network and two addresses: %w", question, err)
	}
	network, err1 := vl2.ParseNetworkID(id)
	first, err2 := vl1.ParseAddress(from)
	last, err3 := vl1.ParseAddress(to)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	among := []*networkDevices{c.devices.of(network)}
	if network == 0 {
		among = c.devices.all()
	}
	all := map[vl1.Address]observation{}
	add := func(a vl1.Address, d *device) {
		if asked := d.asked.Load(); a >= first && a <= last && asked > all[a].asked && len(all) < maxSeen {
			all[a] = observation{asked: asked, version: d.version.Load()}
		}
	}
	for _, n := range among {
		if n == nil {
			continue // none has asked
		}
		n.mu.RLock()
		if d := n.m[first]; first == last && d != nil {
			add(first, d)
		} else if first < last {
			for a, d := range n.m {
				add(a, d)
			}
		}
		n.mu.RUnlock()
	}
	root := c.root.Load()
	for a, s := range all {
		if network == 0 && root != nil {
			info, _ := root.Peer(a)
			for _, p := range info.Paths {
				if p.Preferred {
					s.roundTrip = p.RTT
				}
			}
		}
		b = binary.BigEndian.AppendUint64(a.Append(b), uint64(s.asked))
		b = binary.BigEndian.AppendUint64(b, s.version)
		b = binary.BigEndian.AppendUint16(b, uint16(min(s.roundTrip.Milliseconds(), math.MaxUint16)))
	}
	return b, nil
}

// seen returns the last request of each device with an address from first to last. It asks all members that are up.
func (c *Controller) seen(ctx context.Context, n *network.Entry, first, last vl1.Address) map[vl1.Address]observation {
	all, _ := c.seenByAll(ctx, n, first, last)
	return all
}

// seenByAll is [Controller.seen], and also reports whether every member has answered.
func (c *Controller) seenByAll(ctx context.Context, n *network.Entry, first, last vl1.Address) (map[vl1.Address]observation, bool) {
	return c.seenBy(ctx, allMembers, n, first, last)
}

const allMembers table.MemberID = 0

// seenBy asks this member and one other, or [allMembers].
func (c *Controller) seenBy(
	ctx context.Context, other table.MemberID, n *network.Entry, first, last vl1.Address,
) (_ map[vl1.Address]observation, complete bool) {
	all := map[vl1.Address]observation{}
	var missing atomic.Bool
	dateOffset := c.view.State().Offsets.Date
	var mu sync.Mutex // guards all
	add := func(member string, b []byte) {
		mu.Lock()
		defer mu.Unlock()
		for ; len(b) >= seenSize; b = b[seenSize:] {
			asked, version, ms := binary.BigEndian.Uint64(b[5:]), binary.BigEndian.Uint64(b[13:]), binary.BigEndian.Uint16(b[21:])
			s := observation{int64(asked) + dateOffset, version, member, time.Duration(ms) * time.Millisecond}
			if a := vl1.AddressFrom(b); s.asked > all[a].asked {
				all[a] = s
			}
		}
	}
	parts := vl1.Address(1)
	if first != last {
		parts += vl1.Address(n.Devices / wantSeen) // addresses are spread evenly
	}
	var questions []string
	for part := (last-first)/parts + 1; first <= last; first += part {
		questions = append(questions, fmt.Sprint(n.ID, " ", first, " ", min(last, first+part-1)))
	}
	ask := func(member string, f func(ctx context.Context, question string) ([]byte, error)) {
		for _, q := range questions {
			ctx, cancel := context.WithTimeout(ctx, seenWithin)
			b, err := f(ctx, q)
			cancel()
			if err != nil {
				missing.Store(true)
				return // a partial result is better than none
			}
			add(member, b)
		}
	}
	here := func(_ context.Context, q string) ([]byte, error) { return c.seenHere(q) }
	if c.cluster == nil {
		ask("", here)
		return all, true
	}
	ask(c.cluster.Name(), here)
	var wg sync.WaitGroup
	state := c.view.State()
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status == fsm.StatusDown {
			missing.Store(true)
		}
		if m.ID == c.cluster.ID() || m.Status != fsm.StatusUp || other != allMembers && m.ID != other {
			continue
		}
		wg.Go(func() {
			ask(m.Name, func(ctx context.Context, q string) ([]byte, error) {
				return callSeen.Ask(ctx, c.cluster.Calls, m.ID, q)
			})
		})
	}
	wg.Wait()
	return all, !missing.Load()
}
