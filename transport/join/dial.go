package join

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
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

// noRoute reports whether a dial has failed on this machine, as it does without an address of the family.
func noRoute(err error) bool {
	return errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT)
}

func isIPv6(address string) bool { return strings.HasPrefix(address, "[") }

// sameFamily returns the addresses that are of the family of one.
func sameFamily(addresses []string, as string) []string {
	return slices.DeleteFunc(slices.Clone(addresses), func(address string) bool { return isIPv6(address) != isIPv6(as) })
}

// dialHint returns what to do when no member of a token can be dialed. The addresses are those of the family that has failed with err.
func dialHint(addresses []string, err error) string {
	if noRoute(err) {
		lacks, other := "IPv4", "IPv6"
		if slices.ContainsFunc(addresses, isIPv6) {
			lacks, other = other, lacks
		}
		return fmt.Sprintf("this machine has no %s route to the cluster. If it has only %s, give each server an %[2]s endpoint, and make "+
			"a new token on a server that has neither cluster.address nor a single address in cluster.listen", lacks, other)
	}
	isPublic := func(address string) bool {
		at, err := netip.ParseAddrPort(address)
		return err != nil || !at.Addr().IsPrivate() // a name may be public
	}
	timeout, ok := errors.AsType[net.Error](err)
	if silent := ok && timeout.Timeout(); silent && !slices.ContainsFunc(addresses, isPublic) {
		return "the token has only private addresses. If this machine is in another network, set cluster.address on that server to its " +
			"public address, restart it, and make a new token. Otherwise open its cluster port (TCP) for this machine"
	}
	return "is rootd running there, and is its cluster port (TCP) open for this machine?"
}
