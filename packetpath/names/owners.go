package names

import (
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Challenges has the TXT records with which devices prove their names to a certificate authority.
type Challenges interface {
	// Texts returns the texts at a whole name, in lower case and with a final dot.
	Texts(id vl2.NetworkID, name string) []string
}

// SetChallenges makes the server answer challenges, because ACME clients look up their own before they go on. Call it before [Names.Serve].
func (n *Names) SetChallenges(c Challenges) { n.challenges = c }

// challenge looks up a name that is relative to the domain among the challenges.
func (z *zone) challenge(rel, domain string, kind uint16) (f found) {
	if !strings.HasPrefix(rel, "_") || z.names == nil || z.names.challenges == nil {
		return f
	}
	for _, text := range z.names.challenges.Texts(z.id, rel+"."+domain) {
		f.exists = true
		if kind == dns.TypeTXT {
			f.rrs = append(f.rrs, &dns.TXT{Hdr: header(kind, 0), Txt: []string{text}})
		}
	}
	return f
}

// DeviceAt returns the authorized device to which the controller has given an IP address, or nil. An address that devices share has none.
func (n *Names) DeviceAt(id vl2.NetworkID, ip netip.Addr) *network.Device {
	set := n.view.State().Networks
	e, ok := set.Network(id)
	if !ok {
		return nil
	}
	return (&zone{id: id}).soleHolder(set, e.Network, ip)
}

func (z *zone) soleHolder(set *network.Set, n *network.Network, ip netip.Addr) *network.Device {
	if len(set.Sharers(z.id, ip)) > 0 {
		return nil
	}
	d, _ := z.holder(set, n, ip)
	return d
}

// Owns reports whether a whole name, in lower case and without a final dot, leads to an authorized device and to nothing else. That is so
// for the device's name, its ZeroTier address, and records that lead to it. The domain itself, the portal's name and names that only a
// wildcard record has belong to no device.
func (n *Names) Owns(id vl2.NetworkID, device vl1.Address, name string) bool {
	z := n.open(id)
	defer n.close(z)
	set, ix := z.current()
	if ix.network == nil {
		return false
	}
	owns := false
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		o := z.finalOwner(set, ix, name+".", kind)
		if o.device != nil && o.device.Address != device {
			return false
		}
		for _, ip := range o.ips {
			if d := z.soleHolder(set, ix.network, ip); d == nil || d.Address != device {
				return false
			}
		}
		owns = owns || o.device != nil || len(o.ips) > 0
	}
	return owns
}

// finalOwner follows the aliases of a name inside the network, and returns what the last name belongs to.
func (z *zone) finalOwner(set *network.Set, ix *index, name string, kind uint16) owner {
	for range maxChain {
		rel, inside := strings.CutSuffix(name, "."+ix.domain)
		if !inside || z.leadsToPortal(ix, name) {
			break
		}
		f := z.own(set, ix, rel, kind)
		if len(f.rrs) == 0 {
			return f.owner
		}
		alias, isAlias := f.rrs[0].(*dns.CNAME)
		if !isAlias {
			return f.owner
		}
		name = canonical(alias.Target)
	}
	return owner{}
}
