package controller

import (
	"cmp"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"unique"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// device is the local state of a device that has asked this member for a network. A member has millions, so it is one allocation of 208
// bytes. The pointers come first, because the garbage collector stops reading after the last one.
type device struct {
	certificates atomic.Pointer[certificates] // nil: none
	routes       atomic.Pointer[routeState]   // nil: unknown

	kind     unique.Handle[software] // zero: unknown
	mu       sync.Mutex              // guards kind, from, answered and config
	from     packedAddr              // its public address
	answered packedAnswer            // its last request that named a configuration
	config   heldConfig

	asked  atomic.Int64 // ms, in steady time: its last request, or answer to a call
	issued atomic.Int64 // time of its last certificates, ms
	in     atomic.Bool  // it was authorized when it asked

	calls      atomic.Int32 // of the roll call, without an answer
	configured atomic.Int64 // ms, in steady time: when it last got a configuration
	nextCall   atomic.Int64 // the same: when the roll call may call it again

	membership atomic.Int64 // issue time of its latest certificate of membership, ms
	repeated   repeatedRequests

	unknownSince atomic.Int64  // ms, in steady time: since when this member has had it without knowing its routes; 0: not noted
	confirmed    atomic.Uint64 // serial of the last push that it has confirmed: see [deliveries]
	bindings     heldBindings
}

// software is what a device runs. Devices with the same one share it. A zero field is unknown.
type software struct {
	version   uint64 // see [packVersion]
	system    string
	plain     bool // it has no rules engine
	isAndroid bool
	anySystem bool // its client is too old to name its system

	removal    gateway.Removal
	hopSupport hopSupport
}

func packVersion(major, minor, patch uint16) uint64 {
	return uint64(major)<<32 | uint64(minor)<<16 | uint64(patch)
}

// packedAddr is an IP address without the pointer of a [netip.Addr]. Zeros stand for none.
type packedAddr [16]byte

func (p packedAddr) unpack() netip.Addr {
	if p == (packedAddr{}) {
		return netip.Addr{}
	}
	return netip.AddrFrom16(p).Unmap()
}

// maxSystem is the length of the longest name of a system that is kept, in bytes.
const maxSystem = 32

func (d *device) software() software {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.softwareLocked()
}

func (d *device) softwareLocked() software {
	if d.kind == (unique.Handle[software]{}) {
		return software{}
	}
	return d.kind.Value()
}

// noteRequest records where a device is and what it runs. It keeps what the request does not show.
func (d *device) noteRequest(q *packetpath.NetworkRequest, now int64) {
	isOdd := func(r rune) bool { return r <= ' ' || r > '~' }
	next := software{version: packVersion(q.Major, q.Minor, q.Patch), plain: !q.RulesEngine}
	if len(q.System) <= maxSystem && !strings.ContainsFunc(q.System, isOdd) { // the device can send any text
		next.system = q.System
	}
	next.removal, next.hopSupport = gateway.RemovalOn(q.System), hopSupportOf(q.System)
	next.isAndroid = strings.HasPrefix(q.System, "android/")
	next.anySystem = q.System == "" && q.Major == 1 && next.version <= packVersion(1, 14, 0)

	d.mu.Lock()
	defer d.mu.Unlock()
	d.config.named(q.Time, now-d.configured.Load())
	old := d.softwareLocked()
	next.system = cmp.Or(next.system, old.system)
	if next != old {
		d.kind = unique.Make(next)
	}
	if q.Direct && q.Source.IsValid() {
		d.from = q.Source.As16()
	}
}

// notePeer records what the session of a device shows.
func (d *device) notePeer(version uint64, from netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.softwareLocked()
	next.version = version
	d.kind = unique.Make(next)
	if d.from == (packedAddr{}) { // a request shows better which path the device uses
		d.from = from.As16()
	}
}

// observation returns the last request of a device, in steady time.
func (d *device) observation() netadmin.Observation {
	o := netadmin.Observation{Asked: d.asked.Load()}
	o.Unconfigured = d.repeated.areUnanswered(o.Asked)
	d.mu.Lock()
	defer d.mu.Unlock()
	runs := d.softwareLocked()
	o.From, o.Version, o.System = d.from.unpack(), runs.version, runs.system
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

// onlineFor is how long, in ms, a device counts as online after a request.
const onlineFor = netadmin.OnlineFor

// asked records a request.
func (t *deviceTable) asked(q *packetpath.NetworkRequest, now int64) *device {
	d := t.get(deviceKey{q.Network, q.Device.Address})
	d.noteRequest(q, now)
	d.asked.Store(now)
	d.calls.Store(0)
	return d
}

// Androids returns the authorized devices of a network that ask this member, and run Android or are too old to say. ZerotierFix is such a
// client.
func (c *Controller) Androids(id vl2.NetworkID) (list []vl1.Address) {
	now := c.steady()
	for k, d := range c.devices.between(id, 0, lastAddress) {
		runs := d.software()
		if (runs.isAndroid || runs.anySystem) && d.in.Load() && now-d.asked.Load() < onlineFor {
			list = append(list, k.device)
		}
	}
	return list
}
