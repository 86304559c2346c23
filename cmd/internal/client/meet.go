package client

import (
	"fmt"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Meet adds a peer without a WHOIS. A valid endpoint becomes a path from the first socket. Benchmarks use it to skip the setup.
func (c *Client) Meet(e *Env, id vl1.Identity, at netip.AddrPort) error {
	r := c.addPeer(id)
	if r == nil {
		return fmt.Errorf("client %v: no key with %v", c.addr, id.Address)
	}
	r.lastReceive = e.Now
	if at.IsValid() {
		p := c.path(0, at)
		p.lastIn = e.Now
		r.set(len(r.slots), p, e.Now, 1)
	}
	return nil
}
