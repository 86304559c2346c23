package controller

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// device is the local state of a device that has asked this member for a network.
type device struct {
	asked     atomic.Int64 // ms, in steady time: its last request, or answer to a call
	issued    atomic.Int64 // time of its last certificates, ms
	version   atomic.Uint64
	plain     atomic.Bool // it has no rules engine
	in        atomic.Bool // it was authorized when it asked
	android   atomic.Bool
	anySystem atomic.Bool   // its client is too old to name its system
	removal   atomic.Uint32 // a [gateway.Removal]

	origin atomic.Pointer[deviceOrigin] // nil: unknown

	hopSupport atomic.Uint32 // a [hopSupport]

	configured atomic.Int64 // ms, in steady time: when it last got a configuration
	nextCall   atomic.Int64 // the same: when the roll call may call it again
	calls      atomic.Int32 // of the roll call, without an answer

	membership   atomic.Int64                 // issue time of its latest certificate of membership, ms
	certificates atomic.Pointer[certificates] // nil: none
	answered     atomic.Pointer[answered]     // its last request that named a configuration; nil: none
	repeated     repeatedRequests

	routes       atomic.Pointer[routeState] // nil: unknown
	unknownSince atomic.Int64               // ms, in steady time: since when this member has had it without knowing its routes; 0: not noted
	confirmed    atomic.Uint64              // serial of the last push that it has confirmed: see [deliveries]
}

// deviceOrigin is where a device is, and what it runs. A zero field is unknown.
type deviceOrigin struct {
	from   netip.Addr
	system string
}

// maxSystem is the length of the longest name of a system that is kept, in bytes.
const maxSystem = 32

// noteOrigin records what is known of the origin of a device, and keeps the rest.
func (d *device) noteOrigin(from netip.Addr, system string) {
	var old deviceOrigin
	if known := d.origin.Load(); known != nil {
		old = *known
	}
	isOdd := func(r rune) bool { return r <= ' ' || r > '~' }
	if len(system) > maxSystem || strings.ContainsFunc(system, isOdd) { // the device can send any text
		system = ""
	}
	if next := (deviceOrigin{cmp.Or(from.Unmap().WithZone(""), old.from), cmp.Or(system, old.system)}); next != old {
		d.origin.Store(&deviceOrigin{next.from, strings.Clone(next.system)})
	}
}

// observation returns the last request of a device, in steady time.
func (d *device) observation() netadmin.Observation {
	o := netadmin.Observation{Asked: d.asked.Load(), Version: d.version.Load()}
	o.Unconfigured = d.repeated.areUnanswered(o.Asked)
	if origin := d.origin.Load(); origin != nil {
		o.From, o.System = origin.from, origin.system
	}
	return o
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

// onlineFor is how long, in ms, a device counts as online after a request.
const onlineFor = netadmin.OnlineFor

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
	var from netip.Addr
	if q.Direct {
		from = q.Source
	}
	d.noteOrigin(from, q.System)
	d.asked.Store(now)
	d.calls.Store(0)
	d.version.Store(uint64(q.Major)<<32 | uint64(q.Minor)<<16 | uint64(q.Patch))
	d.plain.Store(!q.RulesEngine)
	d.android.Store(strings.HasPrefix(q.System, "android/"))
	d.anySystem.Store(q.System == "" && q.Major == 1 && (q.Minor < 14 || q.Minor == 14 && q.Patch == 0))
	d.removal.Store(uint32(gateway.RemovalOn(q.System)))
	d.hopSupport.Store(uint32(hopSupportOf(q.System)))
	return d
}

// Androids returns the authorized devices of a network that ask this member, and run Android or are too old to say. ZerotierFix is such a
// client.
func (c *Controller) Androids(id vl2.NetworkID) (list []vl1.Address) {
	n := c.devices.of(id)
	if n == nil {
		return nil
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	for a, d := range n.m {
		if (d.android.Load() || d.anySystem.Load()) && d.in.Load() && c.steady()-d.asked.Load() < onlineFor {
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
			if age := now - max(d.asked.Load(), d.configured.Load(), d.nextCall.Load(), d.unknownSince.Load()); age > forgetAfter || age < -forgetAfter {
				delete(n.m, a)
				t.count.Add(-1)
			}
		}
		n.mu.Unlock()
	}
	t.signatures.Store(int64(signatures)) // correct the count: it included devices that did not fit into the table
	return online
}
