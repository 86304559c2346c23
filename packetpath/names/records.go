package names

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

// ParseRecord parses a zone file line whose origin is the domain of a network. The record must be in that domain, or be a PTR record for an
// address.
func ParseRecord(domain, line string) (dns.RR, error) {
	refuse := func(format string, args ...any) (dns.RR, error) {
		return nil, fmt.Errorf("record %q: %s", line, fmt.Sprintf(format, args...))
	}
	text := strings.TrimSpace(line)
	if strings.HasPrefix(text, "$") {
		return refuse("directives such as $ORIGIN are not supported")
	}
	origin := dns.Fqdn(domain)
	p := dns.NewZoneParser(strings.NewReader(text), origin, "")
	p.SetDefaultTTL(ttl)
	rr, ok := p.Next()
	if !ok {
		const example = `write it as in a zone file, for example "www CNAME laptop" or "@ MX 10 mail"`
		if err := p.Err(); err != nil {
			why, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "dns: "), " at line:")
			return refuse("%s: %s", why, example)
		}
		return refuse("it is empty: %s", example)
	}
	if _, ok := p.Next(); ok || p.Err() != nil {
		return refuse("unexpected text after the record")
	}
	h := rr.Header()
	kind := dns.TypeToString[h.Rrtype]
	for _, name := range []*string{&h.Name, target(rr)} {
		*name = canonical(*name)
		if odd := strings.Trim(*name, "abcdefghijklmnopqrstuvwxyz0123456789-_.*"); odd != "" {
			return refuse("%s is not a name: it contains %q", strings.TrimSuffix(*name, "."+origin), odd)
		}
	}
	_, _, reverse := reversed(h.Name)
	switch h.Rrtype {
	case dns.TypeSOA, dns.TypeNS, dns.TypeDNAME, dns.TypeDS, dns.TypeDNSKEY, dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeOPT, dns.TypeTSIG, dns.TypeTKEY, dns.TypeANY, dns.TypeNULL:
		return refuse("type %s is not supported", kind)
	case dns.TypeCNAME:
		if h.Name == origin {
			return refuse("the domain itself cannot be an alias: use A or AAAA")
		}
	}
	switch {
	case h.Class != dns.ClassINET:
		return refuse("only class IN is supported")
	case reverse && h.Rrtype != dns.TypePTR:
		return refuse("an address can only have PTR records")
	case !reverse && !dns.IsSubDomain(origin, h.Name):
		return refuse("%s is not in the domain %s", h.Name, origin)
	case strings.Contains(strings.TrimPrefix(h.Name, "*."), "*"):
		return refuse("* is only allowed as the first label")
	}
	if _, err := dns.PackRR(rr, make([]byte, dns.MaxMsgSize), 0, nil, false); err != nil {
		return refuse("%v", err)
	}
	return rr, nil
}

// target returns the name that a record points to.
func target(rr dns.RR) *string {
	switch rr := rr.(type) {
	case *dns.CNAME:
		return &rr.Target
	case *dns.PTR:
		return &rr.Ptr
	case *dns.MX:
		return &rr.Mx
	case *dns.SRV:
		return &rr.Target
	}
	return new(string)
}

// records returns the operator's records of a network by name. Their parent names are included, with no records.
func records(n *network.Network, domain string, log *slog.Logger) map[string][]dns.RR {
	all := make(map[string][]dns.RR, len(n.Records))
	for _, line := range n.Records {
		rr, err := ParseRecord(domain, line)
		if err != nil {
			log.Warn("DNS record left out", "error", fmt.Errorf("network %s: %w", n.ID, err))
			continue
		}
		name := rr.Header().Name
		all[name] = append(all[name], rr)
		for {
			_, parent, ok := strings.Cut(name, ".")
			if !ok || parent == domain || !dns.IsSubDomain(domain, parent) {
				break
			}
			name = parent
			if _, ok := all[name]; !ok {
				all[name] = nil
			}
		}
	}
	return all
}

// pick returns copies of the records for a query: those of its type, or an alias.
func pick(rrs []dns.RR, kind uint16) (picked []dns.RR) {
	for _, rr := range rrs {
		switch rr.Header().Rrtype {
		case dns.TypeCNAME:
			return []dns.RR{dns.Copy(rr)}
		case kind:
			picked = append(picked, dns.Copy(rr))
		}
	}
	return picked
}
