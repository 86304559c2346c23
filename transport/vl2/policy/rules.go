package policy

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"sort"

	"go4.org/netipx"

	"github.com/rootd/rootd/transport/vl2"
)

// Clients evaluate the matches before an action from left to right, without brackets. So only the first ones can be alternatives, and those
// are the senders. A set of addresses or of ports is written without "or": inside its outer bounds, and in none of its gaps.

// RulesOf returns the rules of a device or of the root. If they are more than a client takes, it leaves out the sentences from some line
// on, so that the device accepts less than the policy says. unfit is then the first of them.
func (a *ACL) RulesOf(d *Device) (rules []vl2.Rule, unfit *Entry) {
	if a.level5 != nil {
		return a.level5.Rules, nil
	}
	if rules, fits := a.build(a.Entries, d); fits {
		return rules, nil
	}
	var fitting []vl2.Rule
	count := sort.Search(len(a.Entries), func(count int) bool {
		rules, fits := a.build(a.Entries[:count], d)
		if fits {
			fitting = rules
		}
		return !fits
	})
	if fitting == nil {
		return []vl2.Rule{drop}, &a.Entries[0]
	}
	return fitting, &a.Entries[count-1]
}

// shape returns the same text for devices whose rules have the same size.
func (a *ACL) shape(d *Device) string {
	if a.Network.IsGateway(d) {
		return "device " + d.Address.String()
	}
	return string(rune(len(a.Network.ipv6AddressesOf(d)))) + a.Party(Endpoint{Device: d}).Roles()
}

// version is a version of IP. Its zero value stands for both.
type version uint8

const (
	ipv4 version = 4
	ipv6 version = 6
)

func versionOf(ip netip.Addr) version {
	if ip.Is4() {
		return ipv4
	}
	return ipv6
}

// term is a list of matches that must all hold.
type term struct {
	version version // of the frames for which it can hold
	matches []vl2.Rule
}

func allOf(v version, matches ...vl2.Rule) term { return term{v, matches} }

// program is the rules of one device while they are built.
type program struct {
	network *Network
	hasIPv6 bool
	rules   []vl2.Rule
}

func (p *program) full() bool { return len(p.rules) > vl2.MaxRules }

func (p *program) add(parts ...[]vl2.Rule) {
	if p.full() {
		return
	}
	for _, part := range parts {
		p.rules = append(p.rules, part...)
	}
}

// usualRules is enough for a device that a few sentences are about.
const usualRules = 96

func list(rules ...vl2.Rule) []vl2.Rule { return rules }

func (a *ACL) build(entries []Entry, d *Device) (_ []vl2.Rule, fits bool) {
	permits, ok := permitsOf(entries, subjectOf(d))
	if !ok {
		return nil, false
	}
	n := a.Network
	p := &program{network: n, hasIPv6: slices.ContainsFunc(n.Subnets, func(s netip.Prefix) bool { return s.Addr().Is6() })}
	p.rules = make([]vl2.Rule, 0, usualRules)
	routed := slices.DeleteFunc(slices.Clone(permits), func(p permit) bool { return !p.routed })
	own := slices.DeleteFunc(permits, func(p permit) bool { return p.routed })
	p.outbound(d, n.IsGateway(d))
	p.linkLayer()
	if len(routed) > 0 {
		p.section(routed, true)
	}
	for _, v := range p.versions() { // the right to reach a gateway is not one to reach what is behind it
		p.add(p.leaving(v), list(drop))
	}
	p.section(own, false)
	p.add(list(drop)) // or clients would go on with the capabilities that they remember from earlier rules
	return p.rules, !p.full()
}

func (p *program) versions() []version {
	if p.hasIPv6 {
		return []version{ipv4, ipv6}
	}
	return []version{ipv4}
}

// mostOwnAddresses limits the rules that compare the source of a solicitation with the addresses of the device.
const mostOwnAddresses = 16

func (n *Network) ipv6AddressesOf(d *Device) []netip.Addr {
	all := slices.DeleteFunc(slices.Clone(d.Addresses), netip.Addr.Is4)
	for _, compute := range n.computed {
		all = append(all, compute(d.Address).Addr())
	}
	return all
}

// outbound lets a device send from its own addresses.
func (p *program) outbound(d *Device, isGateway bool) {
	// A certificate names only single addresses. The receiver takes all of 6PLANE for owned, so only the sender needs this rule.
	if own := p.network.rangeOf(d); own.IsValid() {
		p.add(list(sender.in(own), outbound, accept))
	}
	// Clients take every solicitation for authentic, so only the sender can compare its source with the addresses that it has.
	if own := p.network.ipv6AddressesOf(d); p.hasIPv6 && !d.Root && len(own) <= mostOwnAddresses {
		foreign := list(outbound, isSolicitation, not(sender.in(linkLocalIPv6)), not(sender.in(netip.MustParsePrefix("::/128"))))
		for _, ip := range own {
			foreign = append(foreign, not(sender.in(netip.PrefixFrom(ip, ip.BitLen()))))
		}
		p.add(list(etherType(etherIPv6)), foreign, list(drop))
	}
	if !isGateway {
		p.add(list(outbound, not(ownsSource), drop))
	}
	p.add(list(outbound, accept))
}

// linkLayer accepts ARP, and drops what is not IP or falsifies neighbour discovery.
func (p *program) linkLayer() {
	p.add(list(etherType(etherARP), ownsSource, accept))
	if !p.hasIPv6 {
		p.add(list(not(etherType(etherIPv4)), drop))
		return
	}
	p.add(list(not(etherType(etherIPv4)), not(etherType(etherIPv6)), drop))
	// Behind an extension header, clients check the source of an advertisement instead of the address that it announces.
	p.add(either(isSolicitation, isAdvertisement), list(etherType(etherIPv6), not(icmpv6IsFirst), drop))
	p.add(list(isAdvertisement, etherType(etherIPv6), not(ownsSource), drop))
}

// leaving matches the packets whose destination is outside of the network.
func (p *program) leaving(v version) []vl2.Rule {
	matches := list(v.match())
	for _, inside := range slices.Concat(p.network.Subnets, neverRouted) {
		if versionOf(inside.Addr()) == v {
			matches = append(matches, not(receiver.in(inside)))
		}
	}
	return matches
}

func (v version) match() vl2.Rule {
	if v == ipv4 {
		return etherType(etherIPv4)
	}
	return etherType(etherIPv6)
}

// section adds the permits for the hosts behind a gateway, or those for the device itself. Between them, it drops the frames that the
// later permits would misread, so that each of these needs few matches.
func (p *program) section(permits []permit, routed bool) {
	has := func(purposes ...purpose) bool {
		return slices.ContainsFunc(permits, func(q permit) bool { return slices.Contains(purposes, q.purpose) })
	}
	acceptAll := func(purposes ...purpose) {
		for i := range permits {
			if slices.Contains(purposes, permits[i].purpose) {
				p.permit(&permits[i])
			}
		}
	}
	dropAll := func(unwanted ...term) {
		for _, t := range unwanted {
			p.guard(t, routed)
		}
	}
	acceptAll(anyFrame, laterFragments, largeAnswers)
	dropAll(unreadableFragments)
	if !routed {
		p.add(either(icmpErrors...), list(ownsSource, accept))
		if p.hasIPv6 {
			p.add(list(isAdvertisement, etherType(etherIPv6), accept))
		}
	}
	acceptAll(solicitations, errorReports, pingReplies)
	if has(requests, answers) {
		dropAll(otherProtocols)
	}
	if slices.ContainsFunc(permits, func(q permit) bool { return q.ports.ping }) {
		dropAll(otherICMPv4, otherICMPv6)
	}
	acceptAll(requests)
	if has(answers) {
		dropAll(notAnswers)
	}
	acceptAll(answers)
}

// guard drops the frames for which a term holds. With routed, it leaves those for the device itself to the next section.
func (p *program) guard(unwanted term, routed bool) {
	if unwanted.version == ipv6 && !p.hasIPv6 {
		return
	}
	if !routed {
		p.add(unwanted.matches, list(drop))
		return
	}
	for _, v := range p.versions() {
		if unwanted.version == 0 || unwanted.version == v {
			p.add(unwanted.matches, p.leaving(v), list(drop))
		}
	}
}

// permit adds one list of rules for each combination of the terms of a permit.
func (p *program) permit(q *permit) {
	if p.full() || len(q.oneOf) == 0 {
		return
	}
	var who []vl2.Rule
	for _, id := range q.oneOf {
		who = append(who, id.match())
	}
	who = either(who...)
	for _, id := range q.also {
		if id != (identity{}) {
			who = append(who, id.match())
		}
	}
	if !q.isGateway {
		who = append(who, ownsSource)
	}
	from := q.sources
	if q.purpose == laterFragments && q.isGateway { // they are harmless, so the shorter list will do
		if routed := p.network.Routed(); len(routed.Ranges()) < len(from.Ranges()) {
			from = routed
		}
	}
	sources, destinations := sender.addressTerms(from), receiver.addressTerms(q.destinations)
	for _, content := range q.contents() {
		for _, from := range sources {
			for _, to := range destinations {
				versions := []version{content.version, from.version, to.version}
				isIPv6 := slices.Contains(versions, ipv6)
				if !isIPv6 || p.hasIPv6 && !slices.Contains(versions, ipv4) {
					p.add(who, from.matches, to.matches, content.matches, list(accept))
				}
			}
			if p.full() {
				return
			}
		}
	}
}

// contents returns terms of which one holds for the frames that a permit is about.
func (q *permit) contents() []term {
	switch q.purpose {
	case anyFrame:
		return []term{{}}
	case solicitations:
		return []term{allOf(ipv6, isSolicitation, etherType(etherIPv6))}
	case laterFragments:
		return []term{allOf(ipv4, etherType(etherIPv4), isLaterFragment, not(isTCP))}
	case largeAnswers:
		return answerFragmentsIPv6
	case errorReports:
		return []term{allOf(0, icmp(3)...), allOf(ipv4, icmp(11)...), allOf(ipv6, icmp(1)...), allOf(ipv6, icmp(2)...)}
	case pingReplies:
		return []term{allOf(ipv4, icmp(0)...), allOf(ipv6, icmp(129)...)}
	case requests:
		return receiver.portTerms(q.ports)
	default:
		return sender.portTerms(q.ports)
	}
}

// portTerms returns terms of which one holds for some ports. All frames but those of TCP and UDP must have been dropped, except for ping.
func (e end) portTerms(ports PortSet) []term {
	switch {
	case slices.Equal(ports.tcp, ports.udp):
		return []term{{matches: e.portMatches(ports.tcp, ports.ping)}}
	case len(ports.udp) == 0:
		return []term{{matches: append(e.portMatches(ports.tcp, ports.ping), not(isUDP))}}
	case len(ports.tcp) == 0:
		return []term{{matches: append(e.portMatches(ports.udp, ports.ping), not(isTCP))}}
	}
	return slices.Concat(e.portTerms(PortSet{tcp: ports.tcp, ping: ports.ping}), e.portTerms(PortSet{udp: ports.udp}))
}

// portMatches holds for some ports. A ping has no port, so it lies in no gap, and not inside the outer bounds.
func (e end) portMatches(ports spans, orPing bool) (matches []vl2.Rule) {
	in := func(s span) vl2.Rule { return vl2.Rule{Type: e.port, From: uint64(s.first), To: uint64(s.last)} }
	gaps := ports.gaps()
	if !orPing {
		bounds := span{ports[0].first, ports[len(ports)-1].last}
		matches, gaps = list(in(bounds)), spans{bounds}.minus(ports)
	}
	for _, gap := range gaps {
		matches = append(matches, not(in(gap)))
	}
	return matches
}

// addressTerms returns terms of which one holds for some addresses. nil stands for all.
func (e end) addressTerms(set *netipx.IPSet) (terms []term) {
	if set == nil {
		return []term{{}}
	}
	ranges := set.Ranges()
	split := sort.Search(len(ranges), func(i int) bool { return ranges[i].From().Is6() })
	if split > 0 {
		terms = append(terms, e.ipv4Term(ranges[:split]))
	}
	if split < len(ranges) {
		terms = append(terms, e.ipv6Terms(ranges[split:])...)
	}
	return terms
}

func (e end) ipv4Term(ranges []netipx.IPRange) term {
	if prefix, ok := ranges[0].Prefix(); ok && len(ranges) == 1 {
		return allOf(ipv4, e.in(prefix))
	}
	offset := uint16(ipv4Destination)
	if e == sender {
		offset = ipv4Source
	}
	between := func(first, last netip.Addr) vl2.Rule {
		return numberAt(offset, 32, uint64(binary.BigEndian.Uint32(first.AsSlice())), uint64(binary.BigEndian.Uint32(last.AsSlice())))
	}
	matches := list(etherType(etherIPv4), between(ranges[0].From(), ranges[len(ranges)-1].To()))
	for i := range ranges[1:] {
		matches = append(matches, not(between(ranges[i].To().Next(), ranges[i+1].From().Prev())))
	}
	return term{ipv4, matches}
}

// ipv6Terms uses prefixes, because a range of integers is at most 32 bits wide. It takes the outer prefix without its gaps if that is
// shorter than a term for each prefix.
func (e end) ipv6Terms(ranges []netipx.IPRange) (terms []term) {
	const rulesPerTerm = 5 // about what each further term repeats
	var prefixes []netip.Prefix
	for _, r := range ranges {
		prefixes = r.AppendPrefixes(prefixes)
		if len(prefixes) > math.MaxUint16 { // they are too many either way
			break
		}
	}
	outer := prefixes[0]
	for !outer.Contains(ranges[len(ranges)-1].To()) {
		outer = netip.PrefixFrom(outer.Addr(), outer.Bits()-1).Masked()
	}
	matches := list(e.in(outer))
	most := min(rulesPerTerm*len(prefixes), vl2.MaxRules)
	for _, gap := range minus(setOf(outer), setOf(prefixes...)).Ranges() {
		for _, p := range gap.Prefixes() {
			matches = append(matches, not(e.in(p)))
		}
		if len(matches) > most {
			break
		}
	}
	if len(matches) <= most {
		return []term{{ipv6, matches}}
	}
	for _, p := range prefixes[:min(len(prefixes), vl2.MaxRules)] { // so many already overflow
		terms = append(terms, allOf(ipv6, e.in(p)))
	}
	return terms
}
