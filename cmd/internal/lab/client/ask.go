package client

import (
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Answer is the last answer to [Client.Ask].
type Answer struct {
	From netip.AddrPort
	At   int64 // ms since 1970; 0: none has come
}

// Ask sends a request to the root that the client relays through, as it does to meet another device. It asks for its own identity, so
// that the answer changes nothing.
func (c *Client) Ask(e *Env) {
	if up := c.upstream(e.Now); up != nil {
		c.trySend(e, vl1.AppendWhois(c.begin(e, up.id.Address, vl1.VerbWhois), c.addr), true)
	}
}

// LastAnswer returns the last answer to [Client.Ask].
func (c *Client) LastAnswer() Answer { return c.answer }
