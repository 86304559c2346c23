package controller

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// push is a message to a device that is not the answer to a request.
type push struct {
	ask         bool // only probe whether the device answers
	network     vl2.NetworkID
	device      vl1.Address
	refuse      vl1.ErrorCode // not 0: the device is no longer in the network
	deleted     bool          // the network is gone, and the device was in it
	key         vl1.PublicKey // of the device, if deleted
	revocations []byte        // not nil: a payload of NETWORK_CREDENTIALS; then network only selects the controller
	since       int64         // time of the log entry that caused the push, ms; 0: unknown
}

const (
	followEvery = 100 * time.Millisecond
	restEvery   = time.Second // while there are no networks
	// revokeEvery is the pause between rounds of revocations. Devices accept one such packet per second from a controller.
	revokeEvery = 1200 * time.Millisecond
	cleanEvery  = time.Minute
	// maxRevocations fit into one packet.
	maxRevocations = 60
)

// follow watches the networks for changes, and notifies the devices that are attached here. Changes that arrive meanwhile are handled
// together in the next round.
func (c *Controller) follow(ctx context.Context, root *packetpath.Root) {
	state, every := c.view.State(), restEvery
	tick := time.NewTicker(every)
	defer tick.Stop()
	f := &follower{Controller: c, ctx: ctx, root: root, old: state.Networks, revoked: state.Networks.Changed()}
	c.open(state.Networks, root)
	for cleaned := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			state := c.view.State()
			if every == restEvery && !state.Networks.Empty() {
				every = followEvery
				tick.Reset(every)
			}
			c.clock.observe(state.Time, time.Now())
			if state.Networks != f.old {
				f.changes(state.Networks)
			}
			f.revoke(now)
			if now.Sub(cleaned) > cleanEvery {
				cleaned = now
				c.counters.online.Store(int64(c.devices.expire(now.UnixMilli())))
			}
		}
	}
}

type follower struct {
	*Controller
	ctx         context.Context
	root        *packetpath.Root
	old         *network.Set             // the state that devices were last notified of
	revoked     uint64                   // revocations up to this log index are queued or sent
	round       time.Time                // time of the last round of revocations
	revocations []network.Revocation     // queued for the next rounds
	late        map[recipientOf][][]byte // signed revocations, delayed because the device would ignore them now
}

type recipientOf struct{ controller, device vl1.Address }

func (f *follower) send(p push) {
	if !f.root.Reaches(p.device) {
		return
	}
	p.since = f.old.ChangedAt()
	select {
	case f.pushes <- p:
	case <-f.ctx.Done():
	}
}

// changes notifies the devices that a change affects.
func (f *follower) changes(next *network.Set) {
	old := f.old
	f.old = next
	f.open(next, f.root)
	for n := range next.Networks() {
		if was, ok := old.Network(n.ID); ok && was != n && (was.Network != n.Network || !slices.Equal(was.Bridges, n.Bridges)) {
			f.spreader.add(n.ID, next.ChangedAt(), nil)
		}
	}
	for d := range next.ChangedDevices(old.Changed()) {
		was, _ := old.Device(d.Network, d.Address)
		switch {
		case d.Authorized:
			f.send(push{network: d.Network, device: d.Address})
		case was != nil && was.Authorized:
			f.send(push{network: d.Network, device: d.Address, refuse: vl1.ErrorAccessDenied})
		}
	}
	for _, r := range next.Revocations(old.Changed()) {
		if _, ok := next.Device(r.Network, r.Device); !ok { // it was forgotten
			f.send(push{network: r.Network, device: r.Device, refuse: vl1.ErrorAccessDenied})
		}
	}
	for n := range old.Networks() {
		if _, ok := next.Network(n.ID); !ok {
			f.spreader.add(n.ID, next.ChangedAt(), old)
		}
	}
}

// due returns the revocations of this round: as many as fit into a packet. The others wait for the next.
func (f *follower) due(now time.Time) (round []network.Revocation) {
	f.revocations = append(f.revocations, f.old.Revocations(f.revoked)...)
	f.revoked = f.old.Changed()
	if len(f.revocations) == 0 || now.Sub(f.round) < revokeEvery {
		return nil
	}
	round = f.revocations[:min(len(f.revocations), maxRevocations)]
	f.revocations, f.round = f.revocations[len(round):], now
	return round
}

// revoke sends the pending revocations, if the next round is due.
func (f *follower) revoke(now time.Time) {
	revocations := f.due(now)
	signed := map[vl2.NetworkID][][]byte{}
	for i := range revocations {
		if r := f.sign(&revocations[i]); r != nil {
			signed[revocations[i].Network] = append(signed[revocations[i].Network], r)
		}
	}
	to := f.late
	if to == nil {
		to = map[recipientOf][][]byte{}
	}
	for id, rs := range signed {
		for d := range f.old.Devices(id) {
			if d.Authorized && f.root.Reaches(d.Address) {
				r := recipientOf{id.Controller(), d.Address}
				to[r] = append(to[r], rs...)
			}
		}
	}
	f.late = nil
	for r, rs := range to {
		rs = rs[max(0, len(rs)-maxRevocations):]
		if r.controller == f.self.Address && f.root.GotCredentials(r.device) {
			if f.late == nil {
				f.late = map[recipientOf][][]byte{}
			}
			f.late[r] = rs
			continue
		}
		f.send(push{network: vl2.MakeNetworkID(r.controller, 0), device: r.device, revocations: vl2.AppendRevocations(nil, rs)})
	}
}

// sign returns a signed revocation, or nil if the cluster no longer controls the network. All members produce the same bytes, so devices pass
// the revocation on only once.
func (c *Controller) sign(r *network.Revocation) []byte {
	signer := c.signer(r.Network)
	if signer == nil {
		return nil
	}
	h := fnv.New32a()
	_, _ = h.Write(r.Device.Append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Index), uint64(r.Network))))
	return vl2.AppendRevocation(nil, &vl2.Revocation{ID: h.Sum32(), Network: r.Network, Device: r.Device, Threshold: r.Threshold, Spread: true}, signer)
}

// remind repeats the revocations that were made after the device's current configuration. It may have missed them.
func (w *worker) remind(nets *network.Set, q *packetpath.NetworkRequest) {
	var missed [][]byte
	all := nets.Revocations(0)
	for i := len(all) - 1; i >= 0 && all[i].Time > q.Time && len(missed) < maxRevocations; i-- {
		if all[i].Network == q.Network && all[i].Device != q.Device.Address {
			missed = append(missed, w.sign(&all[i])) // never nil: request has found the signer
		}
	}
	if len(missed) > 0 {
		w.out.Push(q.Controller, q.Device.Address, vl1.VerbNetworkCredentials, vl2.AppendRevocations(nil, missed))
	}
}

// push sends one push. It uses the current configuration, which may be newer than the push.
func (w *worker) push(p *push) {
	if p.ask {
		w.out.Ask(p.device)
		return
	}
	signer := w.signer(p.network)
	if signer == nil {
		return
	}
	if p.revocations != nil {
		w.sent(w.out.Push(signer.Address, p.device, vl1.VerbNetworkCredentials, p.revocations), &w.counters.Revoked, p)
		return
	}
	if p.deleted {
		w.empty(p, signer)
	}
	if p.refuse != 0 {
		w.sent(w.out.PushRefusal(p.device, p.network, p.refuse), &w.counters.ShutOut, p)
		return
	}
	nets := w.view.State().Networks
	n, ok := nets.Network(p.network)
	d, known := nets.Device(p.network, p.device)
	if !ok || !known || !d.Authorized || !d.HasKey { // without a key, it has never sent a request
		return
	}
	id := vl1.Identity{Address: d.Address, Key: d.Key}
	if nets.News(n, d, &id, time.Now().UnixMilli()) {
		select {
		case w.news <- network.Asked{Network: p.network, Device: id}: // it needs an address; the assignment causes another push
		default:
		}
	}
	seen := w.devices.get(deviceKey{p.network, p.device})
	to := &recipient{id: id, record: d, plain: seen.plain.Load()}
	sent := true
	chunks(n.ID, w.configure(n, to, seen, pushed, signer), signer, func(chunk []byte) { sent = w.out.Push(signer.Address, p.device, vl1.VerbNetworkConfig, chunk) && sent })
	w.sent(sent, &w.counters.Pushed, p)
}

// sent counts a successful push, and records its delay since the log entry.
func (w *worker) sent(ok bool, counter *uint64, p *push) {
	if !ok {
		return
	}
	atomic.AddUint64(counter, 1)
	if p.since != 0 {
		w.counters.delay(w.clock.now(time.Now()) - p.since)
	}
}

// empty sends a configuration without addresses and routes, in which no frame passes. Otherwise devices would keep their last
// configuration, and continue to use the deleted network.
func (w *worker) empty(p *push, signer *vl1.SecretIdentity) {
	n := &network.Entry{Network: &network.Network{ID: p.network, NoBroadcast: true, Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})}}
	record := &network.Device{Network: p.network, Address: p.device}
	seen := w.devices.get(deviceKey{p.network, p.device})
	to := &recipient{id: vl1.Identity{Address: p.device, Key: p.key}, record: record, time: w.issue(seen, record, 0)}
	chunks(p.network, configuration(n, to, to.time, signer), signer, func(chunk []byte) { w.out.Push(signer.Address, p.device, vl1.VerbNetworkConfig, chunk) })
}
