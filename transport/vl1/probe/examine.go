package probe

import (
	"context"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Answer is the result of [Prober.Examine].
type Answer struct {
	RoundTrip time.Duration  // of an ECHO if the root answers it, without the time that a root takes to check a new identity
	Local     netip.AddrPort // address of the socket here
	SeenAt    netip.AddrPort // the same, as the root sees it
	Major     uint8          // version of its software
	Minor     uint8
	Revision  uint16

	// Largest is the largest datagram that passes in both directions, in bytes of UDP payload: [vl1.MTU], as clients need it, or one of a
	// few smaller sizes. 0: unknown.
	Largest int

	Report *vl1.RootReport // nil: not a rootd, or an older one
	Ahead  time.Duration   // how far the member's clock is ahead of this machine's; only with a Report
}

// sizes are tried from the first to the last when datagrams of the first size do not pass.
var sizes = [...]int{vl1.MTU, 1392, 1352, 1232, 548}

const (
	proofWait = 150 * time.Millisecond // for the ECHO by which rootd checks the address, after its answer
	rounds    = 3                      // tries before a size below the full size is reported

	okEcho = vl1.HeaderLen + 9 // bytes of an answer to an ECHO, without its payload
)

// Examine sends a HELLO to an endpoint, and then ECHOs of the sizes that clients use. It takes about a second, up to four if there is no
// answer.
func (g *Prober) Examine(ctx context.Context, root vl1.Identity, at netip.AddrPort) (a Answer, err error) {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return a, err
	}
	defer c.close()
	c.proves = true
	ok, rtt, err := c.hello(ctx, tries)
	if err != nil {
		return a, err
	}
	answered := time.Now()
	a = Answer{RoundTrip: rtt, SeenAt: ok.SeenAt, Major: ok.Major, Minor: ok.Minor, Revision: ok.Revision}
	a.Local, _ = netip.ParseAddrPort(c.conn.LocalAddr().String())
	_ = c.await(time.Now().Add(proofWait+rtt), func(vl1.Verb, uint64, []byte) bool { return c.proved })
	c.echoes(&a)
	if !c.proved {
		return a, nil
	}
	if !wait.For(ctx, time.Until(answered.Add(helloEvery))) { // a member describes itself only after it has verified this address
		return a, ctx.Err()
	}
	began := time.Now()
	if ok, rtt, err = c.hello(ctx, 2); err == nil && ok.Report != nil {
		a.Report = ok.Report
		a.Ahead = time.UnixMilli(int64(ok.Report.Clock)).Sub(began.Add(rtt / 2))
	}
	return a, nil
}

// echoes finds the largest datagram that passes. A single one is enough if all is well.
func (c *conversation) echoes(a *Answer) {
	smaller := 0
	for round := range rounds + 1 {
		try := sizes[:1]
		if round > 0 {
			try = sizes[:]
		}
		began := time.Now()
		sent := map[uint64]int{}
		for _, size := range try {
			p := append(c.packet(vl1.VerbEcho), make([]byte, size-okEcho)...)
			if c.send(p, vl1.SuiteSalsa) == nil { // some systems refuse what is too large for the interface
				sent[p.ID()] = size
			}
		}
		largest := 0
		_ = c.await(began.Add(answerWait), func(verb vl1.Verb, id uint64, _ []byte) bool {
			if verb != vl1.VerbEcho || sent[id] == 0 {
				return false
			}
			if largest == 0 {
				a.RoundTrip = time.Since(began)
			}
			largest = max(largest, sent[id])
			delete(sent, id)
			return largest == vl1.MTU
		})
		if largest == vl1.MTU {
			a.Largest = largest
			return
		}
		if largest == 0 && round > 0 {
			return // it answers no ECHO at all, or too many packets are lost to decide
		}
		smaller = max(smaller, largest)
	}
	a.Largest = smaller
}
