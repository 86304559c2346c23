package portal

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
)

// server is where a member serves the pages. An address is invalid if the member lacks that family.
type server struct {
	v4, v6 netip.AddrPort
	more   []netip.AddrPort // its further endpoints, such as that in its LAN
	former netip.AddrPort   // the endpoint that v4 has replaced: see [server.moveTo]
	gone   netip.Addr       // an address of its endpoints that it has lost
	down   bool
}

// Links returns the ways to a path, the best first: the name while it has a valid certificate, this member, the others. If
// this member cannot fetch the pages by their name, but at its address, the name comes last.
func (p *Portal) Links(path string) (all []install.Link, err error) {
	key, err := p.pinned()
	if err != nil {
		return nil, err
	}
	own := p.ownServer()
	all = linksOf(append([]server{own}, p.otherServers()...), path, key.pin)
	r := p.lastReach()
	if name, ok := p.nameLink(r.ownKey); ok {
		name.URL += path
		all = withName(all, name, r.nameFails() && r.address != nil && r.address.err == nil)
	}
	if len(all) == 0 && own.gone.IsValid() {
		return nil, admin.Refuse("", fmt.Sprintf("devices cannot reach this server: it no longer has its address %s", own.gone),
			"set the new one in endpoints, and restart rootd")
	}
	if len(all) == 0 {
		return nil, admin.Refuse("", "devices cannot reach this server by HTTPS: it has no TCP port for them",
			"free port 443, or set another one in tcp.listen; behind a web server, see rootctl portal set --help")
	}
	return all, nil
}

// linksOf returns the links of all servers, those that are down last. An install command may have room for only the first few. So the
// second link of a server comes beside the first of the next one: neither many endpoints nor many members push out the other.
func linksOf(servers []server, path, pin string) (all []install.Link) {
	var up, down [][]install.Link
	for _, s := range servers {
		if s.down {
			down = append(down, s.links(path, pin))
		} else {
			up = append(up, s.links(path, pin))
		}
	}
	for _, l := range slices.Concat(diagonals(up), diagonals(down)) {
		if !slices.Contains(all, l) { // members behind one router have the same address
			all = append(all, l)
		}
	}
	return all
}

// diagonals returns the cells in the order of the sum of their row and column.
func diagonals(rows [][]install.Link) []install.Link {
	var bySum [][]install.Link
	for i, row := range rows {
		for j, l := range row {
			for len(bySum) <= i+j {
				bySum = append(bySum, nil)
			}
			bySum[i+j] = append(bySum[i+j], l)
		}
	}
	return slices.Concat(bySum...)
}

// putFirst moves the link with a host to the front. The device has just reached that one, and would wait for each that it cannot reach.
func putFirst(links []install.Link, host string) []install.Link {
	for i, l := range links {
		if at := "://" + host + "/"; strings.Contains(l.URL, at) || strings.Contains(l.IPv6URL(), at) {
			return slices.Concat(links[i:i+1], links[:i], links[i+1:])
		}
	}
	return links
}

// withName adds the link with the name. That name may be the address of a member, whose link has the other family, too.
func withName(all []install.Link, name install.Link, last bool) []install.Link {
	if i := slices.IndexFunc(all, func(l install.Link) bool { return l.URL == name.URL && l.Pin == name.Pin }); i >= 0 {
		name = all[i]
		all = slices.Delete(all, i, i+1)
	}
	if last {
		return append(all, name)
	}
	return slices.Insert(all, 0, name)
}

// AddressNotes implements [admission.Pages].
func (p *Portal) AddressNotes() []string {
	own := p.ownServer()
	notes := append(own.moveNotes(), phoneNotes(own, p.otherServers())...)
	name, named := p.nameLink(p.lastReach().ownKey)
	switch {
	case !named || p.lastReach().nameFails():
		return append(notes, "a browser shows a certificate warning for this server until you give it a certificate: "+
			"rootctl portal set NAME|ADDRESS")
	case isAddress(name.URL) && p.pages().ACME != nil:
		return notes
	}
	return []string{"a browser shows a warning unless it trusts the certificate of " + hostOf(name.URL) + "; the install commands pin its key"}
}

func (p *Portal) ownServer() server {
	s := server{v6: p.o.ListensIPv6()}
	if at := p.o.Listens(); at.Addr().Is4() {
		s.v4 = at
	}
	s.addEndpoints(p.o.Cluster.Endpoints())
	if p.o.SeenAt != nil && p.o.BehindNAT(s.v4.Addr()) {
		s.moveTo(p.o.SeenAt())
	}
	if p.o.IsGone != nil {
		s.drop(p.o.IsGone)
	}
	return s
}

// drop removes the addresses that are gone.
func (s *server) drop(isGone func(netip.Addr) bool) {
	for _, at := range []*netip.AddrPort{&s.v4, &s.v6} {
		if at.IsValid() && isGone(at.Addr()) {
			s.gone, *at = at.Addr(), netip.AddrPort{}
		}
	}
	s.more = slices.DeleteFunc(s.more, func(at netip.AddrPort) bool { return isGone(at.Addr()) })
}

// moveTo puts the address first that the router of the server has now. The endpoint keeps a link, because a router may have several.
func (s *server) moveTo(now netip.Addr) {
	isPublic := func(ip netip.Addr) bool { return ip.Is4() && datadir.IsPublic(ip) }
	at := netip.AddrPortFrom(now, s.v4.Port())
	if isPublic(now) && isPublic(s.v4.Addr()) && at != s.v4 && !slices.Contains(s.more, at) {
		s.v4, s.former, s.more = at, s.v4, append(s.more, s.v4)
	}
}

// addEndpoints adds the further addresses of each family that the server has.
func (s *server) addEndpoints(endpoints []netip.AddrPort) {
	for _, e := range endpoints {
		first := s.v6
		if e.Addr().Is4() {
			first = s.v4
		}
		if at := netip.AddrPortFrom(e.Addr(), first.Port()); first.IsValid() && at != first && !slices.Contains(s.more, at) {
			s.more = append(s.more, at)
		}
	}
}

// otherServers returns the other members. The log does not have their TCP ports, so it assumes the port of this member.
func (p *Portal) otherServers() (all []server) {
	own := p.o.Listens()
	if !own.IsValid() {
		return nil
	}
	state := p.state()
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != p.o.Cluster.ID() {
			s := serverAt(m.Endpoints, own.Port())
			s.down = state.StatusOf(m.ID) != fsm.StatusUp
			all = append(all, s)
		}
	}
	return all
}

// serverAt returns a server at the addresses of some endpoints.
func serverAt(endpoints []netip.AddrPort, port uint16) server {
	var s server
	for _, e := range slices.Backward(endpoints) {
		if at := netip.AddrPortFrom(e.Addr(), port); e.Addr().Is4() {
			s.v4 = at
		} else {
			s.v6 = at
		}
	}
	s.addEndpoints(endpoints)
	return s
}

// links begins with one link for both families, or one for each if their ports differ. Each further address has its own.
func (s server) links(path, pin string) (all []install.Link) {
	for _, at := range append([]netip.AddrPort{s.v4, s.v6}, s.more...) {
		if at.IsValid() {
			all = append(all, install.Link{URL: "https://" + hostAt(at) + path, Pin: pin})
		}
	}
	if s.v4.IsValid() && s.v6.IsValid() && s.v4.Port() == s.v6.Port() {
		all[0].IPv6 = s.v6.Addr()
		return slices.Delete(all, 1, 2)
	}
	return all
}

func hostAt(at netip.AddrPort) string { return strings.TrimSuffix(at.String(), ":443") }

// moveNotes tells why the links do not begin with the endpoint of the server.
func (s server) moveNotes() []string {
	if !s.former.IsValid() {
		return nil
	}
	return []string{fmt.Sprintf("the link has %s, where the foreign roots see this server now, and not its endpoint %s; "+
		"it was not checked that the port is forwarded there", s.v4.Addr(), s.former.Addr())}
}

// phoneNotes names the addresses that some phones need. Unlike an install command, a link has only one address.
func phoneNotes(own server, others []server) []string {
	if i := slices.IndexFunc(own.more, func(at netip.AddrPort) bool { return at.Addr().IsPrivate() }); i >= 0 {
		return []string{"if a phone in the LAN of this server cannot open the link, replace its address with " + hostAt(own.more[i])}
	}
	if i := slices.IndexFunc(others, func(s server) bool { return s.v4.IsValid() && !s.down }); i >= 0 && !own.v4.IsValid() {
		return []string{"for a phone that has only IPv4, replace the address in the link with " + hostAt(others[i].v4)}
	}
	return nil
}
