package policy

import (
	"math"
	"net/netip"
	"slices"

	"go4.org/netipx"
)

// Endpoint is one end of a connection: a device, a service, or a host behind a gateway.
type Endpoint struct {
	Device  *Device    // with Host, its gateway; nil: any gateway of the host
	Service netip.Addr // the address of a service
	Host    netip.Addr
}

// Party is what the entries of an [ACL] say about an endpoint.
type Party struct {
	roles []Role // in each entry
	owner string // "": it has none, or no entry asks for it
}

// receivesFromOwn is the role of a device that the other devices of its owner may reach.
const receivesFromOwn = Receives << 1

// Party returns the roles of an endpoint.
func (a *ACL) Party(at Endpoint) *Party {
	p := &Party{roles: make([]Role, len(a.Entries))}
	var who subject
	if at.Device != nil {
		who = subjectOf(at.Device)
	}
	isDevice := !at.Service.IsValid() && !at.Host.IsValid()
	if isDevice && a.hasOwn {
		p.owner = personOf(at.Device.Owner)
	}
	has := func(s *Side) bool {
		switch {
		case isDevice:
			return s.hasDevice(who)
		case at.Service.IsValid():
			return s.services.Contains(at.Service)
		}
		return s.hasHost(at.Host, who)
	}
	for i := range a.Entries {
		e := &a.Entries[i]
		if has(&e.From) {
			p.roles[i] |= Sends
		}
		if has(&e.To) {
			p.roles[i] |= Receives
		}
		if e.To.own && p.owner != "" {
			p.roles[i] |= receivesFromOwn
		}
	}
	return p
}

func (s *Side) hasDevice(d subject) bool { return !d.Root && d.isIn(s.Words) && !d.isIn(s.Except) }

func (s *Side) hasHost(ip netip.Addr, gateway subject) bool {
	return slices.ContainsFunc(s.regions, func(t territory) bool {
		return t.hosts.Contains(ip) && (gateway.Device == nil || s.isGateway(gateway, &t))
	})
}

func (s *Side) isGateway(d subject, of *territory) bool {
	return of.gateways.leadsThrough(d.Device) && (len(s.Through) == 0 || d.isIn(s.Through))
}

// Roles returns the same text for parties that the entries treat alike, except for their owners.
func (p *Party) Roles() string { return string(p.roles) }

// Owner returns the owner as far as it matters: it is empty unless an entry is about the sender's own devices.
func (p *Party) Owner() string { return p.owner }

// Plays reports whether the party has a role in the entry with an index.
func (p *Party) Plays(entry int, role Role) bool { return p.roles[entry]&role != 0 }

// Applies reports whether the entry with an index is about connections from one party to another.
func Applies(entry int, from, to *Party) bool {
	isOwn := to.Plays(entry, receivesFromOwn) && from.owner == to.owner
	return from.Plays(entry, Sends) && (to.Plays(entry, Receives) || isOwn)
}

// Granted returns the ports on which the sentences let one party open connections to another.
func (a *ACL) Granted(from, to *Party) (ports PortSet) {
	for i := range a.Entries {
		if Applies(i, from, to) {
			ports = ports.Union(a.Entries[i].Ports)
		}
	}
	return ports
}

// Connects reports whether a sentence lets one of two devices reach the other, or a host behind it. It is true for every sentence of
// feature level 5.
func (a *ACL) Connects(x, y *Device) bool {
	px, py := a.partyWithHosts(x), a.partyWithHosts(y)
	for i := range a.Entries {
		if a.level5 != nil || Applies(i, px, py) || Applies(i, py, px) {
			return true
		}
	}
	return false
}

// partyWithHosts returns the roles of a device together with those of the hosts behind it.
func (a *ACL) partyWithHosts(d *Device) *Party {
	p, who := a.Party(Endpoint{Device: d}), subjectOf(d)
	for i := range a.Entries {
		if len(a.Entries[i].From.placesOf(who)) > 0 {
			p.roles[i] |= Sends
		}
		if len(a.Entries[i].To.placesOf(who)) > 0 {
			p.roles[i] |= Receives
		}
	}
	return p
}

// clientPort is a port from which systems open connections.
const clientPort = 50_000

var (
	fromClientPort = PortSetOf(Ports{UDP, clientPort, clientPort})
	udpAnswers     = PortSetOf(Ports{UDP, uint16(toClientPort.From), math.MaxUint16})
)

// Passage is why some ports are open.
type Passage struct {
	Entry  *Entry
	Ports  PortSet
	Answer bool // the sentence is for the other direction, and rules without state take these datagrams for its answers
}

// Passages returns why the first packets of connections to some ports pass, and the ports on which they are dropped.
func (a *ACL) Passages(from, to *Party, ports PortSet) (open []Passage, closed PortSet) {
	closed = ports
	add := func(p Passage) {
		p.Ports = p.Ports.Intersect(closed)
		if !p.Ports.Empty() {
			open, closed = append(open, p), closed.Minus(p.Ports)
		}
	}
	for i := range a.Entries {
		if e := &a.Entries[i]; Applies(i, from, to) {
			add(Passage{Entry: e, Ports: e.Ports})
		}
	}
	for i := range a.Entries {
		if e := &a.Entries[i]; Applies(i, to, from) && e.Ports.Contains(fromClientPort) {
			add(Passage{Entry: e, Ports: udpAnswers, Answer: true})
		}
	}
	return open, closed
}

// String returns the sentence with its line.
func (p *Passage) String() string {
	if p.Answer {
		return "it can be an answer for " + p.Entry.String()
	}
	return p.Entry.String()
}

// Cuts returns ranges at whose edges the roles of a host can change: see [Divide].
func (a *ACL) Cuts() (all []netipx.IPRange) {
	for i := range a.Entries {
		e := &a.Entries[i]
		for _, t := range slices.Concat(e.From.regions, e.To.regions) {
			all = append(all, t.hosts.Ranges()...)
		}
	}
	for i := range a.Network.Routes {
		all = append(all, netipx.RangeOfPrefix(a.Network.Routes[i].Target))
	}
	return all
}

// NamesGateways reports whether an entry says through which gateway its hosts are reached.
func (a *ACL) NamesGateways() bool {
	return slices.ContainsFunc(a.Entries, func(e Entry) bool { return len(e.To.Through) > 0 })
}

// LeadsToService reports whether a sentence has the service with an address among its targets. It is true for a policy of feature level 5.
func (a *ACL) LeadsToService(ip netip.Addr) bool {
	return a.level5 != nil || slices.ContainsFunc(a.Entries, func(e Entry) bool { return e.To.services.Contains(ip) })
}

// HasHostIn reports whether a sentence has a machine of a range behind a gateway, on either side. It is true for a policy of feature
// level 5.
func (a *ACL) HasHostIn(target netip.Prefix) bool {
	overlaps := func(t territory) bool { return t.hosts.OverlapsPrefix(target) }
	return a.level5 != nil || slices.ContainsFunc(a.Entries, func(e Entry) bool {
		return slices.ContainsFunc(e.From.regions, overlaps) || slices.ContainsFunc(e.To.regions, overlaps)
	})
}
