package services

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// courier handles all packets from and to its share of the devices, in order. Its goroutine owns all fields after the queues.
type courier struct {
	*Services
	in     chan received
	out    chan leaving
	heard  chan []byte                         // of other members
	queued [256]struct{ in, out atomic.Int32 } // packets in the queues, by device

	root    *packetpath.Messenger
	devices map[vl1.Address]*device
	flows   *flows
	packet  []byte // scratch space
	now     int64  // ms
}

// received is a packet of a device.
type received struct {
	device  vl1.Identity
	way     packetpath.Way
	verb    vl1.Verb
	payload *buffer.View
}

// leaving is an IP packet to a device.
type leaving struct {
	node   *node
	to     vl1.Address
	packet *stack.PacketBuffer
}

// device is what a courier remembers of a device.
type device struct {
	id    vl1.Identity
	way   packetpath.Way
	heard int64                   // ms
	told  int64                   // when it got the root's credentials last, ms
	shown map[vl2.NetworkID]int64 // the time of issue of those that it got
}

const (
	queueSize = 4096
	maxQueued = queueSize / 2 // per device; devices with the same hash share the limit
	// Devices read one packet of credentials a second.
	tellEvery = 1100
	// forgetAfter is how long, in ms, a device without packets is remembered.
	forgetAfter = 600_000
	maxDevices  = 1 << 16
	// maxCredentials is the size of the largest packet of credentials.
	maxCredentials = vl1.MaxPacket - vl1.HeaderLen - 16
)

func newCourier(s *Services, root *packetpath.Messenger) *courier {
	c := &courier{
		Services: s, in: make(chan received, queueSize), out: make(chan leaving, queueSize), heard: make(chan []byte, queueSize),
		root: root, devices: map[vl1.Address]*device{},
	}
	c.flows = newFlows(c)
	return c
}

// take queues a packet of a device, or drops it.
func (c *courier) take(r received) {
	n := &c.queued[byte(r.device.Address)].in
	if n.Add(1) <= maxQueued {
		select {
		case c.in <- r:
			return
		default:
		}
	}
	n.Add(-1)
	r.payload.Release()
	c.counters.inc(ReceiveDropped)
}

// post queues a packet to a device. It returns false if there is no room.
func (c *courier) post(l leaving) bool {
	n := &c.queued[byte(l.to)].out
	if n.Add(1) <= maxQueued {
		select {
		case c.out <- l:
			return true
		default:
		}
	}
	n.Add(-1)
	return false
}

// run works until ending is closed and nothing is left to send.
func (c *courier) run(ending <-chan struct{}) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		if len(c.in)+len(c.out)+len(c.heard) == 0 {
			c.root.Flush()
		}
		select {
		case r := <-c.in:
			c.receive(&r)
		case l := <-c.out:
			c.deliver(&l)
		case b := <-c.heard:
			c.now = time.Now().UnixMilli()
			c.flows.hear(b)
		case now := <-look.C:
			c.now = now.UnixMilli()
			c.flows.look()
		case now := <-tick.C:
			for a, d := range c.devices {
				if now.UnixMilli()-d.heard > forgetAfter {
					delete(c.devices, a)
				}
			}
		case <-ending:
			for len(c.out) > 0 {
				l := <-c.out
				c.deliver(&l)
			}
			c.root.Flush()
			return
		}
	}
}

// know returns what is remembered of a device.
func (c *courier) know(id *vl1.Identity) *device {
	d := c.devices[id.Address]
	if d == nil || d.id != *id {
		if len(c.devices) >= maxDevices {
			clear(c.devices) // they get the credentials once more
		}
		d = &device{id: *id, shown: map[vl2.NetworkID]int64{}}
		c.devices[id.Address] = d
	}
	d.heard = c.now
	return d
}

// member returns the record of a device if it belongs to a network. The log is the proof, so devices need not show their certificates.
func member(set *network.Set, id vl2.NetworkID, who *vl1.Identity) (*network.Device, bool) {
	d, ok := set.Device(id, who.Address)
	return d, ok && d.Authorized && (!d.HasKey || d.Key == who.Key)
}

// receive handles a packet of a device.
func (c *courier) receive(r *received) {
	c.queued[byte(r.device.Address)].in.Add(-1)
	c.now = time.Now().UnixMilli()
	left := r.payload // nil: the stack has it
	defer func() {
		if left != nil {
			left.Release()
		}
	}()
	nodes := c.nodes.Load()
	if nodes == nil {
		return
	}
	b, set := r.payload.AsSlice(), c.View.State().Networks
	id, _ := networkOf(r.verb, b)
	n := (*nodes)[id]
	if r.verb == vl1.VerbNetworkCredentials || r.verb == vl1.VerbError {
		if r.verb == vl1.VerbError {
			c.counters.inc(Lacked)
		}
		if d := c.devices[r.device.Address]; !set.Authorizes(r.device.Address) || d != nil && c.now-d.told < tellEvery {
			return // it would get no answer, and searching all networks is slow
		}
		// A device sends its credentials before its first frame, also after a restart. So it may have forgotten those of the root.
		if shared := c.shared(set, *nodes, &r.device, n); len(shared) > 0 {
			d := c.know(&r.device)
			d.way = r.way
			c.show(d, shared)
		}
		return
	}
	if n == nil {
		return
	}
	record, ok := member(set, id, &r.device)
	if !ok {
		c.counters.inc(Denied)
		return
	}
	f, ok := decodeFrame(r.verb, b)
	if !ok {
		c.counters.inc(Malformed)
		return
	}
	d := c.know(&r.device)
	d.way = r.way
	if c.frame(n, set, record, d, &f, b[f.start:]) {
		left = nil
		r.payload.TrimFront(f.start)
		if c.flows.elsewhere(n, r.device.Address, r.payload) {
			return
		}
		protocol := ipv4.ProtocolNumber
		if f.etherType == etherIPv6 {
			protocol = ipv6.ProtocolNumber
		}
		n.into(protocol, r.payload)
	}
}

// frame handles frames that are not for the IP stack, and returns true for those that are.
func (c *courier) frame(n *node, set *network.Set, record *network.Device, d *device, f *frame, b []byte) bool {
	conf := n.conf.Load()
	behind := f.from // the MAC of a machine behind the device; zero: it is the device itself
	if behind == mac(n.id.MAC(record.Address)) {
		behind = mac{}
	}
	if behind != (mac{}) && !record.Bridge {
		c.counters.inc(Forged)
		return false
	}
	owns := func(ip netip.Addr) bool {
		if a, ok := holder(set, conf.Network, ip); ok {
			return a == record.Address
		}
		return behind != (mac{}) && !conf.owns(ip) && n.bridged.takes(ip, record.Address, behind, c.now)
	}
	var source, dest netip.Addr
	var answer []byte
	question := false
	switch {
	case f.etherType == etherARP && len(b) >= 28:
		question = true
		source = netip.AddrFrom4([4]byte(b[14:]))
		answer = arpReply(b, n.mac, conf.owns)
	case f.etherType == etherIPv4 && len(b) >= 20:
		source, dest = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:]))
	case f.etherType == etherIPv6 && isNeighbourDiscovery(b):
		question = true
		answer = advertisement(b, n.mac, conf.owns)
	case f.etherType == etherIPv6 && len(b) >= ipv6Header:
		source, dest = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
	default:
		c.counters.inc(Ignored)
		return false
	}
	if question && answer == nil || !question && !conf.owns(dest) {
		c.counters.inc(Ignored)
		return false
	}
	owned := !source.IsValid() || owns(source) // a solicitation has no source that counts
	if !question && !owned {
		c.counters.inc(Forged)
		return false
	}
	if !conf.pass(c.Self.Address, n.mac, flow{device: record, to: f.to, inbound: true, owned: owned}, f.etherType, b) {
		c.counters.inc(Filtered)
		return false
	}
	if question {
		c.counters.inc(Answered)
		c.tell(n, set, record, d, behind, f.etherType, answer)
		return false
	}
	c.counters.inc(Accepted)
	return true
}

// deliver sends an IP packet of a stack.
func (c *courier) deliver(l *leaving) {
	c.queued[byte(l.to)].out.Add(-1)
	c.now = time.Now().UnixMilli()
	defer l.packet.DecRef()
	set := c.View.State().Networks
	record, ok := set.Device(l.node.id, l.to)
	if !ok || !record.Authorized {
		c.counters.inc(SendUnknown)
		return
	}
	d := c.devices[l.to]
	switch {
	case record.HasKey && (d == nil || d.id.Key != record.Key): // it talks to another member
		d = c.know(&vl1.Identity{Address: l.to, Key: record.Key})
	case d == nil:
		c.counters.inc(SendUnknown)
		return
	}
	etherType := uint16(etherIPv4)
	if l.packet.NetworkProtocolNumber == ipv6.ProtocolNumber {
		etherType = etherIPv6
	}
	if _, behind, _ := l.node.find(set, destination(l.packet)); c.tell(l.node, set, record, d, behind, etherType, l.packet.AsSlices()...) {
		c.counters.inc(Sent)
	}
}

// tell sends a frame, after the credentials that the device needs to accept it. behind is the MAC of a machine behind the device; zero: it is
// for the device itself.
func (c *courier) tell(n *node, set *network.Set, record *network.Device, d *device, behind mac, etherType uint16, content ...[]byte) bool {
	verb, p := vl1.VerbFrame, binary.BigEndian.AppendUint64(c.packet[:0], uint64(n.id))
	if behind != (mac{}) {
		verb, p = vl1.VerbExtFrame, append(append(append(p, 0), behind[:]...), n.mac[:]...)
	}
	p = binary.BigEndian.AppendUint16(p, etherType)
	start := len(p)
	for _, b := range content {
		p = append(p, b...)
	}
	c.packet = p
	if !n.conf.Load().pass(c.Self.Address, n.mac, flow{device: record, to: behind, owned: true}, etherType, p[start:]) {
		c.counters.inc(Filtered)
		return false
	}
	if s := n.credentials(); s.Credentials != nil && d.shown[n.id] != s.issued && c.now-d.told >= tellEvery {
		if nodes := c.nodes.Load(); nodes != nil {
			c.show(d, c.shared(set, *nodes, &d.id, n))
		}
	}
	if !c.root.Tell(&d.id, d.way, verb, p) {
		c.counters.inc(SendFailed)
		return false
	}
	return true
}

// shared returns the nodes of the networks that a device is in. If first is among them, it leads the list.
func (c *courier) shared(set *network.Set, nodes map[vl2.NetworkID]*node, who *vl1.Identity, first *node) (list []*node) {
	for id, n := range nodes {
		if _, ok := member(set, id, who); !ok {
			continue
		}
		if list = append(list, n); n == first {
			last := len(list) - 1
			list[0], list[last] = list[last], list[0]
		}
	}
	return list
}

// show sends the root's credentials for networks, as many as fit into a packet. It does nothing if the device got some a moment ago, as it
// would not read them.
func (c *courier) show(d *device, nodes []*node) {
	if c.now-d.told < tellEvery {
		return
	}
	var all []*vl2.Credentials
	given := map[vl2.NetworkID]int64{}
	size := 0
	for _, n := range nodes {
		s := n.credentials()
		if s.Credentials == nil {
			continue
		}
		one := *s.Credentials
		for one.Len() > maxCredentials && len(one.Capabilities)+len(one.Tags) > 0 { // frames of the root pass without most of them
			one.Capabilities, one.Tags = one.Capabilities[:len(one.Capabilities)/2], one.Tags[:len(one.Tags)/2]
		}
		if size += one.Len(); size > maxCredentials {
			break
		}
		all, given[n.id] = append(all, &one), s.issued
	}
	if len(all) == 0 || !c.root.Tell(&d.id, d.way, vl1.VerbNetworkCredentials, vl2.AppendCredentials(nil, all)) {
		return
	}
	c.counters.inc(Shown)
	d.told = c.now
	maps.Copy(d.shown, given)
}
