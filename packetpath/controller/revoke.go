package controller

import (
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// A revocation goes to all devices of its network at once. Devices keep it only in memory, and only while they hear from the revoked
// device. So they get it again as a reminder with their configurations, until the revoked certificates are too old.
//
// A device does not confirm a revocation. So one that the device may lack is sent three times, on every path that the device uses.

const (
	// revokeEvery is the pause, in ms, between two packets with revocations. Devices accept one per second from a controller.
	revokeEvery = 1200
	// maxRevocations fit into one packet.
	maxRevocations = 60
	// bulkRevocations go into each packet of a large change: see [roundSize].
	bulkRevocations = 20
	// routineReminders fit into one datagram. If a network has more, they take turns.
	routineReminders = 9
	// maxQueued limits the revocations that wait for one device.
	maxQueued = 10 * maxRevocations

	// spreadRate is how many revocations a second devices may pass on, after a burst of [fewDevices].
	spreadRate = 0.1
	// bulkLasts is how long, in ms, devices remember the revoked devices of a large change that they have never met.
	bulkLasts = 60_000
	// spreadsFor is how long, in ms, a revocation counts as new. After that, it can be in a packet only as a reminder.
	spreadsFor = 10_000
)

// repeatPauses are the pauses, in ms, before the repetitions of a packet. The second one leaves room for the credentials of services.
var repeatPauses = [...]int64{revokeEvery, 2 * revokeEvery}

// reminder is a request that was answered with a configuration.
type reminder struct {
	deviceKey
	routine bool                       // the device asks this member every minute, so it has not missed a revocation or restarted
	request *packetpath.NetworkRequest // nil: the device gets a configuration that it has not asked for
}

type recipientOf struct{ controller, device vl1.Address }

// outbox holds the revocations for one device from one controller.
type outbox struct {
	queued []*revocation // the last ones are sent first
	since  int64         // time of the log entry with the latest of them, ms; 0: they are only reminders
	sentMS int64

	request *packetpath.NetworkRequest // the device's last one; nil: none
	lacking bool                       // the device may lack some of the queued revocations, so they are repeated
	urgent  bool                       // the device may have restarted, so the next packet does not wait for services
	again   []*revocation              // one packet to repeat
	repeats int                        // how often it was repeated
	top     rank                       // of the queue, at the last packet
	carried int                        // how many packets of that rank have repeated the higher ones
}

func (b *outbox) empty() bool { return len(b.queued) == 0 && len(b.again) == 0 }

// dueIn returns the ms until the outbox may send or be removed.
func (b *outbox) dueIn(nowMS int64) int64 {
	if nowMS < b.sentMS {
		return 0
	}
	pause := int64(revokeEvery)
	if len(b.queued) == 0 && len(b.again) > 0 {
		pause = repeatPauses[b.repeats]
	}
	return b.sentMS + pause - nowMS
}

// next takes the revocations for the next packet: queued ones first, then a repetition. since is 0 if they are not new.
func (b *outbox) next() (packet []*revocation, since int64) {
	if len(b.queued) == 0 {
		packet, _ = takePacket(b.again)
		b.repeats++
		if b.repeats == len(repeatPauses) {
			b.again = nil
		}
		return packet, 0
	}
	since, b.urgent = b.since, false
	sortByRank(b.queued)
	b.carryRepetitions()
	packet, b.queued = takePacket(b.queued)
	if b.lacking {
		b.planRepetition(packet)
	}
	if len(b.queued) == 0 {
		b.since, b.lacking = 0, false
	}
	return packet, since
}

// planRepetition adds a packet to the revocations that are repeated. Those of a large change replace its earlier ones.
func (b *outbox) planRepetition(packet []*revocation) {
	isReplaced := func(r *revocation) bool {
		return r.rank != rankSingle && len(packet) > 0 && r.rank <= packet[len(packet)-1].rank
	}
	b.again = append(slices.DeleteFunc(b.again, isReplaced), packet...)
	sortByRank(b.again)
	b.again, _ = takePacket(b.again)
	sortByRank(b.again)
	b.repeats = 0
}

// carryRepetitions queues the repetitions that outrank the sorted queue. Otherwise they would wait for the end of a large change.
func (b *outbox) carryRepetitions() {
	top := b.queued[len(b.queued)-1].rank
	if top != b.top {
		b.top, b.carried = top, 0
	}
	if b.carried < len(repeatPauses) {
		b.queued = append(b.queued, b.again[firstAbove(b.again, top):]...)
		b.carried++
	}
}

// remind makes the follower repeat revocations to a device. Call it before the device gets its next configuration.
func (c *Controller) remind(q *packetpath.NetworkRequest, seen *device) {
	const early, late = askEvery - 1000, askEvery + 15_000 // devices check every five seconds whether it is time to ask
	age := c.clock.peek() - q.Time
	routine := q.Time == seen.issued.Load() && early < age && age < late
	c.passReminder(reminder{deviceKey{q.Network, q.Device.Address}, routine, q})
}

// passReminder passes a reminder to the follower.
func (c *Controller) passReminder(r reminder) {
	if !c.anyShutOut.Load() {
		return
	}
	select {
	case c.reminders <- r:
	default: // the device asks again in a minute
	}
}

// nextRound returns the unsent revocations for one packet, all of the highest rank. It returns none if the last round of that rank was
// a moment ago. So a single device is shut out at once, also while thousands wait.
func (l *revocations) nextRound(nowMS int64) (round []*revocation) {
	l.tidy()
	isEarly := func(k rank) bool { return nowMS >= l.sentMS[k] && nowMS-l.sentMS[k] < revokeEvery }
	end := len(l.unsent)
	if isEarly(rankSingle) { // they must not delay the running devices of a large change
		end = firstAbove(l.unsent, rankOnline)
	}
	if end == 0 || isEarly(l.unsent[end-1].rank) {
		return nil
	}
	top := l.unsent[end-1].rank
	first := max(firstAbove(l.unsent, top-1), end-roundSize(top))
	round, _ = takePacket(l.unsent[first:end])
	l.unsent, l.sentMS[top] = slices.Delete(l.unsent, first, end), nowMS
	l.noteRound(nowMS, round)
	return round
}

// roundSize returns how many revocations of a rank a round may have. A client forwards no packets while it checks their signatures, and
// a slow one needs most of a second for a full packet.
func roundSize(k rank) int {
	if k == rankOffline {
		return routineReminders
	}
	if k == rankOnline {
		return bulkRevocations
	}
	return maxRevocations
}

// noteRound decides whether devices may pass a round on. A client passes a revocation on to all devices that it has
// heard of, including those that were revoked before, and looks each of them up. So n revocations would cost each device n² packets.
//
// A small change spreads also during a large one, and also if all members seem to be up. A member may have been cut off a moment ago, and
// clients do not pass on a revocation that they already have.
func (l *revocations) noteRound(nowMS int64, round []*revocation) {
	switch {
	case round[0].rank != rankSingle:
		// Bulk work never spreads.
	case !l.spread.Take(nowMS, len(round), spreadRate, fewDevices):
		l.scriptUntilMS = nowMS + bulkLasts
	case nowMS >= l.scriptUntilMS:
		for _, r := range round {
			r.spreadUntilMS = nowMS + spreadsFor
		}
	}
}

// maySpread reports whether devices may pass on a revocation.
func (r *revocation) maySpread(nowMS int64) bool { return nowMS < r.spreadUntilMS }

// takePacket takes the revocations for one packet from the end of a queue.
func takePacket(queue []*revocation) (packet, rest []*revocation) {
	for len(queue) > 0 && len(packet) < maxRevocations {
		r := queue[len(queue)-1]
		if queue = queue[:len(queue)-1]; !r.withdrawn && !slices.Contains(packet, r) {
			packet = append(packet, r)
		}
	}
	return packet, queue
}

// toRepeat returns the revocations of a reminder. In routine ones, those of offline devices get only a third of the room if others need it.
func (l *revocations) toRepeat(routine bool) (list []*revocation) {
	if l.tidy(); !routine {
		list, _ = takePacket(l.all)
		return list
	}
	takeTurns := func(among []*revocation, turn *int, room int) {
		for range min(len(among), room) {
			*turn = (*turn + 1) % len(among)
			list = append(list, among[*turn])
		}
	}
	offline := firstAbove(l.all, rankOffline)
	takeTurns(l.all[offline:], &l.turns[0], routineReminders-min(offline, routineReminders/3))
	takeTurns(l.all[:offline], &l.turns[1], routineReminders-len(list))
	return list
}

func (f *follower) outbox(id vl2.NetworkID, device vl1.Address) *outbox {
	to := recipientOf{id.Controller(), device}
	if f.outboxes[to] == nil {
		f.outboxes[to] = &outbox{}
	}
	return f.outboxes[to]
}

// queueReminder queues a reminder behind the revocations that wait for the device.
func (f *follower) queueReminder(r reminder) {
	list := f.shutOut[r.network]
	if list == nil {
		return
	}
	box := f.outbox(r.network, r.device)
	if r.request != nil {
		box.request = r.request
		box.urgent = box.urgent || !r.routine
	}
	if len(box.queued) < maxQueued {
		box.queued = append(list.toRepeat(r.routine), box.queued...)
		box.lacking = box.lacking || !r.routine
	}
}

// revoke sends the revocations that are due.
func (f *follower) revoke(nowMS int64) {
	inBulk := f.ranker(f.view.State())
	f.shutOut.rank(inBulk)
	for id, list := range f.shutOut {
		f.askMembers(id, list, nowMS)
		list.review(nowMS, inBulk, f.isRunning)
		round := list.nextRound(nowMS)
		if len(round) == 0 {
			continue
		}
		for d := range f.old.Devices(id) {
			if d.Authorized && f.root.Reaches(d.Address) {
				box := f.outbox(id, d.Address)
				sortByRank(box.queued)
				box.queued = append(box.queued[max(0, len(box.queued)-maxQueued):], round...)
				box.since, box.lacking = round[0].noticed, true
			}
		}
	}
	for to, box := range f.outboxes {
		switch {
		case box.dueIn(nowMS) > 0:
		case box.empty():
			delete(f.outboxes, to)
		case box.urgent || to.controller != f.self.Address || !f.root.GotCredentials(to.device): // services send credentials, too
			f.sendOutbox(to, box)
		}
	}
}

func (f *follower) sendOutbox(to recipientOf, box *outbox) {
	packet, since := box.next()
	var signed [][]byte
	for _, r := range packet {
		if b := f.sign(r, since != 0 && r.maySpread(wait.Millis())); b != nil {
			signed = append(signed, b)
		}
	}
	if len(signed) == 0 {
		return
	}
	payload, request := vl2.AppendRevocations(nil, signed), box.request
	f.messages.send(f.ctx, func(w *worker) {
		if w.out.PushRevocations(to.controller, to.device, request, payload) {
			w.countSince(since, &w.counters.Revoked)
		}
	})
	box.sentMS = wait.Millis()
}

// sign returns a signed revocation, or nil if the cluster no longer controls the network. spread makes devices pass it on to their peers,
// which reaches those of a member that is cut off. A reminder must not spread: it would flood the network each time that devices have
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
