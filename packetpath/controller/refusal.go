package controller

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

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
func (w *worker) pushRefusal(state *fsm.State, k deviceKey) bool {
	if d, ok := state.Networks.Device(k.network, k.device); ok && d.Lapsed {
		if page := w.signInPage(state, k.network, &vl1.Identity{Address: d.Address, Key: d.Key}); page != "" {
			return w.out.PushSignIn(k.device, k.network, page)
		}
	}
	return w.out.PushRefusal(k.device, k.network, vl1.ErrorAccessDenied)
}
