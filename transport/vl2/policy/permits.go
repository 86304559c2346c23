package policy

import (
	"encoding/binary"
	"slices"

	"go4.org/netipx"
)

// Only the receiver of a frame judges it. The receiver knows its own roles from its configuration, and the sender shows its tags before
// its first frame after each change. A sender would have to judge by the tags that it remembers of the receiver, and those stay old for as
// long as the receiver is silent.

// purpose is a kind of frames that a device accepts from a peer. The rules have them in this order: see [program.section].
type purpose uint8

const (
	anyFrame       purpose = iota // a sentence without ports
	solicitations                 // neighbour discovery in IPv6
	laterFragments                // of UDP and ICMP in IPv4; they are of no use without a first one that passes
	largeAnswers                  // fragments in IPv6, for a sentence without ports
	errorReports                  // of ICMP
	pingReplies
	requests // to the ports of a sentence
	answers  // from the ports of a sentence
)

// peer is a group of senders.
type peer struct {
	oneOf []identity
	also  [2]identity // those that are not zero
	// A gateway relays frames from any source address that sources has. Other senders must own their address.
	isGateway bool
	sources   *netipx.IPSet // nil: any
}

// permit lets a device accept frames from a peer.
type permit struct {
	purpose purpose
	peer
	ports        PortSet
	destinations *netipx.IPSet // nil: the device itself
	routed       bool          // the destinations lie behind the device
}

// place is where a device stands on one side of a sentence: as itself, as the root with some services, or as a gateway.
type place struct {
	addresses *netipx.IPSet // nil: as itself
	routed    bool
}

func (s *Side) placesOf(d subject) (all []place) {
	if s.hasDevice(d) {
		all = append(all, place{})
	}
	if d.Root && !isEmpty(s.services) {
		all = append(all, place{addresses: s.services})
	}
	for i := range s.regions {
		if t := &s.regions[i]; s.isGateway(d, t) {
			all = append(all, place{t.hosts, true})
		}
	}
	return all
}

func (s *Side) peers() (all []peer) {
	if len(s.devices) > 0 {
		all = append(all, peer{oneOf: s.devices})
	}
	if !isEmpty(s.services) {
		all = append(all, peer{oneOf: []identity{{tag: rootMark.Tag}}, sources: s.services})
	}
	for i := range s.regions {
		t := &s.regions[i]
		all = append(all, peer{oneOf: t.gateways.identities(), also: [2]identity{s.through}, isGateway: true, sources: t.hosts})
	}
	return all
}

// maxPermits bounds the work for a device whose rules are far too many anyway.
const maxPermits = 20_000

// permitList collects the permits of one device.
type permitList struct{ all []permit }

// permitsOf returns what some entries let a device accept. ok is false if they are too many to join.
func permitsOf(entries []Entry, d subject) (_ []permit, ok bool) {
	var list permitList
	person := personOf(d.Owner)
	for i := range entries {
		e := &entries[i]
		for _, at := range e.To.placesOf(d) {
			list.addRequests(e.Ports, e.From.peers(), at)
		}
		for _, at := range e.From.placesOf(d) {
			list.addAnswers(e.Ports, e.To.peers(), at)
		}
		if e.To.own && person != "" {
			owner := ownerMarks(person)
			list.addRequests(e.Ports, []peer{{oneOf: e.From.devices, also: owner}}, place{})
			if e.From.hasDevice(d) {
				list.addAnswers(e.Ports, []peer{{oneOf: owner[:1], also: [2]identity{owner[1]}}}, place{})
			}
		}
		if list.full() {
			return nil, false
		}
	}
	return join(list.all), true
}

func (l *permitList) full() bool { return len(l.all) > maxPermits }

func (l *permitList) add(why purpose, from peer, ports PortSet, at place) {
	if !l.full() {
		l.all = append(l.all, permit{why, from, ports, at.addresses, at.routed})
	}
}

func (l *permitList) addRequests(ports PortSet, senders []peer, at place) {
	for _, from := range senders {
		l.addUpkeep(from, at)
		if ports.other {
			l.add(anyFrame, from, PortSet{}, at)
			continue
		}
		l.add(requests, from, ports, at)
		if len(ports.udp) > 0 || ports.ping {
			l.add(laterFragments, from, PortSet{}, at)
		}
	}
}

func (l *permitList) addAnswers(ports PortSet, targets []peer, at place) {
	for _, from := range targets {
		l.addUpkeep(from, at)
		if len(ports.tcp)+len(ports.udp) > 0 {
			l.add(answers, from, PortSet{tcp: ports.tcp, udp: ports.udp}, at)
		}
		if ports.ping {
			l.add(pingReplies, from, PortSet{}, at)
		}
		if len(ports.udp) > 0 || ports.ping {
			l.add(laterFragments, from, PortSet{}, at)
		}
		if ports.other {
			l.add(largeAnswers, from, PortSet{}, at)
		}
		if at.routed && !from.isGateway { // a device accepts the errors of all others only for itself
			l.add(errorReports, from, PortSet{}, at)
		}
	}
}

// addUpkeep adds what a peer needs in either direction.
func (l *permitList) addUpkeep(from peer, at place) {
	anySource := peer{oneOf: from.oneOf, also: from.also, isGateway: true}
	l.add(solicitations, anySource, PortSet{}, place{})
	if from.isGateway { // routers on the way report the MTU of a path from their own addresses
		l.add(errorReports, anySource, PortSet{}, at)
	}
}

// The parts of a permit that [join] unites.
type parts uint8

const (
	portsPart parts = 1 << iota
	sendersPart
	sourcesPart
	destinationsPart
)

// join unites the permits that differ in one part only, which accepts the same frames with fewer rules. Later fragments are harmless by
// themselves, so their permits are united in all parts at once.
func join(all []permit) []permit {
	for _, part := range []parts{portsPart, sendersPart, sourcesPart, destinationsPart} {
		groups, byKey := make([][]permit, 0, len(all)), make(map[string]int, len(all))
		for i := range all {
			key := all[i].keyWithout(part)
			if at, ok := byKey[key]; ok {
				groups[at] = append(groups[at], all[i])
				continue
			}
			byKey[key] = len(groups)
			groups = append(groups, all[i:i+1:i+1])
		}
		all = make([]permit, 0, len(groups))
		for _, group := range groups {
			all = append(all, unite(group))
		}
	}
	return all
}

func (p *permit) keyWithout(ignored parts) string {
	if p.purpose == laterFragments {
		ignored = portsPart | sendersPart | sourcesPart | destinationsPart
	}
	key := append(make([]byte, 0, 128), byte(p.purpose))
	key = appendFlags(key, p.isGateway, p.routed, p.sources == nil, p.destinations == nil)
	key = appendIdentities(key, p.also[:])
	if ignored&portsPart == 0 {
		key = appendFlags(appendSpans(appendSpans(key, p.ports.tcp), p.ports.udp), p.ports.ping, p.ports.other)
	}
	if ignored&sendersPart == 0 {
		key = appendIdentities(key, p.oneOf)
	}
	if ignored&sourcesPart == 0 {
		key = appendSet(key, p.sources)
	}
	if ignored&destinationsPart == 0 {
		key = appendSet(key, p.destinations)
	}
	return string(key)
}

func appendFlags(key []byte, flags ...bool) []byte {
	var bits byte
	for i, isSet := range flags {
		if isSet {
			bits |= 1 << i
		}
	}
	return append(key, bits)
}

func appendSpans(key []byte, all spans) []byte {
	key = binary.AppendUvarint(key, uint64(len(all)))
	for _, s := range all {
		key = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(key, s.first), s.last)
	}
	return key
}

func appendIdentities(key []byte, all []identity) []byte {
	key = binary.AppendUvarint(key, uint64(len(all)))
	for _, id := range all {
		key = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(id.address.Append(key), id.tag.ID), id.tag.Value)
	}
	return key
}

func appendSet(key []byte, set *netipx.IPSet) []byte {
	key = append(key, '|')
	if set != nil {
		for _, r := range set.Ranges() {
			key = append(r.AppendTo(key), ' ')
		}
	}
	return key
}

func unite(group []permit) permit {
	p := group[0]
	p.oneOf = nil
	var sources, destinations []*netipx.IPSet
	for i := range group {
		p.ports = p.ports.Union(group[i].ports)
		p.oneOf = append(p.oneOf, group[i].oneOf...)
		if !slices.Contains(sources, group[i].sources) {
			sources = append(sources, group[i].sources)
		}
		if !slices.Contains(destinations, group[i].destinations) {
			destinations = append(destinations, group[i].destinations)
		}
	}
	slices.SortFunc(p.oneOf, compareIdentities)
	p.oneOf = slices.Compact(p.oneOf)
	if everybody, root := (identity{tag: deviceMark.Tag}), (identity{tag: rootMark.Tag}); slices.Contains(p.oneOf, everybody) {
		p.oneOf = slices.DeleteFunc(p.oneOf, func(id identity) bool { return id != everybody && id != root })
	}
	if len(sources) > 1 {
		p.sources = union(sources...)
	}
	if len(destinations) > 1 {
		p.destinations = union(destinations...)
	}
	return p
}
