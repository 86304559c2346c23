package netadmin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

var _ admin.Controllers = (*Service)(nil)

// Controllers implements [admin.Controllers]. The root is the first.
func (svc *Service) Controllers(context.Context) ([]admin.NetworkController, error) {
	nets := svc.view.State().Networks
	list := []admin.NetworkController{{Address: svc.self.Address, Identity: svc.self.Identity.String(), Root: true}}
	hosted := nets.Controllers()
	for i := range hosted {
		list = append(list, svc.describeController(&hosted[i]))
	}
	for n := range nets.Networks() {
		if i := slices.IndexFunc(list, func(a admin.NetworkController) bool { return a.Address == n.ID.Controller() }); i >= 0 {
			list[i].Networks++
		}
	}
	return list, nil
}

func (svc *Service) describeController(k *network.Controller) admin.NetworkController {
	a := admin.NetworkController{Address: k.Identity.Address, Identity: k.Identity.String(), Added: time.UnixMilli(k.Added).UTC()}
	if _, err := k.Open(svc.self); err != nil {
		a.Problem = err.Error()
	}
	return a
}

func (svc *Service) AddController(ctx context.Context, q *admin.NewController) (*admin.NetworkController, error) {
	const what = "take over controller"
	command, err := svc.hosting(q.Identity)
	if err != nil {
		return nil, err
	}
	id := command.Identity
	if known, ok := svc.view.State().Networks.Controller(id.Address); ok && known.Identity == id {
		return new(svc.describeController(known)), nil
	}
	runs := svc.stillRuns(ctx, id.Address)
	if q.DryRun {
		return &admin.NetworkController{Address: id.Address, Identity: id.String(), Problem: runs}, nil
	}
	if runs != "" {
		return nil, admin.Refuse(what, runs, stopHint)
	}
	if _, err := svc.log.Change(ctx, what, command); err != nil {
		return nil, err
	}
	if known, ok := svc.view.State().Networks.Controller(id.Address); ok {
		return new(svc.describeController(known)), nil
	}
	return nil, notHosted(id.Address)
}

// hosting returns the command that takes over an identity.
func (svc *Service) hosting(secret string) (*fsm.Controller, error) {
	const what = "take over controller"
	id, err := vl1.ParseSecretIdentity(secret)
	if err == nil {
		err = vl1.NewHasher().Validate(&id.Identity)
	}
	if err != nil {
		why := "this is not a ZeroTier identity with its secret key: " + err.Error()
		return nil, admin.Refuse(what, why, "it is in the file identity.secret of the zerotier-one")
	}
	state := svc.view.State()
	if err := svc.mayHost(state, id.Identity); err != nil {
		return nil, err
	}
	command := &fsm.Controller{}
	command.Identity = id.Identity
	command.Sealed, err = network.Seal(svc.self, id)
	if err != nil {
		return nil, err
	}
	if err := state.CheckCommand(command); err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	return command, nil
}

const stopHint = "stop it permanently, for example: systemctl disable --now zerotier-one"

// stillRuns returns "" unless another machine answers for an identity.
func (svc *Service) stillRuns(ctx context.Context, a vl1.Address) string {
	if at := svc.presence.AnswersAt(ctx, a); at != "" {
		return fmt.Sprintf("the zerotier-one with the identity %s still runs: it answers at %s", a, at)
	}
	return ""
}

// mayHost refuses identities that already have another role.
func (svc *Service) mayHost(state *fsm.State, id vl1.Identity) error {
	const what = "take over controller"
	if id == svc.self.Identity {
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

func (svc *Service) RemoveController(ctx context.Context, a vl1.Address) (*admin.NetworkController, error) {
	const what = "remove controller"
	known, ok := svc.view.State().Networks.Controller(a)
	if !ok {
		if a == svc.self.Address {
			return nil, admin.Refuse(what, "it is the root's own identity", "")
		}
		return nil, notHosted(a)
	}
	was := svc.describeController(known)
	command := &fsm.Controller{}
	command.Identity = known.Identity
	admin.Expect(ctx, &was)
	_, err := svc.log.Change(ctx, what, command)
	return &was, err
}

// controls reports whether the cluster serves the controller with this address.
func (svc *Service) controls(a vl1.Address) bool {
	_, hosted := svc.view.State().Networks.Controller(a)
	return hosted || a == svc.self.Address
}
