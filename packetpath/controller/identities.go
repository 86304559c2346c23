package controller

import (
	"cmp"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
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
