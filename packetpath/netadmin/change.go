package netadmin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// origin is the API that a change comes from. Front ends were written for a controller that checks little, and some crash on an error.
// So they may give two networks one name and deauthorize a device in a public network, and their pools do not follow their routes.
type origin bool

const (
	fromOperator origin = false
	fromFrontEnd origin = true
)

// request returns a context for a change that comes from the API. plan is what its author has confirmed, or "".
func (from origin) request(ctx context.Context, plan string) (context.Context, *guard.Request) {
	q := &guard.Request{Way: guard.Command, Plan: plan}
	if from == fromFrontEnd {
		q.Way = guard.FrontEnd
	}
	return guard.With(ctx, q), q
}

// plan turns a request into commands, for a state that may be old. No commands: there is nothing to do.
type plan func(*fsm.State) ([]fsm.Command, error)

// decide makes a change. The state machine has the last word on the commands of a plan. A plan without commands, or with an error, counts
// only for a state that is known to be current. If the log refuses the commands, decide plans again while outdated is true.
func (svc *Service) decide(ctx context.Context, what string, plan plan, outdated func(fsm.Response) bool) (_ fsm.Response, err error) {
	defer func() { err = withoutOtherNetworks(ctx, err) }()
	plan = svc.permitted(ctx, plan)
	for current := false; ; current = true {
		state := svc.view.State()
		commands, err := plan(state)
		switch {
		case len(commands) > 0 && err == nil:
			r, err := svc.log.Change(ctx, what, &fsm.Batch{Commands: commands})
			if r.Err == nil || outdated == nil || !outdated(r) {
				return r, err
			}
		case !current && svc.cluster != nil:
			if err := svc.cluster.Confirm(ctx, what); err != nil {
				return fsm.Response{}, err
			}
		case err != nil:
			return fsm.Response{}, refusal(what, err)
		default:
			return fsm.Response{Before: state, After: state}, nil
		}
	}
}

func refusal(what string, err error) error {
	if _, explained := errors.AsType[*admin.Error](err); explained {
		return err
	}
	return admin.Refuse(what, err.Error(), "")
}

// orNotFound replaces a refusal by status 404 if the network does not exist.
func orNotFound(id vl2.NetworkID, r fsm.Response, err error) error {
	if errors.Is(r.Err, network.ErrUnknown) && r.After != nil {
		if _, ok := r.After.Networks.Network(id); !ok {
			return NotFound(id)
		}
	}
	return err
}

// outcome is a change that was made or tried.
type outcome struct {
	id            vl2.NetworkID
	before, after *fsm.State
	request       *guard.Request
	// review adds to the effects what only the request shows, and drops those that it asks for. It may be nil.
	review func([]admin.Effect) []admin.Effect
}

// effects returns what the author must be told.
func (o *outcome) effects() []admin.Effect { return o.reviewed(o.request.Effects()) }

func (o *outcome) reviewed(effects []admin.Effect) []admin.Effect {
	if o.review != nil {
		return o.review(effects)
	}
	return effects
}

// changedNetwork returns the answer to a change of a network. Front ends do not show warnings, so theirs go to the log.
func (svc *Service) changedNetwork(o *outcome, from origin) (*admin.Network, error) {
	n, err := svc.networkIn(o.after, o.id)
	if err != nil {
		return nil, err
	}
	if from == fromOperator {
		n.Warnings = admin.Warnings(o.effects())
	} else {
		svc.logFrontEndWarnings(o)
	}
	return n, nil
}

// logFrontEndWarnings logs the effects of a change, because the answer to a front end has no place for them.
func (svc *Service) logFrontEndWarnings(o *outcome) {
	if warnings := admin.Warnings(o.effects()); len(warnings) > 0 {
		svc.out.Warn("a change by a front end may be a mistake", "network", o.id, "reason", strings.Join(warnings, "; "))
	}
}

func (svc *Service) CreateNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	return svc.createNetwork(ctx, change, fromOperator)
}

func (svc *Service) createNetwork(ctx context.Context, change *admin.Change, from origin) (*admin.Network, error) {
	o, err := svc.create(ctx, svc.decide, change, from)
	if err != nil {
		return nil, err
	}
	return svc.changedNetwork(o, from)
}

func (svc *Service) create(ctx context.Context, decide decider, change *admin.Change, from origin) (*outcome, error) {
	id := change.ID
	ctx, request := from.request(ctx, "") // the effects may have an ID that is chosen anew
	r, err := decide(ctx, "create network", func(state *fsm.State) ([]fsm.Command, error) {
		if change.ID == 0 {
			id = svc.freeID(state)
		}
		if !svc.controls(id.Controller()) {
			return nil, foreignID(id)
		}
		create, err := svc.creation(withSystemResolvers(ctx, state, new(network.Network), change), id)
		if err != nil {
			return nil, err
		}
		if from == fromOperator {
			create.Set |= network.NetworkUniqueName
		}
		commands := []fsm.Command{create}
		expected, err := state.Try(&fsm.Batch{Commands: commands}, time.Now())
		if err == nil {
			n, _ := svc.networkIn(expected, id)
			admin.Expect(ctx, n)
		}
		return commands, err
	}, func(r fsm.Response) bool { return change.ID == 0 && errors.Is(r.Err, network.ErrExists) })
	return &outcome{id: id, before: r.Before, after: r.After, request: request}, err
}

func (svc *Service) freeID(state *fsm.State) vl2.NetworkID {
	for {
		id := vl2.MakeNetworkID(svc.self.Address, 1+rand.Uint32N(1<<24-1))
		if _, taken := state.Networks.Network(id); !taken {
			return id
		}
	}
}

func foreignID(id vl2.NetworkID) error {
	why := fmt.Sprintf("%s does not begin with the address of a controller that the cluster serves", id)
	return admin.Refuse("", why, "rootctl network controller list shows them")
}

// creation returns the command that creates a network.
func (svc *Service) creation(change *admin.Change, id vl2.NetworkID) (*fsm.Network, error) {
	q, err := logChange(change)
	if err != nil {
		return nil, err
	}
	if len(q.To.GatewayRoutes) == 0 {
		q.Set &^= network.NetworkGatewayRoutes // it needs feature level 5
	}
	if len(q.To.Watches) == 0 {
		q.Set &^= network.NetworkWatches // it needs feature level 6
	}
	q.Op, q.To.ID = network.NetworkCreate, id
	n := &network.Network{ID: id}
	q.Set &^= unusedSplitDNS(n, q)
	if err := svc.settlePolicy(n, q); err != nil {
		return nil, err
	}
	if err := svc.complete(n, q, change.Services); err != nil {
		return nil, err
	}
	return &fsm.Network{Change: *q}, checkPolicy(n, q)
}

func (svc *Service) ChangeNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	return svc.changeNetwork(ctx, change, fromOperator)
}

func (svc *Service) changeNetwork(ctx context.Context, change *admin.Change, from origin) (*admin.Network, error) {
	o, err := svc.change(ctx, svc.decide, change, from)
	if err != nil {
		return nil, err
	}
	return svc.changedNetwork(o, from)
}

func (svc *Service) change(ctx context.Context, decide decider, change *admin.Change, from origin) (*outcome, error) {
	ctx, request := from.request(ctx, change.Plan)
	var planned *network.Change
	var plannedFor *network.Network
	resolved := change // it names gateways by address
	// outdated reports whether the change was refused for what this member has derived, and not for what the caller asked.
	outdated := func(r fsm.Response) bool {
		if errors.Is(r.Err, network.ErrChanged) {
			return true // the next plan refuses a revision that the caller gave
		}
		if request.Refusal != nil {
			return false
		}
		again, err := svc.update(plannedFor, resolved, from) // a device may have taken the address that was chosen for a service
		return err == nil && !slices.EqualFunc(again.To.Services, planned.To.Services, sameAddresses)
	}
	r, err := decide(ctx, "change network", func(state *fsm.State) ([]fsm.Command, error) {
		n, ok := state.Networks.Network(change.ID)
		switch {
		case !ok:
			return nil, NotFound(change.ID)
		case change.Revision != 0 && change.Revision != n.Revision:
			return nil, fmt.Errorf("network %s: %w", n.ID, network.ErrChanged)
		case len(change.Set) == 0:
			return nil, nil
		}
		var err error
		if resolved, err = withGatewayAddresses(change, n.Network, state.Networks.Devices(n.ID)); err != nil {
			return nil, err
		}
		resolved = withSystemResolvers(ctx, state, n.Network, resolved)
		q, err := svc.update(n.Network, resolved, from)
		if err != nil {
			return nil, err
		}
		planned, plannedFor = q, n.Network
		return []fsm.Command{&fsm.Network{Change: *q}}, nil
	}, outdated)
	if err != nil {
		return nil, orNotFound(change.ID, r, err)
	}
	review := func(effects []admin.Effect) []admin.Effect {
		if old, ok := r.Before.Networks.Network(change.ID); ok {
			effects = reviewRemovals(effects, old.Network, resolved)
		}
		return append(effects, svc.newOldClients(ctx, r.Before.Networks, r.After.Networks, change.ID)...)
	}
	return &outcome{id: change.ID, before: r.Before, after: r.After, request: request, review: review}, nil
}

func sameAddresses(a, b network.Service) bool { return slices.Equal(a.Addresses, b.Addresses) }

// addressing are the settings on which the addresses of services depend.
const addressing = network.NetworkRoutes | network.NetworkPools | network.NetworkAssign | network.NetworkAssignParts

// update returns the change of the network n for the log. Where it is derived from n, it applies only while those settings are the same.
func (svc *Service) update(n *network.Network, change *admin.Change, from origin) (*network.Change, error) {
	dropsRoutes := slices.Contains(change.Set, "routes") || len(marked(change.Set, setRemove, change.Remove).Routes) > 0
	change, basis := withWholeLists(n, change)
	q, err := logChange(change)
	if err != nil {
		return nil, err
	}
	if err := svc.settlePolicy(n, q); err != nil {
		return nil, err
	}
	if q.Set&network.NetworkPolicy != 0 {
		basis |= network.NetworkTags | q.Set&network.NetworkRetiredTags // it has kept their numbers
	}
	// The defaults have two forms. Sending one back must not count as a change.
	if n.MTU == 0 && q.To.MTU == vl2.DefaultMTU {
		q.To.MTU = 0
	}
	if n.MulticastLimit == 0 && q.To.MulticastLimit == network.DefaultMulticastLimit {
		q.To.MulticastLimit = 0
	}
	if q.Set&addressing != 0 {
		basis |= network.NetworkServices
	}
	if from == fromOperator && dropsRoutes && q.Set&network.NetworkPools == 0 {
		basis |= network.NetworkPools
		poolsFollow(q, n)
	}
	if from == fromOperator && q.Set&network.NetworkName != 0 {
		q.Set |= network.NetworkUniqueName
	}
	if from == fromOperator && q.Set&(network.NetworkTags|network.NetworkCapabilities) != 0 {
		q.Set |= network.NetworkKeepMeaning
	}
	if n.Window == 0 && q.To.Window == network.DefaultWindow {
		q.To.Window = 0
	}
	if len(n.Relays)+len(q.To.Relays) == 0 {
		q.Set &^= network.NetworkRelays // it needs feature level 4
	}
	if len(n.GatewayRoutes)+len(q.To.GatewayRoutes) == 0 {
		q.Set &^= network.NetworkGatewayRoutes // it needs feature level 5
	}
	if len(n.Watches)+len(q.To.Watches) == 0 {
		q.Set &^= network.NetworkWatches // it needs feature level 6
	}
	if q.Set&network.NetworkWatches == 0 {
		basis &^= network.NetworkWatches
	}
	unused := unusedSplitDNS(n, q)
	q.Set, basis = q.Set&^unused, basis&^unused
	if len(n.Tests)+len(q.To.Tests) == 0 {
		q.Set &^= network.NetworkTests // it needs feature level 4
	}
	if q.Set&tested != 0 {
		basis |= tested &^ q.Set
	}
	if n.Policy == "" {
		basis &^= network.NetworkPolicy // members of level 4 do not know it, and a first policy changes the rules
	}
	if basis != 0 {
		q.Set, q.Basis = q.Set|network.NetworkBasis, n.BasisOf(basis)
	}
	if err := svc.complete(n, q, change.Services); err != nil {
		return nil, err
	}
	return q, checkPolicy(n, q)
}

// unusedSplitDNS returns the fields of [network.SplitDNSLevel] that neither a network nor its change uses.
func unusedSplitDNS(n *network.Network, q *network.Change) (unused network.Fields) {
	if len(n.SuffixResolvers)+len(q.To.SuffixResolvers) == 0 {
		unused |= network.NetworkSuffixResolvers
	}
	if !n.SharedDomain && !q.To.SharedDomain {
		unused |= network.NetworkSharedDomain
	}
	if !n.SystemResolvers && !q.To.SystemResolvers {
		unused |= network.NetworkSystemResolvers
	}
	return unused
}

// poolsFollow replaces the pools of a family with its first subnet if the new routes cover none of them. Otherwise devices would get no
// addresses. A pool that was a whole subnet grows with it.
func poolsFollow(q *network.Change, n *network.Network) {
	pools := n.Pools
	next, usable := each(pools, func(p network.Pool) network.Pool { return grownPool(p, n.Routes, q.To.Routes) }), false
	for _, f := range families {
		own, subnets := f.pools(pools), f.subnets(q.To.Routes)
		if len(own) == 0 || len(subnets) == 0 {
			continue
		}
		if usable = true; !slices.ContainsFunc(own, func(p network.Pool) bool { return covered(p, subnets) }) {
			next = slices.DeleteFunc(next, func(p network.Pool) bool { return familyOf(p.First) == f })
			next = append(next, network.Pool(admin.WholePool(subnets[0])))
		}
	}
	subnets := slices.Concat(ipv4.subnets(q.To.Routes), ipv6.subnets(q.To.Routes))
	if !usable && len(pools) > 0 && len(subnets) > 0 { // the network moves to the other family
		next = []network.Pool{network.Pool(admin.WholePool(subnets[0]))}
	}
	if !slices.Equal(next, pools) {
		q.Set, q.To.Pools = q.Set|network.NetworkPools, next
	}
}

// grownPool returns the whole of a new subnet if that takes the place of a narrower one whose whole was the pool.
func grownPool(p network.Pool, oldRoutes, routes []vl2.Route) network.Pool {
	f := familyOf(p.First)
	old, subnets := f.subnets(oldRoutes), f.subnets(routes)
	i := slices.IndexFunc(old, func(s netip.Prefix) bool { return network.Pool(admin.WholePool(s)) == p })
	if i < 0 || slices.Contains(subnets, old[i]) {
		return p
	}
	for _, s := range absent(old, subnets, equal) {
		if s.Bits() < old[i].Bits() && s.Overlaps(old[i]) {
			return network.Pool(admin.WholePool(s))
		}
	}
	return p
}

func (svc *Service) DeleteNetwork(ctx context.Context, id vl2.NetworkID) (*admin.Network, error) {
	o, err := svc.delete(ctx, svc.decide, id)
	if err != nil {
		return nil, err
	}
	return svc.networkIn(o.before, id)
}

func (svc *Service) delete(ctx context.Context, decide decider, id vl2.NetworkID) (*outcome, error) {
	ctx, request := fromOperator.request(ctx, "")
	r, err := decide(ctx, "delete network", func(state *fsm.State) ([]fsm.Command, error) {
		was, err := svc.networkIn(state, id)
		if err != nil {
			return nil, err
		}
		admin.Expect(ctx, was)
		var commands []fsm.Command
		if svc.holders != nil {
			commands, err = svc.holders.EndRights(state, id)
		}
		return append(commands, &fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: id}}), err
	}, func(r fsm.Response) bool { return errors.Is(r.Err, record.ErrChanged) })
	if err != nil {
		return nil, orNotFound(id, r, err)
	}
	return &outcome{id: id, before: r.Before, after: r.After, request: request}, nil
}
