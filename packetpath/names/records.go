package names

import (
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

// ParseRecord parses a zone file line whose origin is the domain of a network. The record must be in that domain, or be a PTR record for an
// address. It differs from a zone file where people do: a name that ends in the domain needs no final dot, and a text without quotes is one
// text, with its spaces and semicolons.
func ParseRecord(domain, line string) (dns.RR, error) {
	refuse := func(format string, args ...any) (dns.RR, error) {
		return nil, fmt.Errorf("record %q: %s", line, fmt.Sprintf(format, args...))
	}
	origin := dns.Fqdn(domain)
	rr, _, err := readLine(origin, line)
	if err != nil {
		return refuse("%v", err)
	}
	h := rr.Header()
	kind := dns.TypeToString[h.Rrtype]
	for _, name := range []string{h.Name, *target(rr)} {
		if odd := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.*"); odd != "" {
			return refuse("%s is not a name: it contains %q", strings.TrimSuffix(name, "."+origin), odd)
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
	if _, err := dns.PackRR(rr, make([]byte, min(dns.Len(rr)+1, dns.MaxMsgSize)), 0, nil, false); err != nil {
		return refuse("%v", err)
	}
	return rr, nil
}

// relativeNames are the names of a record to which the domain was appended, as they were written. Other names are empty.
type relativeNames struct{ owner, target string }

// textRecord matches a TXT record. The groups are everything up to the text, and the text.
var textRecord = regexp.MustCompile(`(?i)^(\S+\s+(?:(?:\d\S*|IN)\s+){0,2}(?:TXT|SPF)\s+)(.+)$`)

// quoteText puts the text of a TXT record in quotes if it has none. Shells remove them.
func quoteText(line string) string {
	m := textRecord.FindStringSubmatch(line)
	if m == nil || strings.Contains(m[2], `"`) || strings.HasPrefix(m[2], `\#`) || strings.HasPrefix(m[2], "(") {
		return line
	}
	return m[1] + `"` + m[2] + `"`
}

// readLine returns the record of a line, with whole and canonical names.
func readLine(origin, line string) (rr dns.RR, relative relativeNames, err error) {
	line = quoteText(strings.TrimSpace(line))
	if rr, err = readZoneLine(origin, line); err != nil {
		return nil, relative, err
	}
	written, err := readZoneLine(".", line) // a name that is the same under both origins has a final dot
	if err != nil {
		return nil, relative, err
	}
	complete := func(name *string, asWritten string) string {
		*name, asWritten = canonical(*name), canonical(asWritten)
		if *name == asWritten || asWritten == "." {
			return ""
		}
		if _, _, reverse := reversed(asWritten); reverse || dns.IsSubDomain(origin, asWritten) {
			*name = asWritten
			return ""
		}
		return strings.TrimSuffix(asWritten, ".")
	}
	return rr, relativeNames{complete(&rr.Header().Name, written.Header().Name), complete(target(rr), *target(written))}, nil
}

const recordExample = `write it as in a zone file, for example "www CNAME laptop" or "@ MX 10 mail"`

func readZoneLine(origin, line string) (dns.RR, error) {
	if strings.HasPrefix(line, "$") {
		return nil, errors.New("directives such as $ORIGIN are not supported")
	}
	p := dns.NewZoneParser(strings.NewReader(line), origin, "")
	p.SetDefaultTTL(ttl)
	rr, ok := p.Next()
	if !ok {
		if err := p.Err(); err != nil {
			why, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "dns: "), " at line:")
			return nil, fmt.Errorf("%s: %s", why, recordExample)
		}
		return nil, errors.New("it is empty: " + recordExample)
	}
	if _, ok := p.Next(); ok || p.Err() != nil {
		return nil, errors.New("unexpected text after the record")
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
	case *dns.SVCB:
		return &rr.Target
	case *dns.HTTPS:
		return &rr.Target
	case *dns.NAPTR:
		return &rr.Replacement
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
		if slices.ContainsFunc(all[name], func(other dns.RR) bool { return dns.IsDuplicate(rr, other) }) {
			continue // two spellings of a record become equal if the domain changes
		}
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
