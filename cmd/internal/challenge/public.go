package challenge

import (
	"context"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxGain is how many times larger than its query a UDP answer may be, so that forged queries gain an attacker little.
	maxGain = 3
	// maxPacket fits the MTU of any path.
	maxPacket = 1232
	// noCaching is the TTL of challenges and of their absence. A client may try again at once, and the authority must see the new value.
	noCaching = 0
	zoneTTL   = 300 // seconds
	// syncWithin is shorter than the patience of resolvers, so that they ask another server.
	syncWithin = time.Second
)

// parseQuery returns nil for anything but a plain query. That gets no answer, which could start a loop.
func parseQuery(b []byte) *dns.Msg {
	q := new(dns.Msg)
	if q.Unpack(b) != nil || q.Response || q.Opcode != dns.OpcodeQuery || len(q.Question) != 1 {
		return nil
	}
	return q
}

// needsSync reports whether the answer to a query depends on challenges or rights, which may have changed a moment ago at another member.
func (s *Service) needsSync(q *dns.Msg) bool {
	name, kind := plain(q.Question[0].Name), q.Question[0].Qtype
	isChallenge := kind == dns.TypeTXT && strings.HasPrefix(name, challengeLabel)
	return (isChallenge || kind == dns.TypeCAA) && s.zoneWith(name) != nil
}

// answer returns the public answer to a query. All names in a zone exist and have no addresses, so answers do not show which devices
// there are.
//
// A member first catches up with the log. So all members have a challenge as soon as its request has returned, and one that is cut off
// answers SERVFAIL, which sends the resolver to the next.
func (s *Service) answer(ctx context.Context, q *dns.Msg) *dns.Msg {
	r, asked := emptyReply(q), q.Question[0]
	if s.needsSync(q) {
		ctx, cancel := context.WithTimeout(ctx, syncWithin)
		defer cancel()
		if s.o.Cluster.Sync(ctx) != nil {
			s.Queries.Failed.Add(1)
			r.Rcode = dns.RcodeServerFailure
			return r
		}
	}
	z, isTransfer := s.zoneWith(plain(asked.Name)), asked.Qtype == dns.TypeAXFR || asked.Qtype == dns.TypeIXFR
	switch edns := q.IsEdns0(); {
	case edns != nil && edns.Version() != 0:
		s.Queries.Refused.Add(1)
		r.Rcode = dns.RcodeBadVers
	case z == nil || asked.Qclass != dns.ClassINET || isTransfer:
		s.Queries.Refused.Add(1)
		r.Rcode = dns.RcodeRefused
	default:
		s.Queries.Done.Add(1)
		r.Authoritative, r.Answer = true, s.lookUp(z, asked)
		if len(r.Answer) == 0 {
			r.Ns = []dns.RR{z.soa(suffixOf(asked.Name, z.Domain), noCaching)}
		}
	}
	return r
}

func (s *Service) lookUp(z *zone, asked dns.Question) (all []dns.RR) {
	name := plain(asked.Name)
	header := dns.RR_Header{Name: asked.Name, Rrtype: asked.Qtype, Class: dns.ClassINET, Ttl: noCaching}
	switch {
	case asked.Qtype == dns.TypeTXT:
		for _, text := range s.texts(z, name) {
			all = append(all, &dns.TXT{Hdr: header, Txt: []string{text}})
		}
	case asked.Qtype == dns.TypeCAA && !z.allowsWildcard(name):
		// The challenge of a name also proves its wildcard, so only the authority can tell them apart (RFC 8659, section 4.3).
		all = append(all, &dns.CAA{Hdr: header, Tag: "issuewild", Value: ";"})
	case asked.Qtype == dns.TypeSOA && name == z.Domain:
		all = append(all, z.soa(asked.Name, zoneTTL))
	case asked.Qtype == dns.TypeNS && name == z.Domain:
		header.Ttl = zoneTTL
		all = append(all, &dns.NS{Hdr: header, Ns: z.NameServer + "."})
	}
	return all
}

// suffixOf returns a domain as a query has spelled it. Resolvers mix the case, and only an equal name is compressed.
func suffixOf(asked, domain string) string { return asked[len(asked)-len(domain)-1:] }

// soa has no name but that of the zone, to keep negative answers small.
func (z *zone) soa(name string, ttl uint32) dns.RR {
	return &dns.SOA{
		Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeSOA, Class: dns.ClassINET, Ttl: ttl},
		Ns:  name, Mbox: name, Serial: z.serial, Refresh: 3600, Retry: 600, Expire: 86400, Minttl: noCaching,
	}
}

func emptyReply(q *dns.Msg) *dns.Msg {
	r := new(dns.Msg).SetReply(q)
	r.Compress = true
	if q.IsEdns0() != nil {
		r.SetEdns0(maxPacket, false)
	}
	return r
}

// truncatedReply makes a resolver ask again over TCP, where its address cannot be forged.
func truncatedReply(q *dns.Msg) *dns.Msg {
	r := emptyReply(q)
	r.Truncated = true
	return r
}

// packDatagram returns an answer for UDP, or nil if none is small enough. size is that of the query.
func packDatagram(q, r *dns.Msg, size int) []byte {
	limit := dns.MinMsgSize
	if edns := q.IsEdns0(); edns != nil {
		limit = max(limit, min(int(edns.UDPSize()), maxPacket))
	}
	for _, reply := range []*dns.Msg{r, truncatedReply(q)} {
		if b, err := reply.Pack(); err == nil && len(b) <= min(limit, maxGain*size) {
			return b
		}
	}
	return nil
}
