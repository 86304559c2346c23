package client

import "github.com/rootd/rootd/transport/vl1"

// ChangeLAN gives the machine of the client another local address. The client binds its sockets to addresses, and looks for new addresses
// only every 30 s. Until then it neither sends nor receives.
func (c *Client) ChangeLAN() { c.unbound = true }

// rebind replaces the sockets. The client keeps the paths of the closed ones, and sends their packets from all new sockets. Reports of the
// external address on a new socket are not compared with earlier ones, so they cause no reset.
func (c *Client) rebind() {
	c.unbound, c.recent, c.surfaces = false, nil, nil
	for _, p := range c.paths {
		p.sock = anySocket
	}
}

// announce sends the broadcast group of each network to the peers that sent frames. See [Options.Announces].
func (c *Client) announce(e *Env) {
	c.nextAnnounce = e.Now + announcePeriod
	for _, r := range c.peers {
		if r.root || r.lastTrusted == 0 {
			continue
		}
		pkt := c.begin(e, r.addr, vl1.VerbMulticastLike)
		for _, net := range c.networks {
			pkt = vl1.AppendMulticastLike(pkt, vl1.Group{Network: net, MAC: broadcast()})
		}
		c.send(e, pkt, false)
	}
}

const announcePeriod = 60_000 // ms
