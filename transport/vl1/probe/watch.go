package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// CheckTakes is how long [Prober.Check] waits for a silent endpoint.
	CheckTakes = time.Second

	checkTries = 4
	checkEvery = 150 * time.Millisecond
	leastWait  = 300 * time.Millisecond // for an answer to [Prober.Watch], however short the round trip is
)

// Check is a quick [Prober.Hello]. A root answers one HELLO a second to each socket, so each repetition has a socket of its own. The error
// wraps [ErrNoRoute] if this machine cannot send there.
func (g *Prober) Check(ctx context.Context, root vl1.Identity, at netip.AddrPort) error {
	if _, err := g.identity(ctx); err != nil { // before the time counts
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := time.Now().Add(CheckTakes)
	results := make(chan error)
	for try := range checkTries {
		go func() {
			if !wait.For(ctx, time.Duration(try)*checkEvery) {
				results <- ctx.Err()
				return
			}
			results <- g.checkOnce(ctx, root, at, deadline)
		}()
	}
	err := ErrSilent
	for range checkTries {
		result := <-results
		if err != nil {
			err = result
		}
		if err == nil {
			cancel()
		}
	}
	return err
}

func (g *Prober) checkOnce(ctx context.Context, root vl1.Identity, at netip.AddrPort, deadline time.Time) error {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return err
	}
	defer c.close()
	return c.helloOnce(ctx, deadline)
}

// Watch sends a HELLO about once a second, and returns when one is not answered, or when ctx ends. It keeps its socket, as a client does.
// The error wraps [ErrNoRoute] if this machine cannot send there.
func (g *Prober) Watch(ctx context.Context, root vl1.Identity, at netip.AddrPort) error {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return err
	}
	defer c.close()
	c.proves = true // the root would poll an unconfirmed path all the time
	patience := CheckTakes
	for ctx.Err() == nil {
		began := time.Now()
		if err := c.helloOnce(ctx, began.Add(patience)); err != nil {
			return err
		}
		patience = min(CheckTakes, leastWait+2*time.Since(began))
		// The root takes the time to the answer to its ECHO for the round trip, so the pause reads on.
		_ = c.await(began.Add(helloEvery), func(vl1.Verb, uint64, []byte) bool { return false })
	}
	return ctx.Err()
}

// helloOnce sends one HELLO, and waits for the answer.
func (c *conversation) helloOnce(ctx context.Context, deadline time.Time) error {
	hello, err := c.sendHello(&vl1.Hello{})
	if errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoRoute, err)
	}
	err = c.await(deadline, func(verb vl1.Verb, id uint64, _ []byte) bool { return verb == vl1.VerbHello && id == hello.ID() })
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, os.ErrDeadlineExceeded):
		return ErrSilent
	}
	return err
}

// IsLocal reports whether an endpoint has an address of this machine. It sends nothing.
func (g *Prober) IsLocal(at netip.AddrPort) bool {
	conn, err := g.dial(at)
	if err != nil {
		return false
	}
	defer conn.Close()
	from, ok := conn.LocalAddr().(*net.UDPAddr)
	return ok && from.AddrPort().Addr().Unmap() == at.Addr()
}

// HasRoute reports whether this machine has a route to an endpoint. It sends nothing.
func (g *Prober) HasRoute(at netip.AddrPort) bool {
	conn, err := g.dial(at)
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}
