package portal

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
)

// server is where a member serves the pages. An address is invalid if the member lacks that family.
type server struct {
	name   string
	v4, v6 netip.AddrPort
}

// Links returns the ways to a path, the best first: the name while it has a valid certificate, this member, the others. If
// this member cannot fetch the pages by their name, but at its address, the name comes last.
func (p *Portal) Links(path string) (all []install.Link, err error) {
	key, err := p.pinned()
	if err != nil {
		return nil, err
	}
	for _, s := range append([]server{p.ownServer()}, p.otherServers()...) {
		all = append(all, s.links(path, key.pin)...)
	}
	r := p.lastReach()
	if name, ok := p.nameLink(r.ownKey); ok {
		name.URL += path
		all = withName(all, name, r.nameFails() && r.address != nil && r.address.err == nil)
	}
	if len(all) == 0 {
		return nil, admin.Refuse("", "devices cannot reach this member by HTTPS: it has no TCP port for them",
			"free port 443, or set another one in tcp.listen; behind a web server, see rootctl portal set --help")
	}
	return all, nil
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
	notes := missingFamily(p.ownServer(), p.otherServers())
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
	s := server{name: p.o.Cluster.Name(), v6: p.o.ListensIPv6()}
	if at := p.o.Listens(); at.Addr().Is4() {
		s.v4 = at
	}
	return s
}

// otherServers returns the other members. The log does not have their TCP ports, so it assumes the port of this member.
func (p *Portal) otherServers() (all []server) {
	own := p.o.Listens()
	if !own.IsValid() {
		return nil
	}
	members := p.state().Members
	for i := range members {
		if m := &members[i]; m.ID != p.o.Cluster.ID() {
			all = append(all, serverAt(m.Name, m.Endpoints, own.Port()))
		}
	}
	return all
}

// serverAt returns a server at the first endpoint of each family.
func serverAt(name string, endpoints []netip.AddrPort, port uint16) server {
	s := server{name: name}
	for _, e := range slices.Backward(endpoints) {
		if at := netip.AddrPortFrom(e.Addr(), port); e.Addr().Is4() {
			s.v4 = at
		} else {
			s.v6 = at
		}
	}
	return s
}

// links returns one link for both families, or one for each if their ports differ.
func (s server) links(path, pin string) (all []install.Link) {
	for _, at := range []netip.AddrPort{s.v4, s.v6} {
		if at.IsValid() {
			all = append(all, install.Link{URL: "https://" + strings.TrimSuffix(at.String(), ":443") + path, Pin: pin})
		}
	}
	if len(all) == 2 && s.v4.Port() == s.v6.Port() {
		all[0].IPv6 = s.v6.Addr()
		return all[:1]
	}
	return all
}

// missingFamily returns a note if the cluster has an address family in which the line of this member does not work. The line names no
// other member, because another program may have port 443 there.
func missingFamily(own server, others []server) (notes []string) {
	if own.v4.IsValid() && own.v6.IsValid() && own.v4.Port() != own.v6.Port() {
		return []string{"a device that has only IPv6 cannot use this invitation: give both families the same port in tcp.listen"}
	}
	const note = "a device that has only %s cannot use this invitation: make one at member %s"
	for _, other := range others {
		switch {
		case other.v6.IsValid() && !own.v6.IsValid():
			return []string{fmt.Sprintf(note, "IPv6", other.name)}
		case other.v4.IsValid() && !own.v4.IsValid():
			return []string{fmt.Sprintf(note, "IPv4", other.name)}
		}
	}
	return nil
}
