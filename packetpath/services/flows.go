package services

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Each TCP connection and UDP flow lives at one member, its owner. The device may be handed off at any time. Its new member then forwards
// its packets to the owner. Replies need no such state: see [packetpath.Messenger.ToDevice].
//
//   - A member announces the connections that it owns to all others, once they are a second old. It repeats the announcement, so a lost
//     message does no harm.
//   - A member that gets a packet of an unknown connection asks all others, and holds the packets until they answer. If no member owns the
//     connection, the local IP stack resets it.
//   - When the log declares an owner down, the device's member sends the device a SYN-ACK. The device answers with an ACK, and gets a reset
//     because the connection has no owner. This also ends downloads, in which the device would send nothing.
//   - A member whose target is unhealthy passes new connections to the nearest member with a healthy target, which becomes their owner.

// tuple identifies a connection or a UDP flow.
type tuple struct {
	network         vl2.NetworkID
	protocol        uint8
	device, service netip.AddrPort
}

// owner is a member in one epoch: connections do not survive its restart.
type owner struct {
	member table.MemberID
	epoch  uint16
}

// stream is the state of a TCP connection or a UDP flow.
type stream struct {
	owner
	began, used int64 // ms
	listed      bool  // the owner has announced it
	closing     bool  // one side has closed it
	tries       int   // unanswered messages: queries for the owner, or attempts to wake the device

	asked map[table.MemberID]bool // members that have not answered whether they own it; nil: the owner is known
	held  []*buffer.View          // packets that wait for the answer
}

// flows tracks the streams of one worker's devices. Only the worker's goroutine uses it.
type flows struct {
	*worker
	of        map[vl1.Address]*deviceFlows
	asking    int    // flows without a known owner
	epoch     uint16 // the epoch in this member's last announcements
	out       map[forward.Port]bool
	outSentAt int64 // ms: when the unhealthy ports were last announced
	repeats   int   // remaining repeats of that announcement, because messages can get lost
}

type deviceFlows struct {
	all      map[tuple]*stream
	sentAt   int64 // ms: time of the last announcement
	wait     int64 // ms until the next announcement; 0: at once
	nonEmpty bool  // the last announcement was not empty
}

const (
	maxFlows       = 1 << 16 // of all workers
	maxDeviceFlows = 2048
	maxHeld        = 16 // packets of a flow
	maxAsking      = 256
	maxQuestions   = 3  // about an owner
	maxWakes       = 10 // of a device

	maintainEvery = time.Second // interval of maintain

	// All in ms.
	youngFlow          = 1_000   // younger connections are not announced
	announceFlowsEvery = 30_000  // longest interval between announcements
	forgetFlow         = 100_000 // another member's flow expires after this long without a packet or an announcement
	closedFlow         = 10_000  // a closed connection is kept this long, for late packets
	quietFlow          = 60_000  // after this silence, check whether the IP stack still has the connection
	udpFlow            = 180_000 // a UDP flow expires, as in the forwarder
	strandedFlow       = 600_000 // a flow expires if its owner is down and the device has not moved here
	unhealthyEvery     = 10_000  // interval between announcements of unhealthy ports
	forgetUnhealthy    = 35_000
)

const (
	flagFIN = byte(header.TCPFlagFin)
	flagSYN = byte(header.TCPFlagSyn)
	flagRST = byte(header.TCPFlagRst)
	flagACK = byte(header.TCPFlagAck)
)

// identify returns the flow of an IP packet from a device. It fails for fragments, and for protocols other than TCP and UDP.
func identify(id vl2.NetworkID, b []byte) (t tuple, flags byte, ok bool) {
	var from, to netip.Addr
	var protocol byte
	switch {
	case len(b) >= header.IPv4MinimumSize && b[0]>>4 == 4:
		size := int(b[0]&15) * 4
		if binary.BigEndian.Uint16(b[6:])&0x3fff != 0 || size < header.IPv4MinimumSize || len(b) < size {
			return t, 0, false
		}
		from, to, protocol, b = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9], b[size:]
	case len(b) >= ipv6Header && b[0]>>4 == 6:
		from, to, protocol, b = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6], b[ipv6Header:]
	default:
		return t, 0, false
	}
	switch {
	case protocol == network.TCP && len(b) >= header.TCPMinimumSize:
		flags = b[header.TCPFlagsOffset]
	case protocol != network.UDP || len(b) < header.UDPMinimumSize:
		return t, 0, false
	}
	return tuple{
		id, protocol,
		netip.AddrPortFrom(from, binary.BigEndian.Uint16(b)), netip.AddrPortFrom(to, binary.BigEndian.Uint16(b[2:])),
	}, flags, true
}

// opens reports whether a packet can start a flow.
func (t *tuple) opens(flags byte) bool {
	return t.protocol == network.UDP || flags&(flagSYN|flagACK) == flagSYN
}

// divert takes over a packet whose flow may belong to another member. It returns false if the packet is for the local IP stack.
func (f *flows) divert(n *node, device vl1.Address, packet *buffer.View) bool {
	t, flags, ok := identify(n.id, packet.AsSlice())
	if !ok {
		return false
	}
	isAnswer := n.conf.Load().isDialed(&t) && flags&(flagSYN|flagACK) != flagSYN
	if isAnswer && n.answersProbe(&t, flags) {
		packet.Release()
		return true
	}
	if isAnswer && t.protocol == network.UDP {
		return f.passToDialer(device, &t, packet)
	}
	v := f.get(device, &t)
	if v != nil && v.asked == nil && f.down(v.owner) { // the device may have used the port for another connection since
		f.forget(device, &t)
		v = nil
	}
	switch {
	case t.opens(flags) && (v == nil || v.closing):
		port := n.conf.Load().port(&t)
		if t.protocol == network.UDP && port.Service == "" {
			return false // any member answers
		}
		v = f.put(device, &t, f.choose(&port))
	case (v == nil || (isAnswer && flags&flagSYN != 0)) && n.has(&t):
		v = f.put(device, &t, f.self())
	case isAnswer && flags&flagSYN != 0:
		dialer := ownerOfPort(f.View.State(), t.service.Port())
		if dialer.member == f.Member {
			return false // the IP stack resets it
		}
		v = f.put(device, &t, dialer)
	case v == nil:
		if v = f.ask(device, &t); v == nil && f.asking >= maxAsking {
			packet.Release() // the device repeats it
			return true
		}
	}
	if v == nil {
		return isAnswer && f.passToDialer(device, &t, packet)
	}
	v.saw(f.now, flags)
	switch {
	case v.asked == nil && v.member == f.Member:
		return false
	case v.asked == nil:
		if t.opens(flags) {
			f.introduce(v.owner, n, &t)
		}
		f.pass(v.member, device, &t, packet)
	case len(v.held) < maxHeld:
		v.held = append(v.held, packet)
	default:
		packet.Release()
	}
	return true
}

func (v *stream) saw(now int64, flags byte) {
	v.used = now
	v.closing = v.closing || flags&(flagFIN|flagRST) != 0
}

// port returns the forwarded port of a flow, or the zero value if the port is not forwarded.
func (c *conf) port(t *tuple) forward.Port {
	s, ok := c.Service(t.service.Addr())
	if !ok || !slices.ContainsFunc(s.Forwards, func(f network.Forward) bool { return f.Protocol == t.protocol && f.Port == t.service.Port() }) {
		return forward.Port{}
	}
	return forward.Port{Network: t.network, Service: s.Name, Protocol: t.protocol, Port: t.service.Port()}
}

// has reports whether the IP stack has a connection.
func (n *node) has(t *tuple) bool {
	if !n.runs.Load() {
		return false
	}
	id := stack.TransportEndpointID{Local: t.service, Remote: t.device}
	e, ok := n.stack.FindTransportEndpoint(protocolOf(t.service.Addr()), tcp.ProtocolNumber, id, nic).(*tcp.Endpoint)
	return ok && e.EndpointState() != tcp.StateListen
}

func (f *flows) self() owner {
	if m, ok := f.View.State().Member(f.Member); ok {
		return owner{m.ID, m.Epoch}
	}
	return owner{member: f.Member}
}

// down reports whether an owner has failed or restarted, which ends its connections.
func (f *flows) down(o owner) bool {
	if o.member == f.Member {
		return false
	}
	m, ok := f.View.State().Member(o.member)
	return !ok || m.Status == fsm.StatusDown || m.Epoch != o.epoch
}

// others yields the other members that are up.
func (f *flows) others(yield func(*fsm.Member) bool) {
	all := f.View.State().Members
	for i := range all {
		if m := &all[i]; m.ID != f.Member && m.Status == fsm.StatusUp && !yield(m) {
			return
		}
	}
}

// choose returns the owner of a new connection: this member if its target is healthy, otherwise the nearest member with a healthy target.
func (f *flows) choose(p *forward.Port) owner {
	best, distance := f.self(), 0.0
	if p.Service == "" || f.Forwarder == nil || f.Forwarder.Healthy(*p) {
		return best
	}
	state := f.View.State()
	here, _ := state.Member(f.Member)
	n, ok := state.Networks.Network(p.Network)
	if !ok || here == nil {
		return best
	}
	s, ok := n.ServiceNamed(p.Service)
	if !ok {
		return best
	}
	for m := range f.others {
		if state.StatusOf(m.ID) != fsm.StatusUp || f.unhealthy.has(m.ID, p) {
			continue
		}
		if _, ok := forward.Target(s, p.Protocol, p.Port, uint16(m.ID)); !ok {
			continue
		}
		if km := geo.Km(here.Position, m.Position); best.member == f.Member || km < distance {
			best, distance = owner{m.ID, m.Epoch}, km
		}
	}
	return best
}

func (f *flows) get(device vl1.Address, t *tuple) *stream {
	if d := f.of[device]; d != nil {
		return d.all[*t]
	}
	return nil
}

// put records a flow. It returns nil if there are too many. Such a connection works, but breaks if its device moves.
func (f *flows) put(device vl1.Address, t *tuple, of owner) *stream {
	d := f.of[device]
	if d != nil && d.all[*t] != nil {
		f.forget(device, t)
	}
	if f.Services.flows.Load() >= maxFlows || d != nil && len(d.all) >= maxDeviceFlows {
		return nil
	}
	if d == nil {
		d = &deviceFlows{all: map[tuple]*stream{}}
		f.of[device] = d
	}
	v := &stream{owner: of, began: f.now, used: f.now}
	d.all[*t] = v
	f.Services.flows.Add(1)
	return v
}

func (f *flows) forget(device vl1.Address, t *tuple) {
	d := f.of[device]
	v := d.all[*t]
	for _, p := range f.answered(v) {
		p.Release()
	}
	if v.listed && v.member == f.Member {
		d.wait = 0
	}
	delete(d.all, *t)
	f.Services.flows.Add(-1)
}

// answered ends the search for a flow's owner, and returns the held packets.
func (f *flows) answered(v *stream) (held []*buffer.View) {
	if v.asked != nil {
		f.asking--
	}
	held, v.asked, v.held = v.held, nil, nil
	return held
}

// ask asks the other members whether they own a connection. It returns nil if there are no other members, or too many open queries.
func (f *flows) ask(device vl1.Address, t *tuple) *stream {
	asked := map[table.MemberID]bool{}
	for m := range f.others {
		asked[m.ID] = true
	}
	if len(asked) == 0 || f.asking >= maxAsking {
		return nil
	}
	v := f.put(device, t, owner{})
	if v != nil {
		v.asked = asked
		f.asking++
		f.question(device, t, v)
	}
	return v
}

func (f *flows) question(device vl1.Address, t *tuple, v *stream) {
	v.tries++
	for id := range v.asked {
		f.send(id, device, kindQuestion, appendTuple(nil, t))
	}
}

// settle ends the search for a flow's owner, and sends it the held packets. Without an owner they go to the local IP stack, which resets the
// connection.
func (f *flows) settle(device vl1.Address, t *tuple, v *stream, of owner) {
	held := f.answered(v)
	if v.owner, v.tries = of, 0; of.member != 0 {
		for _, p := range held {
			f.pass(of.member, device, t, p)
		}
		return
	}
	f.forget(device, t)
	n := f.node(t.network)
	for _, p := range held {
		if n == nil {
			p.Release()
		} else {
			n.inject(protocolOf(t.service.Addr()), p)
		}
	}
}

// maintain expires flows and announces this member's own flows.
func (f *flows) maintain() {
	if epoch := f.self().epoch; epoch != f.epoch {
		f.epoch = epoch
		for _, d := range f.of {
			d.wait = 0 // the other members dropped the flows of the old epoch
		}
	}
	for device, d := range f.of {
		var own []tuple
		for t, v := range d.all {
			if f.check(device, &t, v) && v.member == f.Member && f.now-v.began >= youngFlow && !v.closing {
				own = append(own, t)
				if !v.listed {
					v.listed, d.wait = true, 0
				}
			}
		}
		if (len(own) > 0 || d.nonEmpty) && f.now-d.sentAt >= d.wait {
			backoff := wait.Backoff{First: maintainEvery, Max: announceFlowsEvery * time.Millisecond}
			d.wait = backoff.Next(time.Duration(d.wait) * time.Millisecond).Milliseconds()
			d.sentAt, d.nonEmpty = f.now, len(own) > 0
			f.list(device, own)
		}
		if len(d.all) == 0 && !d.nonEmpty {
			delete(f.of, device)
		}
	}
	if f.workers[0] == f.worker && f.Forwarder != nil {
		f.announceUnhealthy()
	}
}

// check removes a flow if it has ended, and reports whether it still exists. It also repeats the query for an unknown owner, and wakes the
// device if the owner is down.
func (f *flows) check(device vl1.Address, t *tuple, v *stream) bool {
	silent := f.now - v.used
	ended := false
	switch {
	case v.asked != nil:
		maps.DeleteFunc(v.asked, func(id table.MemberID, _ bool) bool {
			m, ok := f.View.State().Member(id)
			return !ok || m.Status != fsm.StatusUp
		})
		if len(v.asked) > 0 && v.tries < maxQuestions {
			f.question(device, t, v)
			return true
		}
		f.settle(device, t, v, owner{})
		return false
	case t.protocol == network.UDP:
		ended = silent > udpFlow || f.down(v.owner)
	case v.member == f.Member:
		ended = v.closing && silent > closedFlow
		if silent > quietFlow && !ended {
			n := f.node(t.network)
			ended, v.used = n == nil || !n.has(t), f.now
		}
	case f.down(v.owner):
		if ended = silent > strandedFlow || v.tries >= maxWakes; !ended && f.reaches(device) {
			v.tries++
			f.wake(device, t)
		}
	default:
		ended = silent > forgetFlow || v.closing && silent > closedFlow
	}
	if ended {
		f.forget(device, t)
	}
	return !ended
}

// wake makes a device acknowledge what it has received on a connection.
func (f *flows) wake(device vl1.Address, t *tuple) {
	set, n := f.View.State().Networks, f.node(t.network)
	if n == nil {
		return
	}
	if d, record := f.recall(set, t.network, device); d != nil {
		etherType := uint16(etherIPv4)
		if t.service.Addr().Is6() {
			etherType = etherIPv6
		}
		_, behind, _ := n.find(set, t.device.Addr())
		f.sendFrame(n, set, record, d, behind, etherType, handshake(t))
	}
}

// recall returns a device of a network that may never have sent anything to this member.
func (f *flows) recall(set *network.Set, id vl2.NetworkID, device vl1.Address) (*device, *network.Device) {
	record, ok := set.Device(id, device)
	if !ok || !record.Authorized {
		return nil, nil
	}
	if record.HasKey {
		return f.remember(&vl1.Identity{Address: device, Key: record.Key}), record
	}
	return f.devices[device], record
}

// handshake returns the second packet of a TCP handshake, from the service to the device.
func handshake(t *tuple) []byte {
	from, to := t.service.Addr(), t.device.Addr()
	b := make([]byte, ipv6Header+header.TCPMinimumSize)
	if t.service.Addr().Is4() {
		b = b[:header.IPv4MinimumSize+header.TCPMinimumSize]
		h := header.IPv4(b)
		h.Encode(&header.IPv4Fields{TotalLength: uint16(len(b)), TTL: 64, Protocol: network.TCP, SrcAddr: from, DstAddr: to})
		h.SetChecksum(^h.CalculateChecksum())
	} else {
		header.IPv6(b).Encode(&header.IPv6Fields{PayloadLength: header.TCPMinimumSize, TransportProtocol: network.TCP, HopLimit: 64, SrcAddr: from, DstAddr: to})
	}
	h := header.TCP(b[len(b)-header.TCPMinimumSize:])
	h.Encode(&header.TCPFields{
		SrcPort: t.service.Port(), DstPort: t.device.Port(), SeqNum: rand.Uint32(), AckNum: rand.Uint32(), DataOffset: header.TCPMinimumSize,
		Flags: header.TCPFlagSyn | header.TCPFlagAck, WindowSize: 1 << 15,
	})
	h.SetChecksum(^h.CalculateChecksum(header.PseudoHeaderChecksum(network.TCP, from, to, header.TCPMinimumSize)))
	return b
}

// Messages to the services of other members. A member ignores versions and kinds that it does not know.
//
//	0  version 1, kind 1
//	2  sender 2, its epoch 2
//	6  device 5; 0: none
//
// What follows:
//
//	packet    network 8 | IP packet of the device, for a connection that the recipient owns
//	question  tuple: do you own it?
//	answer    1 yes, 0 no | tuple
//	list      tuples: the device's connections that the sender owns
//	out       (network 8 | protocol 1 | port 2 | length 1 | service)...: targets that the sender does not reach
//	machine   MAC 6 | tuple: the machine that has the tuple's device IP, which the controller did not assign; MAC 0: the device itself
//
// A tuple: network 8 | protocol 1 | length of an IP address 1 | device IP, port 2 | service IP, port 2.
const (
	flowVersion = 1
	flowHeader  = 11

	kindPacket   = 1
	kindQuestion = 2
	kindAnswer   = 3
	kindList     = 4
	kindOut      = 5
	kindMachine  = 6

	maxMessage = 10 << 10
)

func (f *flows) send(to table.MemberID, device vl1.Address, kind byte, body ...[]byte) {
	b := append(f.packet[:0], flowVersion, kind)
	self := f.self()
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, uint16(self.member)), self.epoch)
	b = device.Append(b)
	for _, p := range body {
		b = append(b, p...)
	}
	f.packet = b
	if !f.root.Member(to, b) {
		f.counters.inc(SendFailed)
	}
}

// pass sends a packet of a device to the owner of its connection.
func (f *flows) pass(to table.MemberID, device vl1.Address, t *tuple, packet *buffer.View) {
	f.send(to, device, kindPacket, binary.BigEndian.AppendUint64(nil, uint64(t.network)), packet.AsSlice())
	packet.Release()
	f.counters.inc(PassedOn)
}

func appendTuple(b []byte, t *tuple) []byte {
	b = append(binary.BigEndian.AppendUint64(b, uint64(t.network)), t.protocol, byte(t.device.Addr().BitLen()/8))
	for _, a := range []netip.AddrPort{t.device, t.service} {
		b = binary.BigEndian.AppendUint16(append(b, a.Addr().AsSlice()...), a.Port())
	}
	return b
}

func (r *reader) tuple() (t tuple) {
	head := r.next(10)
	if head == nil {
		return t
	}
	t.network, t.protocol = vl2.NetworkID(binary.BigEndian.Uint64(head)), head[8]
	size := int(head[9])
	for _, a := range []*netip.AddrPort{&t.device, &t.service} {
		b := r.next(size + 2)
		ip, ok := netip.AddrFromSlice(b[:max(0, len(b)-2)])
		if !ok {
			r.short = true
			return t
		}
		*a = netip.AddrPortFrom(ip, binary.BigEndian.Uint16(b[size:]))
	}
	return t
}

// list announces to all members which connections of a device this member owns.
func (f *flows) list(device vl1.Address, own []tuple) {
	var b []byte
	for i := range own {
		if next := appendTuple(b, &own[i]); len(next)+flowHeader <= maxMessage {
			b = next
		}
	}
	for m := range f.others {
		f.send(m.ID, device, kindList, b)
	}
}

// handleMessage handles another member's message about a device.
func (f *flows) handleMessage(b []byte) {
	kind, from := b[1], owner{table.MemberID(binary.BigEndian.Uint16(b[2:])), binary.BigEndian.Uint16(b[4:])}
	device := vl1.AddressFrom(b[6:])
	r := reader{b: b, at: flowHeader}
	switch kind {
	case kindPacket:
		if id := r.next(8); id != nil {
			f.arrived(device, vl2.NetworkID(binary.BigEndian.Uint64(id)), b[r.at:])
		}
	case kindQuestion:
		if t := r.tuple(); !r.short {
			n, yes := f.node(t.network), byte(0)
			if n != nil && t.protocol == network.TCP && n.has(&t) {
				yes = 1
			}
			f.send(from.member, device, kindAnswer, []byte{yes}, appendTuple(nil, &t))
		}
	case kindAnswer:
		yes, t := r.next(1), r.tuple()
		v := f.get(device, &t)
		if r.short || v == nil || !v.asked[from.member] {
			return
		}
		if yes[0] == 1 {
			f.settle(device, &t, v, from)
		} else if delete(v.asked, from.member); len(v.asked) == 0 {
			f.settle(device, &t, v, owner{})
		}
	case kindList:
		f.listed(device, from, &r)
	case kindMachine:
		f.introduced(device, &r)
	}
}

// arrived passes a packet that another member forwarded to the IP stack.
func (f *flows) arrived(device vl1.Address, id vl2.NetworkID, packet []byte) {
	n := f.node(id)
	t, flags, ok := identify(id, packet)
	if n == nil || !ok || !n.conf.Load().owns(t.service.Addr()) {
		return
	}
	set, conf := f.View.State().Networks, n.conf.Load()
	if d, _ := f.recall(set, id, device); d == nil {
		return
	}
	if user, _, known := n.find(set, t.device.Addr()); known && user != device && !conf.isAnswerThrough(set, device, packet) {
		f.counters.inc(Forged) // each member learns addresses on its own
		return
	}
	if n.answersProbe(&t, flags) {
		return
	}
	v := f.get(device, &t)
	if (v == nil || v.member != f.Member) && ((t.opens(flags) && !conf.isDialed(&t)) || n.has(&t)) {
		v = f.put(device, &t, f.self())
	}
	if v != nil {
		v.saw(f.now, flags)
	}
	n.inject(protocolOf(t.service.Addr()), buffer.NewViewWithData(packet))
}

// listed records which connections of a device another member owns.
func (f *flows) listed(device vl1.Address, of owner, r *reader) {
	if of.member == f.Member || f.down(of) {
		return
	}
	now := map[tuple]bool{}
	for r.at < len(r.b) {
		t := r.tuple()
		if r.short {
			return
		}
		now[t] = true
		v := f.get(device, &t)
		switch {
		case v != nil && v.asked != nil:
			f.settle(device, &t, v, of)
		case v != nil && v.member == f.Member && t.protocol == network.TCP && !v.closing:
			continue // the device has reused the port for a new connection
		case v == nil || v.owner != of:
			if v = f.put(device, &t, of); v == nil {
				return
			}
		}
		v.listed, v.used = true, f.now
	}
	if d := f.of[device]; d != nil {
		for t, v := range d.all {
			if v.listed && v.member == of.member && !now[t] {
				f.forget(device, &t)
			}
		}
	}
}

// unhealthyPorts are the ports whose targets other members cannot reach.
type unhealthyPorts struct {
	mu sync.Mutex // guards of
	of map[table.MemberID]memberPorts
}

type memberPorts struct {
	ports map[forward.Port]bool
	at    int64 // ms
}

func (o *unhealthyPorts) has(id table.MemberID, p *forward.Port) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.of[id]
	return m.ports[*p] && wait.Millis()-m.at < forgetUnhealthy
}

// update replaces the list of a member.
func (o *unhealthyPorts) update(id table.MemberID, r *reader) {
	m := memberPorts{ports: map[forward.Port]bool{}, at: wait.Millis()}
	for r.at < len(r.b) {
		head := r.next(12)
		if head == nil {
			return
		}
		name := r.next(int(head[11]))
		if r.short {
			return
		}
		m.ports[forward.Port{Network: vl2.NetworkID(binary.BigEndian.Uint64(head)), Protocol: head[8], Port: binary.BigEndian.Uint16(head[9:]), Service: string(name)}] = true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[table.MemberID]memberPorts{}
	}
	o.of[id] = m
}

// announceUnhealthy sends the other members the ports whose targets this member cannot reach.
func (f *flows) announceUnhealthy() {
	out := f.Forwarder.Out()
	if !maps.Equal(out, f.out) {
		f.out, f.repeats = out, 3
	}
	if f.repeats--; f.repeats < 0 && (len(out) == 0 || f.now-f.outSentAt < unhealthyEvery) {
		f.repeats = 0
		return
	}
	f.repeats, f.outSentAt = max(f.repeats, 0), f.now
	var b []byte
	for p := range out {
		next := append(binary.BigEndian.AppendUint64(b, uint64(p.Network)), p.Protocol, byte(p.Port>>8), byte(p.Port), byte(len(p.Service)))
		if next = append(next, p.Service...); len(next)+flowHeader > maxMessage {
			break
		}
		b = next
	}
	for m := range f.others {
		f.send(m.ID, 0, kindOut, b)
	}
}
