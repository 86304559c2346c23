package names

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
)

// Devices sign in and fetch the planet at the portal, so its name must resolve also where the network's domain covers it, or where no
// resolver answers. Only a record or a service of that name goes first: a device chooses its own name, and must not get this one.

// Together, these timeouts stay below the 5 s after which programs give up.
const (
	portalAskTimeout    = 2 * time.Second
	portalLookupTimeout = 1500 * time.Millisecond
)

// portal has the name and the public addresses of the portal.
type portal struct {
	host   func() string
	lookUp func(ctx context.Context, network, host string) ([]netip.Addr, error)
	known  atomic.Pointer[portalName]

	mu        sync.Mutex // guards the following fields, and is held during a lookup
	lookedFor string
	lookedAt  time.Time
	addresses []netip.Addr
}

// portalName is the canonical name of the portal in one version of the records; "": it has none.
type portalName struct {
	records any
	name    string
}

// SetPortal sets the function that returns the host of the portal's URL, or "". Call it before [Names.Serve].
func (n *Names) SetPortal(host func() string) { n.portal.host = host }

// isPortal reports whether a canonical name is that of the portal. n may be nil.
func (n *Names) isPortal(name string) bool {
	if n == nil || n.portal.host == nil {
		return false
	}
	known, records := n.portal.known.Load(), any(n.view.State().Records)
	if known == nil || known.records != records {
		known = &portalName{records: records}
		if host := n.portal.host(); host != "" {
			known.name = strings.ToLower(host) + "."
		}
		n.portal.known.Store(known)
	}
	return name == known.name
}

// leadsToPortal reports whether a canonical name is that of the portal, and the operator has not given it another address.
func (z *zone) leadsToPortal(ix *index, name string) bool {
	if !z.names.isPortal(name) {
		return false
	}
	rel, isInDomain := strings.CutSuffix(name, "."+ix.domain)
	return !slices.ContainsFunc(ix.records[name], leadsToAddress) && (!isInDomain || ix.services[rel] == nil)
}

// asksForPortal reports whether a question is about the addresses of the portal.
func (z *zone) asksForPortal(ix *index, name string, kind uint16) bool {
	return isAddress(kind) && z.leadsToPortal(ix, name)
}

func leadsToAddress(rr dns.RR) bool {
	return isAddress(rr.Header().Rrtype) || rr.Header().Rrtype == dns.TypeCNAME
}

func isAddress(kind uint16) bool { return kind == dns.TypeA || kind == dns.TypeAAAA }

// portalAnswer answers a question about the portal with what this machine's resolver returns, or else with the endpoints of the members.
func (n *Names) portalAnswer(ctx context.Context, asked dns.Question) *dns.Msg {
	ips := n.portal.publicAddresses(ctx, asked.Name)
	if len(ips) == 0 {
		state := n.view.State()
		for i := range state.Members {
			for _, e := range state.Members[i].Endpoints {
				if state.Members[i].Status != fsm.StatusDown && !slices.Contains(ips, e.Addr()) {
					ips = append(ips, e.Addr())
				}
			}
		}
	}
	r := &dns.Msg{Answer: addresses(asked.Qtype, ips)}
	for _, rr := range r.Answer {
		rr.Header().Name = asked.Name
	}
	return r
}

func (p *portal) publicAddresses(ctx context.Context, name string) []netip.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lookedFor == name && time.Since(p.lookedAt) < ttl*time.Second {
		return slices.Clip(p.addresses)
	}
	ctx, cancel := context.WithTimeout(ctx, portalLookupTimeout)
	defer cancel()
	ips, _ := p.lookUp(ctx, "ip", name) // without them, the endpoints are the answer
	p.lookedFor, p.lookedAt, p.addresses = name, time.Now(), nil
	for _, ip := range ips {
		if ip = ip.Unmap(); ip.IsGlobalUnicast() { // /etc/hosts often gives the machine's own name a loopback address
			p.addresses = append(p.addresses, ip)
		}
	}
	return slices.Clip(p.addresses)
}
