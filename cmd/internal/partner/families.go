package partner

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/join"
)

// otherAddressesOf returns the cluster ports of the members in their other address family, by their address.
func otherAddressesOf(s *fsm.State) map[string]string {
	all := map[string]string{}
	for i := range s.Members {
		m := &s.Members[i]
		if other := cluster.OtherAddress(m.Address, m.Endpoints); other != "" {
			all[m.Address] = other
		}
	}
	return all
}

// neededAddresses returns the other addresses in a report that a member of this cluster needs. Most clusters need none. Then the previous
// release writes the same record, and members of both do not overwrite each other's.
func neededAddresses(s *fsm.State, r *report) map[string]string {
	needed := map[string]string{}
	for _, address := range r.Addresses {
		at, err := netip.ParseAddrPort(address)
		other := r.Others[address]
		if err != nil || join.CheckAddress(other) != nil {
			continue
		}
		ofFamily := func(e netip.AddrPort) bool { return e.Addr().Is4() == at.Addr().Is4() }
		lacksFamily := func(m fsm.Member) bool { return !slices.ContainsFunc(m.Endpoints, ofFamily) }
		if slices.ContainsFunc(s.Members, lacksFamily) {
			needed[address] = other
		}
	}
	return needed
}

// dial connects to a member of the partner, if necessary in its other address family.
func (f *Fleet) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := f.o.Dial(ctx, address)
	p := trustOf(f.state()).Partner
	if err == nil || p == nil || p.Others[address] == "" {
		return conn, err
	}
	conn, otherErr := f.o.Dial(ctx, p.Others[address])
	if otherErr != nil {
		return nil, fmt.Errorf("%w; %w", otherErr, err)
	}
	return conn, nil
}
