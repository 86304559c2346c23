package client

// WarmSteps is the number of steps of [Client.Warm].
const WarmSteps = 5

// Warm prefetches memory for the next packet of the client. Each step follows the pointers that the previous step loaded. Run one step for
// all clients before the next, so that their cache misses overlap. The result only keeps the compiler from removing the reads.
func (c *Client) Warm(step int) (n int) {
	switch step {
	case 0:
		return int(c.addr) + int(c.stats.SentPackets) + int(c.nextTick)
	case 1:
		for i := range c.peers[:min(len(c.peers), warmPeers)] {
			n += int(c.peers[i].addr)
		}
		if c.recent != nil {
			n += int(c.recent.lastIn)
		}
	case 2:
		for i := range c.peers[:min(len(c.peers), warmPeers)] {
			r := c.peers[i].peer
			n += int(r.lastReceive) + len(r.again.sent) + len(r.again.open)
		}
	case 3:
		for i := range c.peers[:min(len(c.peers), warmPeers)] {
			r := c.peers[i].peer
			if len(r.slots) > 0 {
				n += int(r.slots[0].learned)
			}
			if b := r.again.sent; len(b) > 128 {
				n += int(b[0]) + int(b[64]) + int(b[128])
			}
			if b := r.again.got; len(b) > 128 {
				n += int(b[0]) + int(b[64]) + int(b[128])
			}
		}
	case 4:
		for i := range c.peers[:min(len(c.peers), warmPeers)] {
			r := c.peers[i].peer
			if len(r.slots) > 0 {
				n += int(r.slots[0].p.lastIn)
			}
		}
	}
	return n
}

// warmPeers is how many peers Warm looks at: the root and one or two that frames go to or come from.
const warmPeers = 3
