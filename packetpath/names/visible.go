package names

import (
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// owner is what a name belongs to. Its zero value stands for a name that everybody may see.
type owner struct {
	device *network.Device
	ips    []netip.Addr // of a service or of records
}

func ownerOfRecords(rrs []dns.RR) (o owner) {
	for _, rr := range rrs {
		switch rr := rr.(type) {
		case *dns.A:
			ip, _ := netip.AddrFromSlice(rr.A) // the record was parsed
			o.ips = append(o.ips, ip.Unmap())
		case *dns.AAAA:
			ip, _ := netip.AddrFromSlice(rr.AAAA) // the record was parsed
			o.ips = append(o.ips, ip)
		}
	}
	return o
}

// isVisible reports whether the sender of a query may learn a name. Under a policy, it must be allowed to reach the owner on some port.
func (z *zone) isVisible(set *network.Set, n *network.Network, asker netip.Addr, o owner) bool {
	if n.Policy == "" || n.PolicyLevel < network.ClosedPolicyLevel || o.device == nil && len(o.ips) == 0 {
		return true
	}
	acl, _ := reach.Policy(n) // one with a mistake allows nothing
	from := policy.Endpoint{Host: asker}
	if d, _ := z.holder(set, n, asker); d != nil {
		from = policy.Endpoint{Device: reach.Device(d)}
	}
	sender := acl.Party(from)
	reaches := func(to policy.Endpoint) bool {
		isSelf := from.Device != nil && to.Device != nil && from.Device.Address == to.Device.Address
		return isSelf || !acl.Granted(sender, acl.Party(to)).Empty()
	}
	if o.device != nil {
		return reaches(policy.Endpoint{Device: reach.Device(o.device)})
	}
	return slices.ContainsFunc(o.ips, func(ip netip.Addr) bool {
		switch d, service := z.holder(set, n, ip); {
		case d != nil:
			return reaches(policy.Endpoint{Device: reach.Device(d)})
		case service != nil:
			return reaches(policy.Endpoint{Service: ip})
		case acl.Network.IsInLAN(ip):
			return reaches(policy.Endpoint{Host: ip})
		}
		return true // devices reach it outside of the network
	})
}
