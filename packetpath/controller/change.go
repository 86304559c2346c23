package controller

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/names"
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

// plan turns a request into commands, for a state that may be old. No commands: there is nothing to do.
type plan func(*fsm.State) ([]fsm.Command, error)

// decide makes a change. The state machine has the last word on the commands of a plan. A plan without commands, or with an error, counts
// only for a state that is known to be current. If the log refuses the commands, decide plans again while outdated is true.
func (c *Controller) decide(ctx context.Context, what string, plan plan, outdated func(fsm.Response) bool) (fsm.Response, error) {
	for current := false; ; current = true {
		state := c.view.State()
		commands, err := plan(state)
		switch {
		case len(commands) > 0 && err == nil:
			r, err := c.log.Change(ctx, what, &fsm.Batch{Commands: commands})
			if r.Err == nil || outdated == nil || !outdated(r) {
				return r, err
			}
		case !current && c.cluster != nil:
			if err := c.cluster.Confirm(ctx, what); err != nil {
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
			return notFound(id)
		}
	}
	return err
}

func (c *Controller) CreateNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	return c.createNetwork(ctx, change, fromOperator)
}

func (c *Controller) createNetwork(ctx context.Context, change *admin.Change, from origin) (*admin.Network, error) {
	id := change.ID
	r, err := c.decide(ctx, "create network", func(state *fsm.State) ([]fsm.Command, error) {
		if change.ID == 0 {
			id = c.freeID(state)
		}
		if !c.controls(id.Controller()) {
			return nil, foreignID(id)
		}
		create, err := c.creation(change, id)
		if err != nil {
			return nil, err
		}
		if from == fromOperator {
			create.Set |= network.NetworkUniqueName
		}
		commands := []fsm.Command{create}
		expected, err := state.Try(&fsm.Batch{Commands: commands}, time.Now())
		if err == nil {
			n, _ := c.networkIn(expected, id)
			admin.Expect(ctx, n)
		}
		return commands, err
	}, func(r fsm.Response) bool { return change.ID == 0 && errors.Is(r.Err, network.ErrExists) })
	if err != nil {
		return nil, err
	}
	return c.networkIn(r.After, id)
}

func (c *Controller) freeID(state *fsm.State) vl2.NetworkID {
	for {
		id := vl2.MakeNetworkID(c.self.Address, 1+rand.Uint32N(1<<24-1))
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
func (c *Controller) creation(change *admin.Change, id vl2.NetworkID) (*fsm.Network, error) {
	q, err := logChange(change)
	if err != nil {
		return nil, err
	}
	q.Op, q.To.ID = network.NetworkCreate, id
	err = c.complete(&network.Network{ID: id}, q, change.Services)
	return &fsm.Network{Change: *q}, err
}

func (c *Controller) ChangeNetwork(ctx context.Context, change *admin.Change) (*admin.Network, error) {
	return c.changeNetwork(ctx, change, fromOperator)
}

func (c *Controller) changeNetwork(ctx context.Context, change *admin.Change, from origin) (*admin.Network, error) {
	var planned *network.Change
	var plannedFor *network.Network
	// outdated reports whether the change was refused for what this member has derived, and not for what the caller asked.
	outdated := func(r fsm.Response) bool {
		if errors.Is(r.Err, network.ErrChanged) {
			return true // the next plan refuses a revision that the caller gave
		}
		again, err := c.update(plannedFor, change, from) // a device may have taken the address that was chosen for a service
		return err == nil && !slices.EqualFunc(again.To.Services, planned.To.Services, sameAddresses)
	}
	r, err := c.decide(ctx, "change network", func(state *fsm.State) ([]fsm.Command, error) {
		n, ok := state.Networks.Network(change.ID)
		switch {
		case !ok:
			return nil, notFound(change.ID)
		case change.Revision != 0 && change.Revision != n.Revision:
			return nil, fmt.Errorf("network %s: %w", n.ID, network.ErrChanged)
		case len(change.Set) == 0:
			return nil, nil
		}
		q, err := c.update(n.Network, change, from)
		if err != nil {
			return nil, err
		}
		planned, plannedFor = q, n.Network
		return []fsm.Command{&fsm.Network{Change: *q}}, nil
	}, outdated)
	if err != nil {
		return nil, orNotFound(change.ID, r, err)
	}
	n, err := c.networkIn(r.After, change.ID)
	if err == nil && from == fromOperator && r.Before != nil {
		n.Warnings = append(ruleWarnings(r.Before.Networks, n, change), names.NetworkConflicts(r.Before.Networks, r.After.Networks, n.ID)...)
	}
	return n, err
}

func sameAddresses(a, b network.Service) bool { return slices.Equal(a.Addresses, b.Addresses) }

// addressing are the settings on which the addresses of services depend.
const addressing = network.NetworkRoutes | network.NetworkPools | network.NetworkAssign | network.NetworkAssignParts

// update returns the change of the network n for the log. Where it is derived from n, it applies only while those settings are the same.
func (c *Controller) update(n *network.Network, change *admin.Change, from origin) (*network.Change, error) {
	q, err := logChange(change)
	if err != nil {
		return nil, err
	}
	// The defaults have two forms. Sending one back must not count as a change.
	if n.MTU == 0 && q.To.MTU == vl2.DefaultMTU {
		q.To.MTU = 0
	}
	if n.MulticastLimit == 0 && q.To.MulticastLimit == network.DefaultMulticastLimit {
		q.To.MulticastLimit = 0
	}
	var basis network.Fields
	if q.Set&addressing != 0 {
		basis |= network.NetworkServices
	}
	if from == fromOperator && q.Set&(network.NetworkRoutes|network.NetworkPools) == network.NetworkRoutes {
		basis |= network.NetworkPools
		poolsFollow(q, n.Pools)
	}
	if from == fromOperator && q.Set&network.NetworkName != 0 {
		q.Set |= network.NetworkUniqueName
	}
	if from == fromOperator && q.Set&(network.NetworkTags|network.NetworkCapabilities) != 0 {
		q.Set |= network.NetworkKeepMeaning
	}
	if basis != 0 {
		q.Set, q.Basis = q.Set|network.NetworkBasis, n.BasisOf(basis)
	}
	return q, c.complete(n, q, change.Services)
}

// poolsFollow replaces the pools with the first subnet if the new routes cover none of them. Otherwise devices would get no addresses.
func poolsFollow(q *network.Change, pools []network.Pool) {
	var subnet netip.Prefix
	for _, r := range slices.Backward(q.To.Routes) {
		if r.Via.IsValid() {
			continue
		}
		subnet = r.Target
		if slices.ContainsFunc(pools, func(p network.Pool) bool { return subnet.Contains(p.First) || subnet.Contains(p.Last) }) {
			return
		}
	}
	if subnet.IsValid() && len(pools) > 0 {
		q.Set, q.To.Pools = q.Set|network.NetworkPools, []network.Pool{network.Pool(admin.WholePool(subnet))}
	}
}

func (c *Controller) DeleteNetwork(ctx context.Context, id vl2.NetworkID) (*admin.Network, error) {
	r, err := c.decide(ctx, "delete network", func(state *fsm.State) ([]fsm.Command, error) {
		was, err := c.networkIn(state, id)
		if err != nil {
			return nil, err
		}
		admin.Expect(ctx, was)
		return []fsm.Command{&fsm.Network{Change: network.Change{Op: network.NetworkDelete, To: network.Network{ID: id}}}}, nil
	}, nil)
	if err != nil {
		return nil, orNotFound(id, r, err)
	}
	return c.networkIn(r.Before, id)
}
