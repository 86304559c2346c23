package join

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/mux"
)

const (
	// dialStagger is how long an address may be silent before the next one is dialed, too. A token of a member behind a NAT has an address
	// for machines inside and one for those outside, and the wrong one usually drops packets.
	dialStagger = 500 * time.Millisecond
	dialTimeout = 20 * time.Second
)

// dialed is the result of dialing one address.
type dialed struct {
	address string
	conn    net.Conn
	err     error
}

// dialFirst returns the first connection that opens, and the addresses that failed before it. The connection is nil if all failed.
func (o *Options) dialFirst(ctx context.Context, addresses []string) (first dialed, failed []dialed) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	results := make(chan dialed)
	stagger := time.NewTimer(dialStagger)
	defer stagger.Stop()
	for running := 0; running > 0 || len(addresses) > 0; {
		if len(addresses) > 0 {
			address := addresses[0]
			addresses, running = addresses[1:], running+1
			o.Note("dialing " + address)
			go func() {
				conn, err := o.Dial(ctx, address)
				results <- dialed{address, conn, err}
			}()
			stagger.Reset(dialStagger)
		}
		select {
		case <-stagger.C:
		case r := <-results:
			running--
			switch {
			case first.conn != nil && r.err == nil:
				_ = r.conn.Close()
			case first.conn != nil:
			case r.err == nil:
				first, addresses = r, nil
				cancel()
			default:
				r.err = &mux.DialError{Address: r.address, Err: r.err}
				failed = append(failed, r)
			}
		}
	}
	return first, failed
}

// dialHint returns what to do when no member of a token can be dialed.
func dialHint(addresses []string, err error) string {
	isPublic := func(address string) bool {
		at, err := netip.ParseAddrPort(address)
		return err != nil || !at.Addr().IsPrivate() // a name may be public
	}
	timeout, ok := errors.AsType[net.Error](err)
	if silent := ok && timeout.Timeout(); silent && !slices.ContainsFunc(addresses, isPublic) {
		return "the token has only private addresses. If this machine is in another network, set cluster.address on that member to its " +
			"public address, restart it, and make a new token. Otherwise open its cluster port (TCP) for this machine"
	}
	return "is rootd running there, and is its cluster port (TCP) open for this machine?"
}
