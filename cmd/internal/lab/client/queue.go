package client

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// queueLength is the number of packets that wait for identities, in each direction.
const queueLength = 32

// queued is a packet to a peer whose identity, or a path to it, is not known yet.
type queued struct {
	at     int64
	expect bool
	pkt    vl1.Packet
}

// received is a datagram from a peer whose identity is not known yet.
type received struct {
	at   int64
	sock Socket
	from netip.AddrPort
	b    []byte
}

type whoisEntry struct {
	addr vl1.Address
	at   int64
}

// armQueueTimer starts the timer of the queues, unless it runs already.
func (c *Client) armQueueTimer(e *Env) {
	if len(c.txQueue)+len(c.rxQueue) == 0 {
		c.nextQueue = e.Now + queuePeriod
	}
}

// waitFor queues a datagram of an unknown peer and sends a WHOIS.
func (c *Client) waitFor(e *Env, p *path, b []byte) {
	if len(c.rxQueue) >= queueLength {
		return
	}
	c.armQueueTimer(e)
	c.rxQueue = append(c.rxQueue, received{at: e.Now, sock: p.sock, from: p.addr, b: slices.Clone(b)})
	c.requestWhois(e, vl1.Packet(b).Source())
}

// requestWhois asks the best root for an identity, at most once per address and 500 ms.
func (c *Client) requestWhois(e *Env, a vl1.Address) {
	if a == c.addr {
		return
	}
	at := slices.IndexFunc(c.whois, func(w whoisEntry) bool { return w.addr == a })
	if at >= 0 && e.Now-c.whois[at].at < queuePeriod {
		return
	}
	if at < 0 {
		c.whois = slices.DeleteFunc(c.whois, func(w whoisEntry) bool { return e.Now-w.at > 2*queuePeriod })
		c.whois = append(c.whois, whoisEntry{addr: a})
		at = len(c.whois) - 1
	}
	c.whois[at].at = e.Now
	up := c.upstream(e.Now)
	if up == nil {
		return
	}
	c.stats.Whoises++
	c.send(e, vl1.AppendWhois(c.begin(e, up.id.Address, vl1.VerbWhois), a), true)
}

// resolved handles the packets that waited for an identity.
func (c *Client) resolved(e *Env, r *peer) {
	for i := range c.whois {
		if c.whois[i].addr == r.id.Address {
			c.whois[i].at = 0
		}
	}
	c.retryReceived(e)
	c.txQueue = slices.DeleteFunc(c.txQueue, func(q queued) bool { return q.pkt.Dest() == r.id.Address && c.retry(e, &q) })
}

// retry tries a queued packet again. Only a copy is armored.
func (c *Client) retry(e *Env, q *queued) bool {
	return c.trySend(e, append(vl1.Packet(e.build[:0]), q.pkt...), q.expect)
}

// retryReceived processes the queued datagrams whose senders are now known.
func (c *Client) retryReceived(e *Env) {
	waiting := c.rxQueue
	c.rxQueue = nil
	for _, q := range waiting {
		src := vl1.Packet(q.b).Source()
		if c.peer(src) == nil {
			if e.Now-q.at <= queueTimeout {
				c.rxQueue = append(c.rxQueue, q)
			}
			continue
		}
		c.process(e, c.path(q.sock, q.from), q.b)
	}
}

// checkQueues runs every 500 ms while something waits.
func (c *Client) checkQueues(e *Env) {
	c.nextQueue = e.Now + queuePeriod
	var need []vl1.Address
	waiting := c.txQueue
	c.txQueue = nil
	for i := range waiting {
		q := &waiting[i]
		switch {
		case c.retry(e, q):
		case e.Now-q.at > queueTimeout: // given up
		default:
			c.txQueue = append(c.txQueue, *q)
			if c.peer(q.pkt.Dest()) == nil {
				need = append(need, q.pkt.Dest())
			}
		}
	}
	for _, a := range need {
		c.requestWhois(e, a)
	}
	c.retryReceived(e)
	for _, q := range c.rxQueue {
		c.requestWhois(e, vl1.Packet(q.b).Source())
	}
}
