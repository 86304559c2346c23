package upstream

import (
	"cmp"
	"container/heap"
	"math"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/cmd/internal/crossplanet"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	never = math.MaxInt64

	maxDevices   = 200_000
	maxStrangers = 8192 // devices that no network has authorized; a new one replaces the oldest
	maxPaths     = 4    // of one device: three sockets, and a new address

	keepWarmAfter  = 25_000  // silence on the main path, after which an ECHO keeps the NAT open
	refreshAfter   = 100_000 // silence towards one identity; a client drops its path after 243 s
	echoWithin     = 700     // beyond the last round trip
	maxUnanswered  = 3       // ECHOs after which the main path is dropped
	spareFor       = 20_000  // silence after which any other path is dropped
	challengeEvery = 1_000
)

// device is a node of the foreign planet with a valid identity.
type device struct {
	id vl1.Identity
	// foreign is set unless it is a client of the root, too. Such a client is answered here only if a foreign root relays for it.
	foreign     atomic.Bool
	rate        packetpath.Bucket // of its packets, except frames
	relayBudget packetpath.Bucket // of the bytes that the cluster relays for it
	woken       atomic.Bool       // it is in the queue of that name

	// These belong to the loop.
	due  int64
	slot int // in the schedule; -1: it is forgotten

	mu sync.Mutex // guards all that follows
	placement
	contacts []*contact
	paths    []*path
	main     *path // the confirmed path to send on; nil: none

	added   int64
	heard   int64 // the last authentic packet at this member
	relayed int64 // the last one that a foreign root relayed
	needed  int64 // the last one that concerned a network of the cluster
	told    int64 // the last credentials from the root's identity
	left    bool  // it has become a client of the root

	orbits     bool  // it has the relay moon
	repelled   bool  // the answer to its last HELLO has made the moon seem far
	orbitDueAt int64 // see [loop.keepOrbit]

	askedWhois int64 // when it last used the moon as its nearest root

	pairs    *crossplanet.Pairs   // with the clients of the root; nil once it is forgotten
	summary  *admin.UpstreamPairs // of them, as its home has it; immutable
	testedAt int64                // see [Node.testNewPath]

	unconfirmed []vl1.Packet // pushes on the main path since its last answer, not sealed
	housekeeping
}

// placement is what all members know of a device.
type placement struct {
	Home table.MemberID `json:"home"` // 0: none
	// Term rises with each new home, so the highest one wins. It is the date in ms, unless a clock was wrong.
	Term     int64          `json:"term"`
	Standby  table.MemberID `json:"standby,omitempty"` // the second best member
	Endpoint netip.AddrPort `json:"endpoint,omitzero"` // of the main path at the home; none: all is relayed
	Via      netip.AddrPort `json:"via,omitzero"`      // the foreign root that last relayed for it
}

// contact is the relation of a device to one identity of the cluster. A client has separate paths to each.
type contact struct {
	own   vl1.Address
	key   vl1.Key
	used  bool  // the device has sent something to this identity, at any member
	heard int64 // the last direct packet at this member

	pinned     bool  // the client uses only this member for the identity
	redirected bool  // the last try was a redirect, and not a NOP
	pins       int   // tries so far
	pinAt      int64 // the last one
	pushed     int64 // the last PUSH_DIRECT_PATHS
	row        int   // how many came in a row
}

// path is a direct way to a device.
type path struct {
	packetpath.Origin
	confirmed bool           // the device has answered an ECHO here
	sentTo    netip.AddrPort // this member's endpoint, as the device's HELLO has it
	heard     int64

	rtt, earlierRTT  int64 // the last two samples; 0: none
	echoed, answered int64
	echoIDs          []uint64 // of the ECHOs since the last answer
}

// shorterRTT returns the shorter of the last two round trips, so that one late answer does not move a device away.
func (p *path) shorterRTT() int64 { return min(p.rtt, cmp.Or(p.earlierRTT, p.rtt)) }

// device returns the device with an address, or nil.
func (n *Node) device(a vl1.Address) *device {
	v, _ := n.devices.Load(a)
	d, _ := v.(*device)
	return d
}

// add returns the device with a valid identity, and adds it if needed. It returns nil if the address belongs to another key, or if the
// table is full.
func (l *loop) add(id vl1.Identity) *device {
	if d := l.device(id.Address); d != nil {
		if d.id != id {
			return nil
		}
		return d
	}
	if have, known := l.w.Identity(id.Address); known && have != id || l.c.identity(id.Address) != nil || l.c.root(id.Address) != nil {
		return nil
	}
	if len(l.schedule) >= maxDevices {
		atomic.AddUint64(&l.counters.Dropped, 1)
		return nil
	}
	d := &device{id: id, added: l.now, due: l.now, pairs: l.pairs.Open(id.Address)}
	if !l.w.UsesRoot(id.Address) {
		d.foreign.Store(true)
		l.w.EndSession(id.Address)
	}
	if !l.state.Networks.Authorizes(id.Address) {
		l.addStranger(d)
	}
	l.devices.Store(id.Address, d)
	heap.Push(&l.schedule, d)
	return d
}

func (l *loop) addStranger(d *device) {
	if l.strangers = append(l.strangers, d); len(l.strangers) <= maxStrangers {
		return
	}
	oldest := l.strangers[0]
	l.strangers = l.strangers[1:]
	if oldest.slot >= 0 && !l.state.Networks.Authorizes(oldest.id.Address) {
		oldest.mu.Lock()
		defer oldest.mu.Unlock()
		l.forget(oldest)
	}
}

// forget removes a device. It is called with its lock held.
func (l *loop) forget(d *device) {
	l.setHome(d, 0)
	l.pairs.Close(d.pairs)
	d.pairs = nil
	l.devices.Delete(d.id.Address)
	heap.Remove(&l.schedule, d.slot)
}

// contact returns the contact with an identity of the cluster, or nil.
func (d *device) contact(own vl1.Address) *contact {
	for _, c := range d.contacts {
		if c.own == own {
			return c
		}
	}
	return nil
}

// agree is like contact, but adds it if needed. That takes a key agreement.
func (d *device) agree(own *vl1.SecretIdentity) *contact {
	if own == nil {
		return nil
	}
	if c := d.contact(own.Address); c != nil {
		return c
	}
	key, err := own.Agree(&d.id.Key)
	if err != nil {
		return nil
	}
	c := &contact{own: own.Address, key: key}
	d.contacts = append(d.contacts, c)
	return c
}

// quietest returns the contact in use that was silent for longest, or nil.
func (d *device) quietest() (found *contact) {
	for _, c := range d.contacts {
		if c.used && (found == nil || c.heard < found.heard) {
			found = c
		}
	}
	return found
}

func (d *device) path(from packetpath.Origin) *path {
	for _, p := range d.paths {
		if p.Origin == from {
			return p
		}
	}
	return nil
}

// addPath adds an unconfirmed path. It replaces the oldest one but the main path.
func (d *device) addPath(from packetpath.Origin, now int64) *path {
	if len(d.paths) == maxPaths {
		oldest := slices.IndexFunc(d.paths, func(p *path) bool { return p != d.main })
		d.paths = slices.Delete(d.paths, oldest, oldest+1)
	}
	p := &path{Origin: from, heard: now}
	d.paths = append(d.paths, p)
	return p
}

func (d *device) dropMain() {
	d.paths = slices.DeleteFunc(d.paths, func(p *path) bool { return p == d.main })
	d.main = nil
}

// jitter returns a time below a limit that differs between devices, so that their timers do not run together.
func (d *device) jitter(limit int64) int64 { return int64(d.id.Address) % limit }

// A client ignores the ninth push of a peer in a row. A pause of 30 s ends the row.
const (
	maxRow   = 8
	rowPause = 31_000
)

// mayPush reports whether the client takes a push now and so many more, and counts it.
func (c *contact) mayPush(now int64, more int) bool {
	if now-c.pushed > rowPause {
		c.row = 0
	}
	if c.row+1+more > maxRow {
		return false
	}
	c.row, c.pushed = c.row+1, now
	return true
}
