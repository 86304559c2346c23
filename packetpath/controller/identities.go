package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// identities are the additional controllers from the log, with their decrypted secrets. It is immutable.
type identities struct {
	from   []network.Controller // as stored in the log
	opened []packetpath.Hosted  // ascending by address
	closed error                // why some secrets could not be decrypted
}

// signer returns the identity that signs for a network, nil if the cluster is not its controller.
func (c *Controller) signer(id vl2.NetworkID) *vl1.SecretIdentity {
	a := id.Controller()
	if a == c.self.Address {
		return c.self
	}
	h := c.hosted.Load()
	if h == nil {
		return nil
	}
	if i, ok := slices.BinarySearchFunc(h.opened, a, compareAddress); ok {
		return h.opened[i].SecretIdentity
	}
	return nil
}

func compareAddress(h packetpath.Hosted, a vl1.Address) int { return cmp.Compare(h.Address, a) }

// open makes the root answer for the controllers in the log.
func (c *Controller) open(nets *network.Set, root *packetpath.Root) {
	all, before := nets.Controllers(), c.hosted.Load()
	if before == nil && len(all) == 0 || before != nil && slices.EqualFunc(all, before.from, func(a, b network.Controller) bool { return a.Identity == b.Identity }) {
		return
	}
	next := &identities{from: all}
	for i := range all {
		id, err := all[i].Open(c.self)
		if err != nil {
			next.closed = err
			c.out.Error("the networks of a controller are not served", "error", err)
			continue
		}
		next.opened = append(next.opened, packetpath.Hosted{SecretIdentity: id, Since: all[i].Added})
	}
	c.hosted.Store(next)
	root.Host(next.opened)
}

var _ admin.Controllers = (*Controller)(nil)

// Controllers implements [admin.Controllers]. The root is the first.
func (c *Controller) Controllers(context.Context) ([]admin.NetworkController, error) {
	nets := c.view.State().Networks
	list := []admin.NetworkController{{Address: c.self.Address, Identity: c.self.Identity.String(), Root: true}}
	hosted := nets.Controllers()
	for i := range hosted {
		list = append(list, c.describeController(&hosted[i]))
	}
	for n := range nets.Networks() {
		if i := slices.IndexFunc(list, func(a admin.NetworkController) bool { return a.Address == n.ID.Controller() }); i >= 0 {
			list[i].Networks++
		}
	}
	return list, nil
}

func (c *Controller) describeController(k *network.Controller) admin.NetworkController {
	a := admin.NetworkController{Address: k.Identity.Address, Identity: k.Identity.String(), Added: time.UnixMilli(k.Added).UTC()}
	if _, err := k.Open(c.self); err != nil {
		a.Problem = err.Error()
	}
	return a
}

func (c *Controller) AddController(ctx context.Context, q *admin.NewController) (*admin.NetworkController, error) {
	const what = "take over controller"
	command, err := c.hosting(q.Identity)
	if err != nil {
		return nil, err
	}
	id := command.Identity
	if known, ok := c.view.State().Networks.Controller(id.Address); ok && known.Identity == id {
		return new(c.describeController(known)), nil
	}
	runs := c.stillRuns(ctx, id.Address)
	if q.DryRun {
		return &admin.NetworkController{Address: id.Address, Identity: id.String(), Problem: runs}, nil
	}
	if runs != "" {
		return nil, admin.Refuse(what, runs, stopHint)
	}
	if _, err := c.log.Change(ctx, what, command); err != nil {
		return nil, err
	}
	if known, ok := c.view.State().Networks.Controller(id.Address); ok {
		return new(c.describeController(known)), nil
	}
	return nil, notHosted(id.Address)
}

// hosting returns the command that takes over an identity.
func (c *Controller) hosting(secret string) (*fsm.Controller, error) {
	const what = "take over controller"
	id, err := vl1.ParseSecretIdentity(secret)
	if err == nil {
		err = vl1.NewHasher().Validate(&id.Identity)
	}
	if err != nil {
		why := "this is not a ZeroTier identity with its secret key: " + err.Error()
		return nil, admin.Refuse(what, why, "it is in the file identity.secret of the zerotier-one")
	}
	state := c.view.State()
	if err := c.mayHost(state, id.Identity); err != nil {
		return nil, err
	}
	command := &fsm.Controller{}
	command.Identity = id.Identity
	if command.Sealed, err = network.Seal(c.self, id); err != nil {
		return nil, err
	}
	if err := state.CheckCommand(command); err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	return command, nil
}

const stopHint = "stop it permanently, for example: systemctl disable --now zerotier-one"

// stillRuns returns "" unless another machine answers for an identity.
func (c *Controller) stillRuns(ctx context.Context, a vl1.Address) string {
	if at := c.runsAt(ctx, a); at != "" {
		return fmt.Sprintf("the zerotier-one with the identity %s still runs: it answers at %s", a, at)
	}
	return ""
}

// mayHost refuses identities that already have another role.
func (c *Controller) mayHost(state *fsm.State, id vl1.Identity) error {
	const what = "take over controller"
	if id == c.self.Identity {
		return admin.Refuse(what, fmt.Sprintf("%s is the root's own identity: its networks are served anyway", id.Address), "")
	}
	if state.Planet != nil && slices.ContainsFunc(state.Planet.World.Roots, func(r vl1.Root) bool { return r.Identity == id }) {
		return admin.Refuse(what, fmt.Sprintf("%s is another root of the planet", id.Address), "take its networks over in the cluster that serves this root")
	}
	var rec table.Record
	if state.Peer(id.Address, &rec) && rec.Key != id.Key {
		return admin.Refuse(what, fmt.Sprintf("the address %s belongs to a device with another identity", id.Address), "")
	}
	return nil
}

func notHosted(a vl1.Address) error {
	return &admin.Error{Status: 404, Why: fmt.Sprintf("there is no controller %s", a), Hint: "rootctl network controller list shows them"}
}

func (c *Controller) RemoveController(ctx context.Context, a vl1.Address) (*admin.NetworkController, error) {
	const what = "remove controller"
	known, ok := c.view.State().Networks.Controller(a)
	if !ok {
		if a == c.self.Address {
			return nil, admin.Refuse(what, "it is the root's own identity", "")
		}
		return nil, notHosted(a)
	}
	was := c.describeController(known)
	command := &fsm.Controller{}
	command.Identity = known.Identity
	admin.Expect(ctx, &was)
	_, err := c.log.Change(ctx, what, command)
	return &was, err
}

// callRuns asks a member for the endpoint at which one of its devices answers. The answer may be empty.
const callRuns cluster.Call[vl1.Address, string] = "device-runs/1"

// runsWithin is how long to wait for a machine's answer. It may be on the other side of the world.
const runsWithin = 1500 * time.Millisecond

// runsAt returns the endpoint at which a ZeroTier address answers, or "" if no member reaches it.
func (c *Controller) runsAt(ctx context.Context, a vl1.Address) string {
	ctx, cancel := context.WithTimeout(ctx, 2*runsWithin)
	defer cancel()
	members := c.view.State().Members
	found := make([]string, 1+len(members))
	var wg sync.WaitGroup
	wg.Go(func() { found[0] = c.runsHere(ctx, a) })
	for i, m := range members {
		if c.cluster == nil || m.ID == c.cluster.ID() || m.Status != fsm.StatusUp {
			continue
		}
		wg.Go(func() {
			if at, err := callRuns.Ask(ctx, c.cluster.Calls, m.ID, a); err == nil {
				found[1+i] = at
			}
		})
	}
	wg.Wait()
	return cmp.Or(found...)
}

// runsHere is like runsAt, but only for devices that are attached to this member.
func (c *Controller) runsHere(ctx context.Context, a vl1.Address) string {
	root := c.root.Load()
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
		if i%10 == 0 {
			select {
			case c.pushes <- push{device: a, ask: true}:
			case <-ctx.Done():
				return ""
			}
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

// controls reports whether the cluster serves the controller with this address.
func (c *Controller) controls(a vl1.Address) bool {
	_, hosted := c.view.State().Networks.Controller(a)
	return hosted || a == c.self.Address
}
