package controller

import (
	"maps"
	"slices"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// A client does not confirm a revocation. So an ECHO follows each packet, and the packet counts only if the device answers that. The
// packet itself may still have been lost, so the most urgent revocations are sent three times.
//
// A client keeps revocations only in memory. It forgets all of them when it restarts, and each half minute those of devices that it has
// not heard for 500 s.

const (
	// revokeEvery is the pause, in ms, between two packets with revocations. Devices accept one per second from a controller.
	revokeEvery = 1200
	// maxRevocations fit into one packet.
	maxRevocations = 60
	// bulkRevocations limits a packet of bulk work. A client forwards nothing while it checks signatures, and a slow one needs most of a
	// second for a full packet.
	bulkRevocations = 20
	// smallPacket is the number of revocations that fit into one datagram.
	smallPacket = 9

	// allCopies is how often a device gets an urgent revocation. It is the largest number that a ledger can count.
	allCopies = 3

	// silentAfter is the number of packets without a receipt after which a device gets only the ECHO.
	silentAfter = 4
	// goneAfter is the number after which it gets that only every goneEvery ms.
	goneAfter, goneEvery = 50, 15_000
)

// ledger records how many copies of each revocation of a network have reached one device.
type ledger struct {
	list   *revocations // nil: the ledger is closed
	device vl1.Address
	copies []byte // two bits for each [revocation.slot]; zeros beyond its end
	resets int    // so far; a receipt does not count for a packet from before a reset
	turn   int    // see [ledger.forgetSome]

	isVisitor bool // the device has asked here, but its receipts go to another member
	isLossy   bool // a receipt was missing, so all revocations count as urgent
}

func (l *revocations) openLedger(device vl1.Address) *ledger {
	l.ledgers[device] = &ledger{list: l, device: device}
	return l.ledgers[device]
}

func (l *revocations) closeLedgers(isOver func(*ledger) bool) {
	maps.DeleteFunc(l.ledgers, func(_ vl1.Address, d *ledger) bool {
		if isOver(d) {
			d.list = nil
		}
		return d.list == nil
	})
}

// forgetEverywhere records that any device may have restarted.
func (l *revocations) forgetEverywhere() {
	for _, d := range l.ledgers {
		d.forgetAll()
	}
	l.hasNews = true
}

const slotsPerByte = 4

func (l *ledger) copiesOf(slot int) int {
	if slot/slotsPerByte >= len(l.copies) {
		return 0
	}
	return int(l.copies[slot/slotsPerByte] >> (slot % slotsPerByte * 2) & allCopies)
}

func (l *ledger) setCopies(slot, n int) {
	if l.copiesOf(slot) == n {
		return
	}
	i, shift := slot/slotsPerByte, slot%slotsPerByte*2
	if i >= len(l.copies) {
		l.copies = append(l.copies, make([]byte, i+1-len(l.copies))...)
	}
	l.copies[i] = l.copies[i]&^(allCopies<<shift) | byte(n)<<shift
}

// wanted returns how many copies the device needs of the revocation at a position in the order.
func (l *ledger) wanted(position int) int {
	k := l.list.order[position].rank()
	if k == rankSingle || l.isLossy || (k == rankRunning && position < maxRevocations) {
		return allCopies
	}
	return 1
}

// forgetAll records that the device may have restarted.
func (l *ledger) forgetAll() {
	l.copies = nil
	l.resets++
}

// assumeAll records that the device lacks nothing.
func (l *ledger) assumeAll() {
	for _, r := range l.list.order {
		if !r.withdrawn { // its slot may be free
			l.setCopies(r.slot, allCopies)
		}
	}
}

// setVisitor records where the receipts of the device go. What was sent to a visitor counts no longer once it is at this member.
func (l *ledger) setVisitor(is bool) {
	if l.isVisitor && !is {
		l.forgetAll()
	}
	l.isVisitor = is
}

// forgetSome records that a minute has passed. The device then needs another copy for each running device that was named in a small
// change. It may have forgotten the others, too, but checking all their signatures each minute would disturb it. So they take turns.
func (l *ledger) forgetSome() {
	order := l.list.sendable()
	forget := func(position int) {
		slot := order[position].slot
		l.setCopies(slot, min(l.copiesOf(slot), l.wanted(position)-1))
	}
	named := 0
	for named < min(len(order), maxRevocations) && order[named].isSingle && order[named].activity == running {
		forget(named)
		named++
	}
	takeTurns := func(from, to, room int) {
		for i := range min(to-from, room) {
			forget(from + (l.turn*room+i)%(to-from))
		}
	}
	offline := max(named, l.list.firstOf(rankOffline))
	forUrgent := min(offline-named, smallPacket-min(len(order)-offline, smallPacket/3))
	takeTurns(named, offline, forUrgent)
	takeTurns(offline, len(order), smallPacket-forUrgent)
	l.turn++
}

// lacks reports whether no copy of a revocation of a rank has reached the device.
func (l *ledger) lacks(k rank) bool {
	order := l.list.sendable()[l.list.firstOf(k):l.list.firstOf(k-1)]
	return slices.ContainsFunc(order, func(r *revocation) bool { return l.copiesOf(r.slot) == 0 })
}

// item is a revocation in a packet.
type item struct {
	*revocation
	ledger  *ledger
	resets  int // of the ledger
	isFirst bool
}

// needsSmallPacket reports whether bulk work must not make the packet longer than one datagram, which would multiply the risk of its loss.
// The last copy is an exception: [ledger.forgetSome] repeats it each minute, in one packet with the bulk work whose turn it is.
func (it item) needsSmallPacket() bool {
	return it.rank() == rankSingle && it.ledger.copiesOf(it.slot) < allCopies-1
}

// pass adds the revocations of one kind to a packet, for as long as the packet has fewer than upTo.
type pass struct {
	rank    rank
	isFirst bool // no copy has reached the device
	upTo    int
}

// passes is the order of urgency. The second one keeps bulk work from delaying the copies of a single revocation.
var passes = [...]pass{
	{rankSingle, true, maxRevocations},
	{rankSingle, false, fewDevices},
	{rankRunning, true, bulkRevocations},
	{rankSingle, false, bulkRevocations},
	{rankRunning, false, bulkRevocations},
	{rankOffline, true, smallPacket},
	{rankOffline, false, smallPacket},
}

// fill appends the revocations of a pass that the device may lack.
func (l *ledger) fill(packet []item, p pass) []item {
	order := l.list.sendable()
	for i, end := l.list.firstOf(p.rank), l.list.firstOf(p.rank-1); i < end && len(packet) < p.upTo; i++ {
		r := order[i]
		copies := l.copiesOf(r.slot)
		if (copies == 0) != p.isFirst || copies >= l.wanted(i) {
			continue
		}
		if !slices.ContainsFunc(packet, func(it item) bool { return it.revocation == r }) {
			packet = append(packet, item{r, l, l.resets, p.isFirst})
		}
	}
	return packet
}

// outbox paces the packets from one controller to one device. It exists while the device may lack a revocation.
type outbox struct {
	ledgers []*ledger
	since   int64 // time of the log entry with the latest new revocation, ms; 0: it has been sent

	request  *packetpath.NetworkRequest // the device's last one; nil: none
	isUrgent bool                       // the device may have restarted, so the next packet does not wait for services

	sentMS     int64
	pauseMS    int64
	awaited    []sentPacket // the latest ones without a receipt
	unanswered int          // packets in a row
}

type sentPacket struct {
	number uint32
	items  []item
}

func (b *outbox) serve(l *ledger) {
	if !slices.Contains(b.ledgers, l) {
		b.ledgers = append(b.ledgers, l)
	}
	b.pauseMS = min(b.pauseMS, revokeEvery)
}

// dueIn returns the ms until the outbox may send or be removed.
func (b *outbox) dueIn(nowMS int64) int64 {
	if nowMS < b.sentMS {
		return 0
	}
	return b.sentMS + b.pauseMS - nowMS
}

func (b *outbox) isSilent() bool { return b.unanswered >= silentAfter }

// nextPacket returns the most urgent revocations that the device may lack.
func (b *outbox) nextPacket() (packet []item) {
	b.ledgers = slices.DeleteFunc(b.ledgers, func(l *ledger) bool { return l.list == nil })
	for _, p := range passes {
		if p.rank != rankSingle && slices.ContainsFunc(packet, item.needsSmallPacket) {
			p.upTo = min(p.upTo, smallPacket)
		}
		for _, l := range b.ledgers {
			packet = l.fill(packet, p)
		}
	}
	return packet
}

// sent records a packet, which may be empty, and the number of its ECHO.
func (b *outbox) sent(number uint32, packet []item, nowMS int64) {
	for _, l := range b.ledgers {
		l.isLossy = l.isLossy || b.unanswered > 0
	}
	b.unanswered++
	b.awaited = append(b.awaited[max(0, len(b.awaited)-silentAfter):], sentPacket{number, packet})
	b.sentMS, b.pauseMS, b.since, b.isUrgent = nowMS, revokeEvery, 0, false
	hasOnlyRepetitions := len(packet) > 0 && !slices.ContainsFunc(packet, func(it item) bool { return it.isFirst })
	switch {
	case b.unanswered > goneAfter:
		b.pauseMS = goneEvery
	case hasOnlyRepetitions && b.unanswered == 1: // leaves room for the credentials of services
		b.pauseMS = 2 * revokeEvery
	}
	if len(packet) > 0 && packet[0].ledger.isVisitor {
		b.takeReceipt(number)
	}
}

// takeReceipt counts the packet before an ECHO.
func (b *outbox) takeReceipt(number uint32) {
	i := slices.IndexFunc(b.awaited, func(p sentPacket) bool { return p.number == number })
	if i < 0 {
		return
	}
	for _, it := range b.awaited[i].items {
		if l := it.ledger; !it.withdrawn && it.resets == l.resets {
			l.setCopies(it.slot, min(l.copiesOf(it.slot)+1, allCopies))
		}
	}
	if len(b.awaited[i].items) == 0 {
		b.pauseMS = 0 // the device is back, and has got no credentials lately
	}
	b.awaited, b.unanswered = slices.Delete(b.awaited, i, i+1), 0
}
