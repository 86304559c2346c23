package controller

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Devices ask for their configuration once a minute. That shows that they are online, renews their certificates, and repeats revocations.
// Two cases need more: after a start or a takeover no device has asked yet, and a client in low-bandwidth mode asks only every 64 minutes.
//
// Contact with the root does not show that a device is still in a network. So the member calls silent devices: it asks for the certificate
// of membership, which only a device in the network presents. An answer counts like a request.

const (
	rollCallEvery = time.Second                                      // in networks that are new at this member
	rollCallFor   = (askEvery + 10*timing.Second) * time.Millisecond // by then, each ordinary device has asked by itself
	quietEvery    = 10 * time.Second                                 // in all networks

	quietAfter = askEvery + 10_000 // ms without a request or an answer, after which a device is called
	quickCalls = 3                 // are repeated in each round, in case one is lost; later ones only after quietAfter
)

// rollCall calls silent devices, until ctx ends.
func (c *Controller) rollCall(ctx context.Context) {
	var old *network.Set
	out := c.root.Load().NewMessenger() // it sends nothing
	var nextQuiet time.Time
	until := map[vl2.NetworkID]time.Time{}
	for pause := time.Duration(0); wait.For(ctx, pause) && wait.Tick(ctx, rollCallEvery); {
		c.endExpecting()
		nets, began := c.view.State().Networks, time.Now()
		for was, n := range nets.ChangedNetworks(old) {
			if was == nil {
				until[n.ID] = began.Add(rollCallFor)
			}
		}
		old = nets
		maps.DeleteFunc(until, func(_ vl2.NetworkID, end time.Time) bool { return began.After(end) })
		for id := range until {
			c.callDevices(ctx, out, nets, id, (*device).dueFirst)
		}
		pause = 20 * time.Since(began) // at most 5 % of a processor, however many devices there are
		if began = time.Now(); !began.Before(nextQuiet) {
			for n := range nets.Networks() {
				c.callDevices(ctx, out, nets, n.ID, (*device).dueQuiet)
			}
			// This search never ends, so it gets only 0.5 % of a processor, as long as no device has to wait too long for it.
			nextQuiet = began.Add(max(quietEvery, min(200*time.Since(began), rollCallFor/2)))
		}
	}
}

// dueFirst reports whether a device has neither asked nor been called.
func (d *device) dueFirst(int64) bool { return d.asked.Load() == 0 && d.calls.Load() == 0 }

// dueQuiet reports whether a device has been silent for longer than an ordinary one. A device that has just come from another member gets
// that time, too. If the device is due, dueQuiet plans the call after this one.
func (d *device) dueQuiet(now int64) bool {
	if d.asked.Load() == 0 {
		d.nextCall.CompareAndSwap(0, now+quietAfter)
	}
	due := now-d.asked.Load() > quietAfter && now >= d.nextCall.Load()
	if due && d.calls.Load()+1 >= quickCalls {
		d.nextCall.Store(now + quietAfter)
	}
	return due
}

// callDevices calls the devices of a network that are attached here and due.
func (c *Controller) callDevices(
	ctx context.Context, out *packetpath.Messenger, nets *network.Set, id vl2.NetworkID, due func(*device, int64) bool,
) {
	now, root := c.steady(), c.root.Load()
	for d := range nets.Devices(id) {
		if !d.Authorized || !d.HasKey || !root.Reaches(d.Address) {
			continue
		}
		k := deviceKey{id, d.Address}
		seen := c.devices.find(k)
		if seen == nil {
			if out.IsElsewhere(d.Address) {
				continue // this member is only its standby
			}
			seen = c.devices.get(k)
		}
		switch {
		case seen.routes.Load() != nil:
		case out.IsElsewhere(d.Address): // its requests go there, so this time does not count as a wait for one
			seen.unknownSince.Store(0)
		default:
			seen.unknownSince.CompareAndSwap(0, now)
		}
		if !due(seen, now) {
			continue
		}
		seen.calls.Add(1)
		if !c.calls.send(ctx, func(w *worker) { w.call(k) }) {
			return
		}
	}
}

// call asks a device for its certificate.
func (w *worker) call(k deviceKey) {
	w.expectCertificates()
	if !w.out.PushRefusal(k.device, k.network, vl1.ErrorNeedMembership) {
		w.devices.get(k).calls.Store(0)
	}
}

// callBeforePush calls a device early whose turn in the first roll call has not come. It may have a certificate from the future, which the
// push would replace before this member has seen it.
func (w *worker) callBeforePush(seen *device, k deviceKey) {
	if time.Since(w.clock.opened) < rollCallFor && seen.asked.Load() == 0 && seen.calls.CompareAndSwap(0, 1) {
		w.call(k)
	}
}

// answeredCall records that a device which was called is in its network, and sends it what a request would have brought.
func (c *Controller) answeredCall(seen *device, n *network.Entry, record *network.Device, held *vl2.SignedMembership) {
	if seen.calls.Swap(0) == 0 {
		return
	}
	now := c.steady()
	before := seen.asked.Swap(now)
	seen.in.Store(record.Authorized)
	if peer, ok := c.root.Load().Peer(record.Address); ok {
		var from netip.Addr
		for _, path := range peer.Paths {
			if path.Preferred && !from.IsValid() {
				from = path.Endpoint.Addr()
			}
		}
		seen.notePeer(packVersion(uint16(peer.Major), uint16(peer.Minor), peer.Revision), from)
	}
	if !record.Authorized {
		return
	}
	key := deviceKey{n.ID, record.Address}
	c.passReminder(reminder{deviceKey: key, routine: now-before < onlineFor})
	if seen.needsRenewal(held, c.clock.peek()-maxAge(n, record.Address)) {
		c.deliveries.toDevice(key, reasonRenewal, 0, time.Now())
	}
}

// needsRenewal reports whether a device has a certificate that was signed before a time. A certificate can be dated earlier than it was
// signed: see [Controller.dateMembership].
func (d *device) needsRenewal(held *vl2.SignedMembership, before int64) bool {
	if c := d.certificates.Load(); c != nil && max(c.membership.issued, c.membership.renewed) == held.Latest {
		return c.time < before
	}
	return held.Latest < before
}
