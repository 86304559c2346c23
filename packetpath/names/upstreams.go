package names

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

// upstream is the list of resolvers for a suffix.
type upstream struct {
	suffix    string // with a final dot; ".": all other names
	resolvers []netip.AddrPort
	isSystem  bool          // it stands for the resolvers of this machine: see system.go
	first     atomic.Uint32 // index of the resolver that answered last
}

// upstreams returns the resolvers of a network, the longest suffix first. It omits the network's own services, which would cause a loop.
func upstreams(n *network.Network) (all []*upstream) {
	add := func(suffix, address string) {
		to, err := netip.ParseAddrPort(address)
		if _, own := n.Service(to.Addr()); own || err != nil { // the log accepts only valid resolvers
			return
		}
		i := slices.IndexFunc(all, func(u *upstream) bool { return u.suffix == suffix })
		if i < 0 {
			i, all = len(all), append(all, &upstream{suffix: suffix})
		}
		all[i].resolvers = append(all[i].resolvers, to)
	}
	for _, address := range n.Resolvers {
		add(".", address)
	}
	if usesSystem(n) {
		all = append(all, &upstream{suffix: ".", isSystem: true})
	}
	for _, r := range n.SuffixResolvers {
		add(r.Suffix+".", r.Address)
	}
	slices.SortStableFunc(all, func(a, b *upstream) int { return cmp.Compare(len(b.suffix), len(a.suffix)) })
	return all
}

// upstreamOf returns the resolvers for a canonical name, or nil. Reserved names and those of other networks go only to the resolver of
// their own suffix.
func (ix *index) upstreamOf(name string) *upstream {
	for _, u := range ix.upstreams {
		if u.suffix == "." && neverOutside(name) && !(ix.network.SharedDomain && dns.IsSubDomain(ix.domain, name)) {
			return nil
		}
		if u.isSystem && isInternal(name) {
			return nil
		}
		if dns.IsSubDomain(u.suffix, name) {
			return u
		}
	}
	return nil
}

// neverOutside reports whether a name must not be sent upstream: names of other networks, and reserved names.
func neverOutside(name string) bool {
	_, last, _ := strings.CutLast("."+strings.TrimSuffix(name, "."), ".")
	return slices.Contains([]string{"zt", "localhost", "invalid", "onion"}, last)
}

// isShared reports whether a resolver has the names that a zone of the network lacks. A resolver for a suffix above the network's domain
// does not share it.
func (ix *index) isShared(name, zone string) bool {
	u := ix.upstreamOf(name)
	switch {
	case u == nil:
		return false
	case zone == ix.domain:
		return ix.network.SharedDomain || dns.IsSubDomain(ix.domain, u.suffix)
	}
	return u.suffix != "."
}

// leavesToResolver reports whether a resolver is asked about a name in a zone of the network. A name with an address belongs to the network
// with all its types, or its public IPv6 address would show through. The domain itself keeps its other public records, and its SOA record
// too, by which ACME clients find the public zone.
func (ix *index) leavesToResolver(name string, kind uint16, f *found) bool {
	if !ix.isShared(name, f.zone) {
		return false
	}
	if name != ix.domain {
		return len(f.rrs) == 0 && f.owner.device == nil && len(f.owner.ips) == 0
	}
	switch kind {
	case dns.TypeSOA, dns.TypeNS:
		return true
	case dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS:
		return len(f.rrs) == 0 && len(ownerOfRecords(ix.records[name]).ips) == 0
	}
	return len(f.rrs) == 0
}

// SharesDomain reports whether resolvers answer for the names in a network's domain that the network does not have.
func SharesDomain(n *network.Network) bool {
	ix := &index{network: n, domain: Domain(n) + ".", upstreams: upstreams(n)}
	return ix.isShared(ix.domain, ix.domain)
}

// IsRegistered reports whether a domain looks like one that its owner has bought, and so has public names.
func IsRegistered(domain string) bool {
	_, top, _ := strings.Cut(domain, ".")
	return slices.Contains([]string{"com", "net", "org", "info"}, top) || (isCountry(top) && top != "zt")
}
