package names

import (
	"net/netip"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

const (
	// ttl is how long devices may cache an answer, in seconds. Names move between devices, and users should not wait more than a minute for that.
	// One query per minute and name is cheap.
	ttl = 60
	// ttlNone is the TTL for names that do not exist. It is short, because users retry a name as soon as they have set it.
	ttlNone = 5
	// maxChain is how many aliases an answer follows.
	maxChain = 8
)

// found is the result of looking up a name.
type found struct {
	rrs    []dns.RR // of the type that was asked for, or an alias; the caller sets their names
	exists bool
	zone   string // the zone that the name belongs to; "": not ours
	owner  owner
}

// reply returns the answer to a query from an address, and the name that upstream resolvers must still look up, if any. If that
// name is in a zone of the network, the answer is already complete as a negative one.
func (z *zone) reply(q *dns.Msg, asker netip.Addr) (r *dns.Msg, elsewhere string) {
	r = new(dns.Msg).SetReply(q)
	r.Compress = true
	if o := q.IsEdns0(); o != nil {
		r.SetEdns0(maxPacket, o.Do())
		if o.Version() != 0 {
			r.Rcode = dns.RcodeBadVers
			return r, ""
		}
	}
	c, asked := &z.names.counters, q.Question[0]
	set, ix := z.current()
	if ix.network == nil || asked.Qclass != dns.ClassINET || asked.Qtype == dns.TypeAXFR || asked.Qtype == dns.TypeIXFR {
		atomic.AddUint64(&c.Refused, 1)
		r.Rcode = dns.RcodeRefused
		return r, ""
	}
	outside := z.resolve(set, ix, r, asker)
	r.RecursionAvailable = len(ix.upstreams) > 0
	if outside != "" && (ix.upstreamOf(canonical(outside)) != nil || z.asksForPortal(ix, canonical(outside), asked.Qtype)) {
		return r, outside
	}
	if outside == asked.Name {
		r.Rcode = dns.RcodeRefused
	}
	z.names.count(r)
	return r, ""
}

// count counts a reply that no resolver has contributed to.
func (n *Names) count(r *dns.Msg) {
	switch r.Rcode {
	case dns.RcodeRefused:
		atomic.AddUint64(&n.counters.Refused, 1)
	case dns.RcodeNameError:
		atomic.AddUint64(&n.counters.NXDomain, 1)
	default:
		atomic.AddUint64(&n.counters.Answered, 1)
	}
}

// resolve adds the network's own records to a reply. If the name in the question, or the target of an alias, is outside the network or
// left to a resolver, it returns that name.
func (z *zone) resolve(set *network.Set, ix *index, r *dns.Msg, asker netip.Addr) (outside string) {
	asked := r.Question[0]
	name := asked.Name // some devices compare the case
	for range maxChain {
		key := canonical(name)
		f := z.find(set, ix, key, asked.Qtype)
		if f.zone == "" || z.asksForPortal(ix, key, asked.Qtype) {
			return name
		}
		r.Authoritative = true
		if !z.isVisible(set, ix.network, asker, f.owner) {
			f, r.Answer = found{zone: f.zone}, nil // an alias would show the name, too
			name, key = asked.Name, canonical(asked.Name)
		}
		if ix.leavesToResolver(key, asked.Qtype, &f) {
			ix.deny(r, &f)
			return name
		}
		if asked.Qtype == dns.TypeANY && f.exists && len(f.rrs) == 0 {
			f.rrs = []dns.RR{&dns.HINFO{Hdr: header(dns.TypeHINFO, ttl), Cpu: "RFC8482"}} // RFC 8482: the client must ask for a specific type
		}
		for _, rr := range f.rrs {
			rr.Header().Name = name
		}
		r.Answer = append(r.Answer, f.rrs...)
		if len(f.rrs) == 0 {
			ix.deny(r, &f)
			return ""
		}
		alias, ok := f.rrs[0].(*dns.CNAME)
		if !ok || asked.Qtype == dns.TypeCNAME || asked.Qtype == dns.TypeANY {
			return ""
		}
		name = alias.Target
	}
	r.Answer, r.Rcode = nil, dns.RcodeServerFailure // the aliases form a loop
	return ""
}

// deny makes a reply say that a name does not exist, or lacks the type that was asked for.
func (ix *index) deny(r *dns.Msg, f *found) {
	soa := ix.soa(ttlNone)
	soa.Header().Name = f.zone
	r.Ns = []dns.RR{soa}
	if !f.exists {
		r.Rcode = dns.RcodeNameError
	}
}

// find looks up a canonical name in the network.
func (z *zone) find(set *network.Set, ix *index, name string, kind uint16) found {
	if rest, ok := strings.CutSuffix(name, ix.domain); ok && (rest == "" || strings.HasSuffix(rest, ".")) {
		f := z.local(set, ix, strings.TrimSuffix(rest, "."), kind)
		if rest != "" && z.leadsToPortal(ix, name) {
			f = found{rrs: pick(ix.records[name], kind), exists: true}
		}
		f.zone = ix.domain
		return f
	}
	if p, more, ok := reversed(name); ok {
		return z.reverse(set, ix, name, kind, p, more)
	}
	// Programs that do not append the domain ask for the name alone. So do phones, which send all queries here. Top-level domains have no
	// addresses, so this hides no public name.
	if strings.Count(name, ".") == 1 && (kind == dns.TypeA || kind == dns.TypeAAAA) {
		if f := z.own(set, ix, strings.TrimSuffix(name, "."), kind); f.exists {
			f.zone = name
			return f
		}
	}
	return found{}
}

// local looks up a name that is relative to the domain.
func (z *zone) local(set *network.Set, ix *index, rel string, kind uint16) found {
	if f := z.challenge(rel, ix.domain, kind); f.exists {
		return f
	}
	f := z.own(set, ix, rel, kind)
	if f.exists || !ix.wildcards {
		return f
	}
	// A wildcard stands for all names under its parent, except existing names and their subdomains.
	for name, more := rel, true; more; {
		child := name
		if _, name, more = strings.Cut(name, "."); !more {
			name = ""
		}
		parent := ix.domain
		if more {
			parent = name + "." + parent
		}
		if rrs, ok := ix.records["*."+parent]; ok {
			if child != rel && z.own(set, ix, child, dns.TypeNone).exists {
				return f
			}
			return found{rrs: pick(rrs, kind), exists: true, owner: ownerOfRecords(rrs)}
		}
	}
	return f
}

// own looks up exactly this name, without wildcards.
func (z *zone) own(set *network.Set, ix *index, rel string, kind uint16) (f found) {
	if rel == "" {
		f = found{rrs: ix.authority(kind), exists: true}
		if len(f.rrs) == 0 {
			f.rrs = pick(ix.records[ix.domain], kind)
		}
		return f
	}
	if len(ix.records) > 0 {
		rrs, ok := ix.records[rel+"."+ix.domain]
		f = found{rrs: pick(rrs, kind), exists: ok, owner: ownerOfRecords(rrs)}
		if len(f.rrs) > 0 {
			return f
		}
	}
	host := hostOf(rel)
	if host == "" {
		return f
	}
	if s := ix.services[host]; s != nil {
		return found{rrs: addresses(kind, s.Addresses), exists: true, owner: owner{ips: s.Addresses}}
	}
	if d := z.device(set, ix, host); d != nil {
		f.exists, f.owner = true, owner{device: d}
		if kind == dns.TypeA || kind == dns.TypeAAAA {
			ps := ix.network.Addresses(d)
			ips := make([]netip.Addr, len(ps))
			for i, p := range ps {
				ips[i] = p.Addr()
			}
			f.rrs = addresses(kind, ips)
		}
		return f
	}
	f.exists = f.exists || z.named(set, ix, host, true) != nil
	return f
}

// hostOf converts a queried name to a device name. It returns "" if no device can have this name.
func hostOf(rel string) string {
	if isLabel(rel) {
		return rel
	}
	labels := strings.Split(rel, ".")
	for i, l := range labels {
		if labels[i] = label(l); labels[i] == "" || l[0] == '_' {
			return ""
		}
	}
	return strings.Join(labels, ".")
}

// reverse looks up a reverse name.
func (z *zone) reverse(set *network.Set, ix *index, name string, kind uint16, p netip.Prefix, more bool) (f found) {
	top, ours := authority(ix.network, p)
	if !ours {
		top = p // outside our zones, a name that exists is its own zone
	}
	var holder owner
	if p.IsSingleIP() {
		holder.ips = []netip.Addr{p.Addr()}
	}
	if rrs, ok := ix.records[name]; ok {
		return found{rrs: pick(rrs, kind), exists: true, zone: reverseName(top), owner: holder}
	}
	if p.IsSingleIP() && !more {
		d, s := z.holder(set, ix.network, p.Addr())
		target := ""
		switch {
		case s != nil:
			target = label(s.Name)
		case d != nil:
			target = z.nameOf(set, ix, d)
		}
		if target != "" {
			f.exists, f.owner = true, holder
			if kind == dns.TypePTR {
				f.rrs = []dns.RR{&dns.PTR{Hdr: header(kind, ttl), Ptr: target + "." + ix.domain}}
			}
			f.zone = reverseName(top)
			return f
		}
	}
	if !ours || (ix.upstreamOf(name) != nil && inLAN(set, ix.network, p)) {
		return f
	}
	f.zone = reverseName(top)
	f.exists = !more && !p.IsSingleIP()
	if p == top && !more {
		f.rrs = ix.authority(kind)
	}
	return f
}

// authority returns the SOA or NS record of a zone.
func (ix *index) authority(kind uint16) []dns.RR {
	switch kind {
	case dns.TypeSOA:
		return []dns.RR{ix.soa(ttl)}
	case dns.TypeNS:
		return []dns.RR{&dns.NS{Hdr: header(kind, ttl), Ns: ix.server}}
	}
	return nil
}

func (ix *index) soa(ttl uint32) dns.RR {
	return &dns.SOA{
		Hdr: header(dns.TypeSOA, ttl), Ns: ix.server, Mbox: "hostmaster." + ix.domain,
		Serial: uint32(ix.at), Refresh: 3600, Retry: 600, Expire: 86400, Minttl: ttlNone,
	}
}

func header(kind uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

// addresses returns records for the addresses of the requested family.
func addresses(kind uint16, ips []netip.Addr) (rrs []dns.RR) {
	for _, ip := range ips {
		switch {
		case kind == dns.TypeA && ip.Is4():
			rrs = append(rrs, &dns.A{Hdr: header(kind, ttl), A: ip.AsSlice()})
		case kind == dns.TypeAAAA && ip.Is6():
			rrs = append(rrs, &dns.AAAA{Hdr: header(kind, ttl), AAAA: ip.AsSlice()})
		}
	}
	return rrs
}

// canonical returns a name in lower case. Labels with escapes or non-ASCII characters are converted like the names of devices.
func canonical(name string) string {
	odd := func(r rune) bool { return r == '\\' || r >= utf8.RuneSelf }
	if !strings.ContainsFunc(name, odd) {
		return strings.ToLower(name)
	}
	labels := dns.SplitDomainName(name)
	for i, l := range labels {
		if strings.ContainsFunc(l, odd) {
			l = label(unescape(l))
		}
		if labels[i] = strings.ToLower(l); l == "" {
			labels[i] = "_" // no device has this name
		}
	}
	return strings.Join(labels, ".") + "."
}

// unescape returns the bytes of a label that miekg/dns wrote as text.
func unescape(l string) string {
	b := make([]byte, 0, len(l))
	for i := 0; i < len(l); i++ {
		if l[i] != '\\' || i+1 == len(l) {
			b = append(b, l[i])
			continue
		}
		if i+3 < len(l) && l[i+1] >= '0' && l[i+1] <= '9' {
			b = append(b, (l[i+1]-'0')*100+(l[i+2]-'0')*10+l[i+3]-'0')
			i += 3
			continue
		}
		i++
		b = append(b, l[i])
	}
	return string(b)
}
