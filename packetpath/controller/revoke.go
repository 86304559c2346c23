package controller

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Each device must hold every revocation of its network. A [ledger] records which ones it may lack, and an [outbox] sends those until
// none is left. This file connects the two to the events of a member: requests, receipts, new revocations, and devices that arrive.

// reminder is a request that was answered with a configuration, or what takes its place: the answer to a call, or a push.
type reminder struct {
	deviceKey
	routine bool                       // the device has not restarted since its last request to this member
	request *packetpath.NetworkRequest // nil: there was none
}

// recipientOf names an outbox. A device reads one packet a second from each controller, for all networks together.
type recipientOf struct{ controller, device vl1.Address }

// receipt is the answer of a device to the ECHO that follows each packet of revocations.
type receipt struct {
	recipientOf
	number uint32
}

// receiptMark is the upper half of the ID in such an ECHO. Its answer has the form in which a client confirms a configuration.
const receiptMark = 0x7265766f

// isReceipt reports whether a packet of a device answers such an ECHO.
func isReceipt(verb vl1.Verb, payload []byte) bool {
	const markAt, size = 1 + 8 + 8, 1 + 8 + 16 // it follows the verb and the ID of the ECHO, and the network
	isAnswer := verb == vl1.VerbOK && len(payload) == size && vl1.Verb(payload[0]) == vl1.VerbEcho
	return isAnswer && binary.BigEndian.Uint32(payload[markAt:]) == receiptMark
}

// remind makes the follower check which revocations a device may lack. Call it before the device gets its next configuration.
func (c *Controller) remind(q *packetpath.NetworkRequest, seen *device) {
	const early, late = askEvery - 1000, askEvery + 15_000 // devices check every five seconds whether it is time to ask
	if !c.anyShutOut.Load() {
		return
	}
	age := c.clock.peek() - q.Time
	isDue := q.Time == seen.issued.Load() && early < age && age < late
	_, mayHaveStarted := c.root.Load().MayHaveStarted(q.Device.Address)
	c.passReminder(reminder{deviceKey{q.Network, q.Device.Address}, isDue && !mayHaveStarted, q})
}

// remindAfterPush covers a client that has restarted, and whose request was lost. The push keeps it from asking again for a minute.
func (c *Controller) remindAfterPush(k deviceKey, seen *device) {
	if !c.anyShutOut.Load() {
		return
	}
	if agoMS, ok := c.root.Load().MayHaveStarted(k.device); ok && c.steady()-seen.asked.Load() > agoMS {
		c.passReminder(reminder{deviceKey: k})
	}
}

// passReminder passes a reminder to the follower.
func (c *Controller) passReminder(r reminder) {
	if !c.anyShutOut.Load() {
		return
	}
	select {
	case c.reminders <- r:
	default:
		c.remindersLost.Store(true)
	}
}

// takeReminder records what a device may have forgotten.
func (f *follower) takeReminder(r reminder) {
	list := f.shutOut[r.network]
	if list == nil {
		return
	}
	l, isKnown := list.ledgers[r.device]
	if !isKnown {
		l = list.openLedger(r.device)
	}
	l.setVisitor(!f.isHere(r.device))
	switch {
	case !r.routine:
		l.forgetAll()
	case l.isVisitor && !isKnown: // its own member sends it the rest
		l.assumeAll()
		l.forgetSome()
	default:
		l.forgetSome()
	}
	box := f.outboxOf(l)
	box.unanswered = 0
	if r.request != nil {
		box.request, box.isUrgent = r.request, box.isUrgent || !r.routine
	}
}

func (f *follower) takeReceipt(r receipt) {
	if box := f.outboxes[r.recipientOf]; box != nil {
		box.takeReceipt(r.number)
	}
}

// takeReceipts takes those that wait now.
func (f *follower) takeReceipts() {
	for range len(f.receipts) {
		f.takeReceipt(<-f.receipts)
	}
}

// isHere reports whether this member is responsible for a device.
func (f *follower) isHere(device vl1.Address) bool {
	return f.root.Reaches(device) && !f.locator.IsElsewhere(device)
}

// outboxOf returns the outbox that serves a ledger.
func (f *follower) outboxOf(l *ledger) *outbox {
	to := recipientOf{l.list.network.Controller(), l.device}
	box := f.outboxes[to]
	if box == nil {
		box = &outbox{}
		f.outboxes[to] = box
	}
	box.serve(l)
	return box
}

// revoke sends the revocations that are due.
func (f *follower) revoke(nowMS int64) {
	state := f.view.State()
	mayHaveMissedRestarts := f.remindersLost.Swap(false)
	for _, list := range f.shutOut {
		f.askMembers(list, nowMS)
		if list.review(nowMS, f.activityIn(state)) {
			f.updateDropList(list)
		}
		if mayHaveMissedRestarts {
			list.forgetEverywhere()
		}
		f.enrol(state, list, nowMS)
		f.pushDropList(list)
	}
	for to, box := range f.outboxes {
		f.takeReceipts()
		if box.dueIn(nowMS) <= 0 {
			f.sendOutbox(to, box)
		}
	}
}

// enrol gives a ledger to each device of a network that is at this member, and drops those of the others. A device that arrives may lack
// everything.
func (f *follower) enrol(state *fsm.State, list *revocations, nowMS int64) {
	const devicesPerMS = 10 // keeps the search below one percent of a processor
	n, exists := f.old.Network(list.network)
	if !exists {
		list.closeLedgers(func(*ledger) bool { return true })
		return
	}
	if !list.hasNews && isWithin(nowMS, list.enrolledMS, max(revokeEvery, int64(n.Devices)/devicesPerMS)) {
		return
	}
	list.closeLedgers(func(l *ledger) bool {
		if !state.Networks.DeviceOrEmpty(n.ID, l.device).Authorized {
			return true
		}
		if l.isVisitor {
			return f.outboxes[recipientOf{n.ID.Controller(), l.device}] == nil && !f.isHere(l.device)
		}
		return !f.isHere(l.device)
	})
	for d := range f.old.Devices(n.ID) {
		l := list.ledgers[d.Address]
		needsLook := l == nil || l.isVisitor || list.hasNews
		if !needsLook || !d.Authorized || !d.HasKey || !f.isHere(d.Address) {
			continue
		}
		if l == nil {
			l = list.openLedger(d.Address)
			f.offerDropList(list, d.Address)
		}
		l.setVisitor(false)
		box := f.outboxOf(l)
		box.since = max(box.since, list.since)
	}
	list.hasNews, list.since, list.enrolledMS = false, 0, nowMS
}

// isWithin reports whether less than a period has passed since a time. A clock that has gone back ends the period.
func isWithin(nowMS, sinceMS, periodMS int64) bool {
	return nowMS >= sinceMS && nowMS-sinceMS < periodMS
}

// sendOutbox sends the next packet of an outbox, or removes the outbox if its device lacks nothing.
func (f *follower) sendOutbox(to recipientOf, box *outbox) {
	packet := box.nextPacket()
	if len(packet) == 0 {
		delete(f.outboxes, to)
		return
	}
	if !box.isUrgent && to.controller == f.self.Address && f.root.GotCredentials(to.device) {
		return // services send credentials, too
	}
	id, request, since, nowMS := packet[0].network, box.request, box.since, wait.Millis()
	var signed [][]byte
	if box.isSilent() {
		packet = nil // the ECHO alone shows when the device is back
	}
	for _, item := range packet {
		if b := f.sign(item.revocation, item.isFirst && item.maySpread(nowMS)); b != nil {
			signed = append(signed, b)
		}
	}
	f.receiptNumber++
	echo := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(id)), receiptMark<<32|uint64(f.receiptNumber))
	box.sent(f.receiptNumber, packet, nowMS)
	f.messages.send(f.ctx, func(w *worker) {
		if len(signed) > 0 && w.out.PushRevocations(to.controller, to.device, request, vl2.AppendRevocations(nil, signed)) {
			w.countSince(since, &w.counters.Revoked)
		}
		w.out.AskForReceipt(to.controller, to.device, request, echo)
	})
}

// sign returns a signed revocation, or nil if the cluster no longer controls the network. spread makes devices pass it on to their peers,
// which reaches those of a member that is cut off. A repetition must not spread: it would flood the network each time that devices have
// forgotten it.
func (c *Controller) sign(r *revocation, spread bool) []byte {
	signed := &r.plain
	if spread {
		signed = &r.spreading
	}
	if signer := c.signer(r.network); signer != nil && *signed == nil {
		h := fnv.New32a()
		_, _ = h.Write(r.device.Append(binary.BigEndian.AppendUint64(nil, uint64(r.threshold))))
		content := vl2.Revocation{ID: h.Sum32(), Network: r.network, Device: r.device, Threshold: r.threshold, Spread: spread}
		*signed = vl2.AppendRevocation(nil, &content, signer)
	}
	return *signed
}
