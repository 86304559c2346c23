package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// presence implements [netadmin.Presence]: it collects what the members have observed of devices.
type presence struct {
	view     *fsm.View
	cluster  *cluster.Cluster // nil: there are no other members
	devices  *deviceTable
	clones   *cloneTable
	root     *atomic.Pointer[packetpath.Root]
	messages messageQueue

	upstream func(vl1.Address) *admin.UpstreamDevice // nil: none
	join     func(foreign, own vl1.Address)          // nil: none
}

func (p *presence) handleCalls(calls *cluster.Calls) {
	for _, format := range []seenFormat{briefSeen, detailedSeen, flaggedSeen} {
		format.call.Handle(calls, func(_ context.Context, _ pki.Peer, question string) ([]byte, error) {
			return p.seenHere(question, format)
		})
	}
	callSubscriptions.Handle(calls, func(_ context.Context, _ pki.Peer, q subscriptionsRequest) ([]packetpath.Subscription, error) {
		return p.subscriptionsHere(q), nil
	})
	callRuns.Handle(calls, func(ctx context.Context, _ pki.Peer, a vl1.Address) (string, error) { return p.runsHere(ctx, a), nil })
}

func (p *presence) CloneSources(a vl1.Address) []netip.Addr { return p.clones.sources(a) }

func (p *presence) Foreign(a vl1.Address) *admin.UpstreamDevice {
	if p.upstream == nil {
		return nil
	}
	return p.upstream(a)
}

// seenWithin is how long to wait for another member's answer.
const seenWithin = time.Second

func (p *presence) seenHere(question string, format seenFormat) (b []byte, err error) {
	var id, from, to string
	if _, err := fmt.Sscan(question, &id, &from, &to); err != nil {
		return nil, fmt.Errorf("%q does not name a network and two addresses: %w", question, err)
	}
	network, err1 := vl2.ParseNetworkID(id)
	first, err2 := vl1.ParseAddress(from)
	last, err3 := vl1.ParseAddress(to)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	if network == allNetworks {
		return p.seenInAnyNetwork(first, last, format), nil
	}
	for k, d := range p.devices.between(network, first, last) {
		if len(b) == format.most()*format.size {
			break
		}
		if d.asked.Load() != 0 {
			b = format.append(b, k.device, d.observation())
		}
	}
	return b, nil
}

// seenInAnyNetwork returns the latest request of each device, with its round trip.
func (p *presence) seenInAnyNetwork(first, last vl1.Address, format seenFormat) (b []byte) {
	all := netadmin.Observations{}
	for k, d := range p.devices.between(allNetworks, first, last) {
		if len(all) == format.most() {
			break
		}
		if d.asked.Load() > all[k.device].Asked {
			all[k.device] = d.observation()
		}
	}
	root := p.root.Load()
	for a, s := range all {
		if root != nil {
			info, _ := root.Peer(a)
			for _, path := range info.Paths {
				if path.Preferred {
					s.RoundTrip = path.RTT
				}
			}
		}
		b = format.append(b, a, s)
	}
	return b
}

// Seen asks all members that are up.
func (p *presence) Seen(ctx context.Context, n *network.Entry, first, last vl1.Address) (netadmin.Observations, bool) {
	return p.seenBy(ctx, allMembers, n, first, last)
}

const allMembers table.MemberID = 0

// seenBy asks this member and one other, or [allMembers].
func (p *presence) seenBy(
	ctx context.Context, other table.MemberID, n *network.Entry, first, last vl1.Address,
) (_ netadmin.Observations, complete bool) {
	all := netadmin.Observations{}
	var missing atomic.Bool
	dateOffset := p.view.State().Offsets.Date
	var mu sync.Mutex // guards all
	format := seenFormatAt(p.view.State().Feature())
	add := func(member string, b []byte) {
		mu.Lock()
		defer mu.Unlock()
		for a, s := range format.decode(b) {
			s.Asked, s.Member = s.Asked+dateOffset, member
			all[a] = all[a].Merge(s)
		}
	}
	// The answers about one network are ordered from this level on, so the next question can begin where an answer ends.
	canContinue := format == flaggedSeen && n.ID != allNetworks
	parts := vl1.Address(1)
	if first != last && !canContinue {
		parts += vl1.Address(n.Devices / format.usual()) // addresses are spread evenly
	}
	ask := func(member string, f func(ctx context.Context, question string) ([]byte, error)) {
		for from, part := first, (last-first)/parts+1; from <= last; {
			to := min(last, from+part-1)
			ctx, cancel := context.WithTimeout(ctx, seenWithin)
			b, err := f(ctx, fmt.Sprint(n.ID, " ", from, " ", to))
			cancel()
			if err != nil {
				missing.Store(true)
				return // a partial result is better than none
			}
			add(member, b)
			if canContinue && len(b) == format.most()*format.size {
				to = max(from, vl1.AddressFrom(b[len(b)-format.size:]))
			}
			from = to + 1
		}
	}
	here := func(_ context.Context, q string) ([]byte, error) { return p.seenHere(q, format) }
	if p.cluster == nil {
		ask("", here)
		return all, true
	}
	ask(p.cluster.Name(), here)
	var wg sync.WaitGroup
	state := p.view.State()
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status == fsm.StatusDown {
			missing.Store(true)
		}
		if m.ID == p.cluster.ID() || m.Status != fsm.StatusUp || other != allMembers && m.ID != other {
			continue
		}
		wg.Go(func() {
			ask(m.Name, func(ctx context.Context, q string) ([]byte, error) {
				return format.call.Ask(ctx, p.cluster.Calls, m.ID, q)
			})
		})
	}
	wg.Wait()
	return all, !missing.Load()
}

// The answer to a change shows when its devices were last seen. Most changes are about one device, and the log knows which member has it.
// So the others need not be asked, and a member that is slow or dead does not delay the answer.

func (p *presence) SeenLater(ctx context.Context, n *network.Entry, devices []vl1.Address) func() netadmin.Observations {
	if len(devices) == 1 {
		if seen, isComplete := p.seenWithoutAsking(n.ID, devices[0]); isComplete {
			return func() netadmin.Observations { return seen }
		}
	}
	answer := make(chan netadmin.Observations, 1)
	go func() { answer <- p.seenOfSome(ctx, n, devices) }()
	return func() netadmin.Observations { return <-answer }
}

func (p *presence) date() int64 { return p.view.Clock().Now().UnixMilli() }

// seenWithoutAsking returns what this member knows of a device. isComplete reports that no other member can know more: the device is
// online here, or has never come to the root.
func (p *presence) seenWithoutAsking(id vl2.NetworkID, a vl1.Address) (_ netadmin.Observations, isComplete bool) {
	member, hasCome := p.memberOf(a)
	d := p.devices.find(deviceKey{id, a})
	switch {
	case p.cluster == nil:
		return nil, false
	case d == nil, d.asked.Load() == 0:
		return nil, !hasCome
	}
	here := d.observation()
	here.Asked, here.Member = here.Asked+p.view.State().Offsets.Date, p.cluster.Name()
	return netadmin.Observations{a: here}, member == p.cluster.ID() && here.IsOnline(p.date())
}

// seenOfSome is [presence.Seen] for a list of devices. For a single one, it asks its member first.
func (p *presence) seenOfSome(ctx context.Context, n *network.Entry, devices []vl1.Address) netadmin.Observations {
	first, last := slices.Min(devices), slices.Max(devices)
	if member, _ := p.memberOf(first); first == last && member != 0 {
		if seen, _ := p.seenBy(ctx, member, n, first, last); seen[first].IsOnline(p.date()) {
			return seen
		}
	}
	seen, _ := p.Seen(ctx, n, first, last) // it is offline, or has moved since its last request
	return seen
}

// memberOf returns the member that has a device in the log, or 0. hasCome reports whether the root or its upstream knows the device.
func (p *presence) memberOf(a vl1.Address) (member table.MemberID, hasCome bool) {
	var words table.Words
	if !p.view.PeerHot(a, &words) {
		return 0, p.Foreign(a) != nil
	}
	for _, v6 := range [2]bool{false, true} {
		if member, ok := p.view.State().AttachedIn(&words, v6); ok {
			return member, true
		}
	}
	return 0, true
}

// callRuns asks a member for the endpoint at which one of its devices answers. The answer may be empty.
const callRuns cluster.Call[vl1.Address, string] = "device-runs/1"

// runsWithin is how long to wait for a machine's answer. It may be on the other side of the world.
const runsWithin = 1500 * time.Millisecond

// AnswersAt returns the endpoint at which a ZeroTier address answers, or "" if no member reaches it.
func (p *presence) AnswersAt(ctx context.Context, a vl1.Address) string {
	ctx, cancel := context.WithTimeout(ctx, 2*runsWithin)
	defer cancel()
	members := p.view.State().Members
	found := make([]string, 1+len(members))
	var wg sync.WaitGroup
	wg.Go(func() { found[0] = p.runsHere(ctx, a) })
	for i, m := range members {
		if p.cluster == nil || m.ID == p.cluster.ID() || m.Status != fsm.StatusUp {
			continue
		}
		wg.Go(func() {
			if at, err := callRuns.Ask(ctx, p.cluster.Calls, m.ID, a); err == nil {
				found[1+i] = at
			}
		})
	}
	wg.Wait()
	return cmp.Or(found...)
}

// runsHere is like AnswersAt, but only for devices that are attached to this member.
func (p *presence) runsHere(ctx context.Context, a vl1.Address) string {
	root := p.root.Load()
	if root == nil || !root.Reaches(a) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, runsWithin)
	defer cancel()
	peer, _ := root.Peer(a)
	var before int64
	for _, at := range peer.Paths {
		before = max(before, at.HeardTick)
	}
	for i := 0; ; i++ {
		if i%10 == 0 && !p.messages.send(ctx, func(w *worker) { w.out.Ask(a) }) {
			return ""
		}
		if !wait.For(ctx, runsWithin/30) {
			return ""
		}
		peer, _ = root.Peer(a)
		for _, at := range peer.Paths {
			if at.HeardTick > before {
				return at.Endpoint.String()
			}
		}
	}
}
