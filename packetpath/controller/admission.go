package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Admission lets a device in without an operator.
type Admission struct {
	Name      string // unless the device has one; it gets a number if another device has it
	Tags      []admin.DeviceTag
	Untag     []uint32      // IDs of tags that it loses, unless they are in Tags
	For       time.Duration // 0: without an end
	Ephemeral bool
	Owner     string
}

// Admit returns the command that admits a device of a state. The log refuses it with [network.ErrChanged] if the device has changed since.
func (c *Controller) Admit(state *fsm.State, d *network.Device, a *Admission) fsm.Command {
	const fields = network.DeviceAuthorized | network.DeviceName | network.DeviceTags | network.DeviceUntil | network.DeviceEphemeral |
		network.DeviceOwner | network.DeviceRevision
	to := *d
	to.Authorized, to.Until, to.Ephemeral, to.Owner = true, c.endAfter(a.For), a.Ephemeral, a.Owner
	if to.Name == "" {
		to.Name = freeName(state.Networks, d.Network, a.Name)
	}
	to.Tags = slices.DeleteFunc(slices.Clone(d.Tags), func(held vl2.Tag) bool {
		return slices.Contains(a.Untag, held.ID) || slices.ContainsFunc(a.Tags, func(t admin.DeviceTag) bool { return t.ID == held.ID })
	})
	for _, t := range a.Tags {
		to.Tags = append(to.Tags, vl2.Tag(t))
	}
	return fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: fields, To: to}}}
}

// freeName keeps a host from taking the DNS name of another device, or of a service.
func freeName(nets *network.Set, id vl2.NetworkID, name string) string {
	if name == "" {
		return ""
	}
	taken := map[string]bool{}
	for d := range nets.Devices(id) {
		if d.Name != "" {
			taken[names.Label(d.Name)] = true
		}
	}
	n, _ := nets.Network(id)
	for i := range n.Services {
		taken[n.Services[i].Name] = true
	}
	free := name
	for number := 2; taken[names.Label(free)] && names.Label(free) != ""; number++ {
		free = fmt.Sprintf("%.50s-%d", name, number)
	}
	return free
}

// ErrNotAsking is returned for a device that has not asked for a network in the last minutes.
var ErrNotAsking = errors.New("it is not asking for this network")

// Asking returns what the members know of a device that is asking for a network now.
func (c *Controller) Asking(ctx context.Context, id vl2.NetworkID, a vl1.Address) (*admin.Device, error) {
	nets := c.view.State().Networks
	n, exists := nets.Network(id)
	d, known := nets.Device(id, a)
	if exists && known && d.HasKey {
		if described := c.describeDevice(n, d, c.seen(ctx, n, a, a)); described.Online {
			return &described, nil
		}
	}
	return nil, ErrNotAsking
}

// SignInPage returns the page at which a device signs in to a network, or "" if it cannot.
type SignInPage func(state *fsm.State, id vl2.NetworkID, device *vl1.Identity) string

// SetSignIn lets devices sign in. Call it before [packetpath.Root.Run].
func (c *Controller) SetSignIn(page SignInPage) { c.signIn = page }

func (w *worker) signInPage(state *fsm.State, id vl2.NetworkID, device *vl1.Identity) string {
	if w.signIn == nil {
		return ""
	}
	return w.signIn(state, id, device)
}

// deny answers a device that is not in a network.
func (w *worker) deny(state *fsm.State, q *packetpath.NetworkRequest) {
	if page := w.signInPage(state, q.Network, &q.Device); page != "" {
		w.out.RequireSignIn(q, page)
	} else {
		w.out.Refuse(q, vl1.ErrorAccessDenied)
	}
}

// pushRefusal tells a device that it is no longer in a network.
func (w *worker) pushRefusal(p *push) bool {
	state := w.view.State()
	if d, ok := state.Networks.Device(p.network, p.device); ok && d.Lapsed {
		if page := w.signInPage(state, p.network, &vl1.Identity{Address: d.Address, Key: d.Key}); page != "" {
			return w.out.PushSignIn(p.device, p.network, page)
		}
	}
	return w.out.PushRefusal(p.device, p.network, p.refuse)
}
