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
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// worker handles all packets from and to its share of the devices, in order. Its goroutine owns all fields after the queues.
type worker struct {
	*Services
	in            chan received
	out           chan outgoing
	heard         chan []byte // messages from other members
	outdated      chan outdated
	announcements chan outdated // devices that may have old MACs for their next hops
	probes        chan gateway.Probe
	queued        [256]struct{ in, out atomic.Int32 } // packets in the queues, by device

	root    *packetpath.Messenger
	devices map[vl1.Address]*device
	flows   *flows
	packet  []byte // scratch space
	now     int64  // ms
}

// received is a packet from a device.
type received struct {
	device  vl1.Identity
	back    packetpath.ReturnPath
	verb    vl1.Verb
	payload *buffer.View
}

// outgoing is an IP packet to a device.
type outgoing struct {
	node   *node
	to     vl1.Address
	packet *stack.PacketBuffer
}

// device is a worker's state of one device.
type device struct {
	id     vl1.Identity
	back   packetpath.ReturnPath
	heard  int64                   // ms
	sentAt int64                   // when it last got the root's credentials, ms
	shown  map[vl2.NetworkID]int64 // issue time of the credentials that it got, by network
}

const (
	queueSize = 4096
	maxQueued = queueSize / 2 // per device; devices with the same hash share the limit
	// credentialsEvery is in ms. Devices accept one packet of credentials per second.
	credentialsEvery = 1100
	// forgetAfter is how long, in ms, a device without packets is remembered.
	forgetAfter = 600_000
	maxDevices  = 1 << 16
	// maxCredentials is the size of the largest packet of credentials.
	maxCredentials = vl1.MaxPacket - vl1.HeaderLen - 16
)

func newWorker(s *Services, root *packetpath.Messenger) *worker {
	c := &worker{
		Services: s, in: make(chan received, queueSize), out: make(chan outgoing, queueSize), heard: make(chan []byte, queueSize),
		outdated: make(chan outdated), root: root, devices: map[vl1.Address]*device{},
		announcements: make(chan outdated, queueSize), probes: make(chan gateway.Probe, queueSize),
	}
	c.flows = &flows{worker: c, of: map[vl1.Address]*deviceFlows{}}
	return c
}

// take queues a packet of a device, or drops it.
func (c *worker) take(r received) {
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
func (c *worker) post(l outgoing) bool {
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
func (c *worker) run(ending <-chan struct{}) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	maintain := wait.NextTick(maintainEvery)
	for {
		if len(c.in)+len(c.out)+len(c.heard)+len(c.announcements)+len(c.probes) == 0 {
			c.root.Flush()
		}
		select {
		case r := <-c.in:
			c.receive(&r)
		case l := <-c.out:
			c.deliver(&l)
		case b := <-c.heard:
			c.now = wait.Millis()
			c.flows.handleMessage(b)
		case o := <-c.outdated:
			c.retagDevice(o)
		case o := <-c.announcements:
			c.announceHops(o)
		case p := <-c.probes:
			c.sendProbe(p)
		case <-maintain:
			maintain = wait.NextTick(maintainEvery)
			c.now = wait.Millis()
			c.flows.maintain()
		case <-tick.C:
			for a, d := range c.devices {
				if wait.Millis()-d.heard > forgetAfter {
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

// remember returns the state of a device, and creates it if needed.
func (c *worker) remember(id *vl1.Identity) *device {
	d := c.devices[id.Address]
	if d == nil || d.id != *id {
		if len(c.devices) >= maxDevices {
			clear(c.devices) // harmless: the devices get the credentials again
		}
		d = &device{id: *id, shown: map[vl2.NetworkID]int64{}}
		c.devices[id.Address] = d
	}
	d.heard = c.now
	return d
}

// member returns the record of a device if it is authorized in a network. This relies on the log, so devices need not present certificates.
func member(set *network.Set, id vl2.NetworkID, who *vl1.Identity) (*network.Device, bool) {
	d, ok := set.Device(id, who.Address)
	return d, ok && d.Authorized && (!d.HasKey || d.Key == who.Key)
}

// receive handles a packet from a device.
func (c *worker) receive(r *received) {
	c.queued[byte(r.device.Address)].in.Add(-1)
	c.now = wait.Millis()
	left := r.payload // nil once the packet is handed on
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
		if d := c.devices[r.device.Address]; !set.Authorizes(r.device.Address) || d != nil && c.now-d.sentAt < credentialsEvery {
			return // it would get no answer, and searching all networks is slow
		}
		// A device sends its credentials before its first frame, also after a restart. So it may have forgotten those of the root.
		if shared := c.shared(set, *nodes, &r.device, n); len(shared) > 0 {
			d := c.remember(&r.device)
			d.back = r.back
			c.sendCredentials(d, shared)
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
	d := c.remember(&r.device)
	d.back = r.back
	if c.frame(n, set, record, d, &f, b[f.start:]) {
		left = nil
		r.payload.TrimFront(f.start)
		if c.flows.divert(n, r.device.Address, r.payload) {
			return
		}
		protocol := ipv4.ProtocolNumber
		if f.etherType == etherIPv6 {
			protocol = ipv6.ProtocolNumber
		}
		n.inject(protocol, r.payload)
	}
}

// frame handles frames that are not for the IP stack, and returns true for those that are.
func (c *worker) frame(n *node, set *network.Set, record *network.Device, d *device, f *frame, b []byte) bool {
	conf := n.conf.Load()
	behind := f.from // the MAC of a machine behind the device; zero: it is the device itself
	if behind == mac(n.id.MAC(record.Address)) {
		behind = mac{}
	}
	if behind != (mac{}) && !record.Bridge {
		c.counters.inc(Forged)
		return false
	}
	if len(conf.virtual) > 0 {
		if c.answerForVirtual(n, set, d, behind, f.etherType, b) {
			return false
		}
		if answer, ok := decodeProbeAnswer(conf.Network, f.etherType, b); ok {
			c.gateways.ProbeAnswered(gateway.Key{Network: n.id, Device: record.Address}, answer.token, answer.isForwarded)
			return false
		}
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
	allowed, owned := true, true // neighbour solicitations have no source to check
	switch {
	case dest.IsValid() && conf.isAnswerThrough(set, record.Address, b):
		owned = false
	case source.IsValid():
		allowed, owned = n.sender(set, record, behind, source, c.now)
	}
	if !question && !allowed {
		c.counters.inc(Forged)
		return false
	}
	if !conf.pass(c.Self.Address, n.mac, flow{device: record, to: f.to, inbound: true, owned: owned}, f.etherType, b) {
		c.counters.inc(Filtered)
		return false
	}
	if question {
		c.counters.inc(Answered)
		c.sendFrame(n, set, record, d, behind, f.etherType, answer)
		return false
	}
	c.counters.inc(Accepted)
	return true
}

// deliver sends a packet from an IP stack to a device.
func (c *worker) deliver(l *outgoing) {
	c.queued[byte(l.to)].out.Add(-1)
	c.now = wait.Millis()
	defer l.packet.DecRef()
	set := c.View.State().Networks
	record, ok := set.Device(l.node.id, l.to)
	if !ok || !record.Authorized {
		c.counters.inc(SendUnknown)
		return
	}
	d := c.devices[l.to]
	switch {
	case record.HasKey && (d == nil || d.id.Key != record.Key): // the device is attached to another member
		d = c.remember(&vl1.Identity{Address: l.to, Key: record.Key})
	case d == nil:
		c.counters.inc(SendUnknown)
		return
	}
	etherType := uint16(etherIPv4)
	if l.packet.NetworkProtocolNumber == ipv6.ProtocolNumber {
		etherType = etherIPv6
	}
	user, behind, _ := l.node.find(set, destination(l.packet))
	if user != l.to { // the packet goes through a gateway
		behind = mac{}
	}
	if c.sendFrame(l.node, set, record, d, behind, etherType, l.packet.AsSlices()...) {
		c.counters.inc(Sent)
	}
}

// sendFrame sends a frame to a device, preceded by the root's credentials if the device needs them. behind is the MAC of a machine behind a
// bridge, or zero for the device itself.
func (c *worker) sendFrame(n *node, set *network.Set, record *network.Device, d *device, behind mac, etherType uint16, content ...[]byte) bool {
	verb, start := c.encodeFrame(n, behind, etherType, content...)
	if !n.conf.Load().pass(c.Self.Address, n.mac, flow{device: record, to: behind, owned: true}, etherType, c.packet[start:]) {
		c.counters.inc(Filtered)
		return false
	}
	return c.sendEncoded(n, set, d, verb)
}

// sendUnfiltered is [worker.sendFrame] for a frame that the rules of the network do not apply to.
func (c *worker) sendUnfiltered(n *node, set *network.Set, d *device, behind mac, etherType uint16, content []byte) {
	verb, _ := c.encodeFrame(n, behind, etherType, content)
	c.sendEncoded(n, set, d, verb)
}

// encodeFrame writes a frame to [worker.packet], and returns where its content starts.
func (c *worker) encodeFrame(n *node, behind mac, etherType uint16, content ...[]byte) (verb vl1.Verb, start int) {
	verb, p := vl1.VerbFrame, binary.BigEndian.AppendUint64(c.packet[:0], uint64(n.id))
	if behind != (mac{}) {
		verb, p = vl1.VerbExtFrame, append(append(append(p, 0), behind[:]...), n.mac[:]...)
	}
	p = binary.BigEndian.AppendUint16(p, etherType)
	start = len(p)
	for _, b := range content {
		p = append(p, b...)
	}
	c.packet = p
	return verb, start
}

// sendEncoded sends the frame in [worker.packet].
func (c *worker) sendEncoded(n *node, set *network.Set, d *device, verb vl1.Verb) bool {
	if s := n.credentials(); s.Credentials != nil && d.shown[n.id] != s.issued && c.now-d.sentAt >= credentialsEvery {
		if nodes := c.nodes.Load(); nodes != nil {
			c.sendCredentials(d, c.shared(set, *nodes, &d.id, n))
		}
	}
	if !c.root.ToDevice(&d.id, d.back, verb, c.packet) {
		c.counters.inc(SendFailed)
		return false
	}
	return true
}

// shared returns the nodes of the networks that a device is in. If first is among them, it leads the list.
func (c *worker) shared(set *network.Set, nodes map[vl2.NetworkID]*node, who *vl1.Identity, first *node) (list []*node) {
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

// sendCredentials sends the root's credentials for as many networks as fit into a packet. It does nothing if the device got credentials within
// the last second, because the device would ignore them.
func (c *worker) sendCredentials(d *device, nodes []*node) {
	if c.now-d.sentAt < credentialsEvery {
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
		for one.Len() > maxCredentials && len(one.Capabilities)+len(one.Tags) > 0 { // the root's frames rarely need them
			one.Capabilities, one.Tags = one.Capabilities[:len(one.Capabilities)/2], one.Tags[:len(one.Tags)/2]
		}
		if size += one.Len(); size > maxCredentials {
			break
		}
		all, given[n.id] = append(all, &one), s.issued
	}
	if len(all) == 0 || !c.root.ToDevice(&d.id, d.back, vl1.VerbNetworkCredentials, vl2.AppendCredentials(nil, all)) {
		return
	}
	c.counters.inc(CredentialsSent)
	d.sentAt = c.now
	maps.Copy(d.shown, given)
}
