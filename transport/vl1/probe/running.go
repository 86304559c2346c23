package probe

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	refusalWait  = 100 * time.Millisecond
	runningTries = 2
)

// Runs reports whether a root answers at an endpoint. It is for a caller that expects no answer: it returns at once if the endpoint
// is closed or has no route, and otherwise within about three seconds.
func (g *Prober) Runs(ctx context.Context, root vl1.Identity, at netip.AddrPort) bool {
	if g.isClosed(at) {
		return false
	}
	c, err := g.open(ctx, root, at)
	if err != nil {
		return false
	}
	defer c.close()
	_, _, err = c.hello(ctx, runningTries)
	return err == nil
}

// isClosed sends one byte, which a root ignores. That saves generating an identity for an endpoint that refuses all packets.
func (g *Prober) isClosed(at netip.AddrPort) bool {
	conn, err := g.dial(at)
	if err != nil {
		return true
	}
	defer conn.Close()
	var b [1]byte
	if _, err := conn.Write(b[:]); err != nil {
		return true
	}
	_ = conn.SetReadDeadline(time.Now().Add(refusalWait))
	_, err = conn.Read(b[:])
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}
