package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// callEnforcement asks a member about its own devices. The answer has no names, and no verdict but Settled.
const callEnforcement cluster.Call[enforcementRequest, admin.Enforcement] = "enforcement/1"

type enforcementRequest struct {
	Network vl2.NetworkID `json:"network"`
	Index   uint64        `json:"index"` // of the last change that counts
}

const (
	// confirmsWithin is how long a device may take to confirm a push. That leaves time for a retry.
	confirmsWithin = 5 * time.Second
	// enforcementWithin is how long to wait for another member's answer.
	enforcementWithin = 2 * time.Second
)

var _ admin.Enforcer = (*Controller)(nil)

// Enforcement implements [admin.Enforcer]. It also answers for a network whose deletion has not reached all devices.
func (c *Controller) Enforcement(ctx context.Context, query *admin.EnforcementQuery) (*admin.Enforcement, error) {
	state := c.view.State()
	q := enforcementRequest{query.Network, state.Networks.Changed()}
	if query.Index != 0 {
		q.Index = min(q.Index, uint64(query.Index))
	}
	all := &admin.Enforcement{Index: int(q.Index), Settled: true, Devices: []admin.UnreachedDevice{}, Unchecked: []string{}}
	var silent []table.MemberID
	for _, part := range c.enforcementAtMembers(ctx, state, q) {
		if part.silent != 0 {
			silent = append(silent, part.silent)
		}
		all.Settled, all.Revoking = all.Settled && part.Settled, all.Revoking || part.Revoking
		all.Online += part.Online
		all.Waiting += part.Waiting
		all.Unreached += part.Unreached
		all.Exposed += part.Exposed
		all.Devices, all.Unchecked = append(all.Devices, part.Devices...), append(all.Unchecked, part.Unchecked...)
	}
	if all.Settled && len(silent) > 0 {
		c.countDevicesOf(silent, state, q.Network, all)
	}
	if _, exists := state.Networks.Network(q.Network); !exists && all.Settled && all.Online == 0 {
		return nil, netadmin.NotFound(q.Network)
	}
	slices.SortFunc(all.Devices, func(a, b admin.UnreachedDevice) int { return cmp.Compare(a.Address, b.Address) })
	all.Devices = slices.Compact(all.Devices) // two members report a device that is moving between them
	all.Devices = all.Devices[:min(len(all.Devices), admin.MaxUnreachedListed)]
	for i := range all.Devices {
		all.Devices[i].Name = state.Networks.DeviceOrEmpty(q.Network, all.Devices[i].Address).Name
	}
	all.Holds = all.Settled && all.Unreached == 0 && len(all.Unchecked) == 0
	return all, ctx.Err()
}

// countDevicesOf counts the devices that members without an answer may still serve: the log has them as online, and at no other member.
func (c *Controller) countDevicesOf(silent []table.MemberID, state *fsm.State, id vl2.NetworkID, result *admin.Enforcement) {
	for d := range state.Networks.Devices(id) {
		if !d.HasKey || !d.HasAccess(c.date()) {
			continue
		}
		member, hasCome := c.presence.memberOf(d.Address)
		if !hasCome || (member != 0 && !slices.Contains(silent, member)) {
			continue
		}
		logged := lastseen.Read(state.Records, lastseen.Key{Network: id, Address: d.Address})
		if isNew := logged.At == 0; logged.Online || isNew {
			countDevice(result, d.Address, unreached, admin.LacksServer)
		}
	}
}

// memberReport is the result of asking one member.
type memberReport struct {
	admin.Enforcement
	silent table.MemberID // the member, if it has not answered; else 0
}

func (c *Controller) enforcementAtMembers(ctx context.Context, state *fsm.State, q enforcementRequest) []memberReport {
	ctx, cancel := context.WithTimeout(ctx, enforcementWithin)
	defer cancel()
	if c.cluster == nil {
		here, _ := c.enforcementHere(ctx, q) // without an answer, it has not settled
		return []memberReport{{Enforcement: here}}
	}
	parts := make([]memberReport, len(state.Members))
	var asking sync.WaitGroup
	for i := range state.Members {
		asking.Go(func() { parts[i] = c.enforcementAt(ctx, &state.Members[i], q) })
	}
	asking.Wait()
	return parts
}

func (c *Controller) enforcementAt(ctx context.Context, m *fsm.Member, q enforcementRequest) memberReport {
	unchecked := func(why string) admin.Enforcement {
		return admin.Enforcement{Settled: true, Unchecked: []string{fmt.Sprintf("server %s %s", m.Name, why)}}
	}
	var part admin.Enforcement
	var err error
	switch {
	case m.ID == c.cluster.ID():
		part, err = c.enforcementHere(ctx, q)
	case m.Status == fsm.StatusDown: // it may be cut off, and still serve devices
		return memberReport{unchecked("is down"), m.ID}
	default:
		part, err = callEnforcement.Ask(ctx, c.cluster.Calls, m.ID, q)
	}
	switch {
	case rpc.CodeOf(err) == rpc.CodeUnknownCall:
		part = unchecked("runs an older version")
	case err != nil && m.Up == 0: // it has never run
		part = admin.Enforcement{Settled: true}
	case err != nil:
		return memberReport{unchecked("does not answer"), m.ID}
	}
	return memberReport{Enforcement: part}
}

// revocationStatus is what the follower knows about a network.
type revocationStatus struct {
	leavers  []vl1.Address
	hasNamed bool                    // there are revocations of small changes
	progress map[vl1.Address]reached // of those, at each device that has a ledger
	inBulk   bool                    // a device lacks a revocation of bulk work
}

// reached is how far a change has got at a device.
type reached int8

const (
	onItsWay reached = iota
	confirmed
	unreached
)

// inspect runs a function in the goroutine of the follower.
func (c *Controller) inspect(ctx context.Context, look func(*follower)) error {
	done := make(chan struct{})
	job := func(f *follower) {
		defer close(done)
		look(f)
	}
	select {
	case c.inspections <- job:
		<-done
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *follower) revocationStatus(id vl2.NetworkID) (s revocationStatus) {
	list := f.shutOut[id]
	if n, exists := f.old.Network(id); list == nil || !exists || n.Public {
		return s
	}
	for _, r := range list.sendable() {
		s.leavers = append(s.leavers, r.device)
	}
	s.hasNamed, s.progress = list.firstOf(rankRunning) > 0, make(map[vl1.Address]reached, len(list.ledgers))
	for a, l := range list.ledgers {
		box := f.outboxes[recipientOf{id.Controller(), a}]
		isSilent := box != nil && box.isSilent()
		switch {
		case !l.lacks(rankSingle):
			s.progress[a] = confirmed
		case isSilent:
			s.progress[a] = unreached
		}
		s.inBulk = s.inBulk || (box != nil && !isSilent && (l.lacks(rankRunning) || l.lacks(rankOffline)))
	}
	return s
}

// audit counts the devices of one network at this member.
type audit struct {
	*Controller
	enforcementRequest
	state       *fsm.State
	backlog     backlog
	revocations revocationStatus
	dropped     *dropList
	result      admin.Enforcement
}

var errNotServing = errors.New("this server does not serve devices at the moment")

// enforcementHere answers [callEnforcement].
func (c *Controller) enforcementHere(ctx context.Context, q enforcementRequest) (admin.Enforcement, error) {
	const catchUpWithin = 500 * time.Millisecond
	root := c.root.Load()
	if root == nil || root.Fenced() {
		return admin.Enforcement{}, errNotServing
	}
	catchingUp, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	isCurrent := func() bool { return c.view.State().Networks.Changed() >= q.Index }
	if !isCurrent() && !wait.Until(catchingUp, 5*time.Millisecond, isCurrent) {
		return admin.Enforcement{}, nil // it has not settled
	}
	a := &audit{Controller: c, enforcementRequest: q}
	err := c.inspect(ctx, func(f *follower) {
		a.state = f.view.State()
		if a.state.Networks != f.old {
			f.notify(a.state)
		}
		a.revocations, a.dropped = f.revocationStatus(q.Network), f.dropLists.of(q.Network)
	})
	if err != nil {
		return admin.Enforcement{}, err
	}
	a.backlog = c.deliveries.backlogOf(q.Network)
	if n, exists := a.state.Networks.Network(q.Network); exists {
		a.countDevices(n)
		a.countLeavers()
	} else {
		a.countFormerDevices()
	}
	a.result.Revoking = a.revocations.inBulk && a.dropped != nil && a.dropped.isPartial.Load()
	a.result.Settled = a.result.Waiting == 0 && !a.backlog.isDeleting
	return a.result, nil
}

func (a *audit) count(device vl1.Address, r reached, lacks string) {
	countDevice(&a.result, device, r, lacks)
}

func countDevice(result *admin.Enforcement, device vl1.Address, r reached, lacks string) {
	result.Online++
	if r == onItsWay {
		result.Waiting++
	}
	if r != unreached {
		return
	}
	result.Unreached++
	if lacks != admin.LacksBlock {
		result.Exposed++
	}
	if len(result.Devices) < admin.MaxUnreachedListed {
		result.Devices = append(result.Devices, admin.UnreachedDevice{Address: device, Lacks: lacks})
	}
}

func (a *audit) hasAskedLately(seen *device) bool {
	return seen != nil && seen.asked.Load() != 0 && a.steady()-seen.asked.Load() < onlineFor
}

func (a *audit) countDevices(n *network.Entry) {
	root := a.root.Load()
	locator := root.NewMessenger() // it sends nothing
	for d := range a.state.Networks.Devices(n.ID) {
		if !d.HasKey || !d.HasAccess(a.date()) || !root.Reaches(d.Address) || locator.IsElsewhere(d.Address) {
			continue
		}
		seen := a.devices.find(deviceKey{n.ID, d.Address})
		if hasLeft := seen != nil && seen.calls.Load() > 0 && !a.hasAskedLately(seen); hasLeft {
			continue
		}
		r, lacks := a.configurationAt(n, d, seen), admin.LacksConfiguration
		if a.hasOwnChanges(n, d, seen.held()) { // so only blocked devices can be the reason
			lacks = admin.LacksRevocation
		}
		if r == confirmed && a.revocations.hasNamed {
			r, lacks = a.revocations.progress[d.Address], admin.LacksRevocation
		}
		a.count(d.Address, r, lacks)
	}
}

// configurationAt returns how far the configuration of a device has got. If nothing is on its way, it plans a push that the device can
// confirm: the device has come from another member, or has got its configuration as an answer.
func (a *audit) configurationAt(n *network.Entry, d *network.Device, seen *device) reached {
	held, hasLaterChange := seen.held(), d.Changed > a.Index
	hasOwnChanges := a.hasOwnChanges(n, d, held)
	isCurrent := hasOwnChanges && a.dropped.isHeldIn(held, a.Index)
	push, isPending := a.backlog.progressOf(d.Address)
	switch {
	case hasLaterChange && (isCurrent || held == unknownEdition || held == closedEdition): // a stream of new devices must not prolong the wait
		return confirmed
	case isPending && push == unreached && isCurrent:
		return confirmed
	case isPending:
		return push
	case a.backlog.awaitsTurn(d.Address), a.firstSteps.formerRules(n.Network, d, a.steady()) != nil:
		return onItsWay
	case isCurrent:
		return confirmed
	case !a.pushInterrupts(a.state, n, d):
		a.deliveries.toDevice(deviceKey{n.ID, d.Address}, reasonConfirmation, 0, time.Now())
		return onItsWay
	case hasOwnChanges: // the revocations stand in for the list
		a.dropped.notePartial()
		return confirmed
	}
	return unreached
}

// hasOwnChanges reports whether a configuration has the changes of its network and of its device.
func (a *audit) hasOwnChanges(n *network.Entry, d *network.Device, held edition) bool {
	return held.covers(min(max(n.Changed, d.Changed), a.Index))
}

// countLeavers counts the devices that are shut out, and still ask this member.
func (a *audit) countLeavers() {
	locator := a.root.Load().NewMessenger()
	for _, address := range a.revocations.leavers {
		seen := a.devices.find(deviceKey{a.Network, address})
		push, isPending := a.backlog.progressOf(address)
		switch {
		case (!isPending && !a.hasAskedLately(seen)) || locator.IsElsewhere(address):
			// It is offline, or another member counts it.
		case seen.held() == closedEdition:
			a.count(address, confirmed, "")
		case isPending:
			a.count(address, push, admin.LacksBlock)
		default:
			a.count(address, unreached, admin.LacksBlock)
		}
	}
}

// countFormerDevices counts the devices of a deleted network that have not confirmed that.
func (a *audit) countFormerDevices() {
	for address := range a.backlog.sentAt {
		push, _ := a.backlog.progressOf(address)
		a.count(address, push, admin.LacksConfiguration)
	}
}
