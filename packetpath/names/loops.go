package names

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/packetpath/internal/inside"
)

// A resolver of the network often sends the network's domain back here. If that domain is shared, an unknown name would circle until a
// timeout. A returning query is recognized in three ways, because no single one covers all resolvers:
//
//   - It has the mark of this network. dnsmasq and Pi-hole pass the mark on, so that works at any member and behind any NAT.
//   - It comes from the resolver's own address.
//   - It comes from the resolver's gateway, while this member waits for the answer to the same question.

// markOption is an EDNS option from the range for local use.
const markOption = 0xfe7a

// mark returns the option that a query to a private resolver carries. It differs for each name, because the resolver may pass it on to a
// public one, which must not be able to recognize the network.
func (z *zone) mark(name string) *dns.EDNS0_LOCAL {
	sum := sha256.Sum256(fmt.Append(nil, z.names.view.State().Cluster.ID, z.id, name))
	return &dns.EDNS0_LOCAL{Code: markOption, Data: sum[:4]}
}

func hasMark(q *dns.Msg, mark *dns.EDNS0_LOCAL) bool {
	opt := q.IsEdns0()
	return opt != nil && slices.ContainsFunc(opt.Option, func(o dns.EDNS0) bool {
		local, isLocal := o.(*dns.EDNS0_LOCAL)
		return isLocal && local.Code == mark.Code && bytes.Equal(local.Data, mark.Data)
	})
}

// origin identifies a query. A device that repeats its query keeps the ID.
type origin struct {
	from netip.Addr
	id   uint16
}

// mayHaveReturned reports whether this member waits for the answer to the same question of another query.
func (z *zone) mayHaveReturned(q *dns.Msg, asked dns.Question, from netip.Addr) bool {
	first, isPending := z.pending.Load(asked)
	return isPending && first != origin{from, q.Id}
}

// withoutLoops returns the resolvers that cannot have sent a query themselves. isShared is true for a name in a zone of the network.
func (z *zone) withoutLoops(resolvers []netip.AddrPort, q *dns.Msg, asked dns.Question, from netip.Addr, isShared bool) []netip.AddrPort {
	state := z.names.view.State()
	n, exists := state.Networks.Network(z.id)
	if !exists || hasMark(q, z.mark(asked.Name)) {
		return nil
	}
	mayHaveReturned := z.mayHaveReturned(q, asked, from)
	// The programs on the resolver's machine ask here for shared names, too. A single member knows all pending questions, so it can tell
	// their queries from returning ones.
	knowsAll := isShared && len(state.Members) <= 1
	sender, _ := z.holder(state.Networks, n.Network, from)
	return slices.DeleteFunc(slices.Clone(resolvers), func(to netip.AddrPort) bool {
		place, isInside := inside.Locate(state.Networks, n.Network, to.Addr())
		isOnPath := isInside && sender != nil && place.Has(sender.Address)
		if to.Addr() == from || (isOnPath && !place.IsRouted) {
			return mayHaveReturned || !knowsAll
		}
		return isOnPath && mayHaveReturned
	})
}
