package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Ports are the cluster port: TCP for Raft, calls and joining machines, UDP for packets between members.
type Ports struct {
	tcp      net.Listener
	udp      udp.Conn
	otherUDP udp.Conn // of the other address family; nil: none
}

// sockets returns the UDP sockets, that of the configured address first.
func (p *Ports) sockets() []udp.Conn {
	if p.otherUDP == nil {
		return []udp.Conn{p.udp}
	}
	return []udp.Conn{p.udp, p.otherUDP}
}

// Listen opens the cluster port. The wildcard address of either family stands for both.
func Listen(ctx context.Context, p *Platform, at netip.AddrPort) (*Ports, error) {
	l, err := p.ListenTCP(ctx, at.String())
	if err != nil {
		return nil, err
	}
	// Use the configured address family: Go reports [::] for a TCP listener on 0.0.0.0.
	at = netip.AddrPortFrom(at.Addr(), l.Addr().(*net.TCPAddr).AddrPort().Port())
	c, err := p.ListenUDP(at, udp.Options{})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	ports := &Ports{tcp: l, udp: c}
	if !at.Addr().IsUnspecified() {
		return ports, nil
	}
	other := netip.IPv4Unspecified()
	if at.Addr().Is4() {
		other = netip.IPv6Unspecified()
	}
	c, err = p.ListenUDP(netip.AddrPortFrom(other, at.Port()), udp.Options{})
	if err == nil { // the kernel may lack that family
		ports.otherUDP = c
	}
	return ports, nil
}

// Close closes the port.
func (p *Ports) Close() {
	_ = p.tcp.Close()
	for _, c := range p.sockets() {
		_ = c.Close()
	}
}

// guessAddress returns where other members may reach this one: where it listens, or the best address of the machine's interfaces.
func (p *Ports) guessAddress() string {
	at := p.udp.LocalAddr()
	at = netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
	if !at.Addr().IsUnspecified() {
		return at.String()
	}
	machine, err := datadir.ReadInterfaces()
	if err != nil {
		return at.String()
	}
	for _, c := range p.sockets() {
		guess, _ := datadir.GuessEndpoints([]netip.AddrPort{c.LocalAddr()}, machine.Lasting)
		if len(guess) > 0 {
			return guess[0].String()
		}
	}
	return at.String()
}

// Network is a member's connections to the others. It is nil without a cluster port.
type Network struct {
	id       table.MemberID
	fixed    bool                   // the address is configured
	address  atomic.Pointer[string] // host:port as others dial it
	joined   string                 // the address that this member joined with
	ports    *Ports
	router   *router
	keychain *pki.Keychain
	Mux      *mux.Mux
	Link     *link.Link
	raft     *replica.Transport
	receiver Receiver // takes what comes over the link; set before anything runs

	machine *[]netip.Addr                // at the last call of ObserveMachine
	lost    atomic.Pointer[[]netip.Addr] // addresses of this member that the machine had, and does not have now
}

// Address returns host and port at which other members reach this one.
func (n *Network) Address() string { return *n.address.Load() }

// setAddress notes the address at which another member reached this one, unless one is configured.
func (n *Network) setAddress(at string) {
	if !n.fixed {
		n.address.Store(&at)
	}
}

// candidates returns the addresses at which others may reach this member, the best first. The address of an interface can change while
// the process runs.
func (n *Network) candidates(s *fsm.State) []string {
	all := []string{n.Address()}
	if n.fixed {
		return all
	}
	all = appendNew(all, n.joined)
	if lost := n.lost.Load(); lost != nil { // others would keep the address at which they last reached this run
		all = slices.DeleteFunc(all, func(at string) bool { return slices.Contains(*lost, hostOf(at)) })
	}
	return appendNew(all, n.ports.guessAddress(), n.behindNAT(s))
}

// ObserveMachine takes the present addresses of the interfaces. If one is gone, this member closes the connections from it, and no longer
// offers it to the others. One goroutine may call it. n may be nil.
func (n *Network) ObserveMachine(now []netip.Addr) {
	if n == nil {
		return
	}
	var gone []netip.Addr
	if n.machine != nil {
		gone = *n.machine
	}
	if lost := n.lost.Load(); lost != nil {
		gone = slices.Concat(gone, *lost)
	}
	gone = slices.DeleteFunc(gone, func(a netip.Addr) bool { return slices.Contains(now, a) })
	if len(gone) > 0 {
		n.Mux.CutFrom(gone)
	}
	own := slices.DeleteFunc(gone, func(a netip.Addr) bool { return a != hostOf(n.Address()) && a != hostOf(n.joined) })
	n.lost.Store(&own)
	n.machine = new(slices.Clone(now))
}

// hostOf returns the IP address in host:port. It is invalid for a name.
func hostOf(address string) netip.Addr {
	at, _ := netip.ParseAddrPort(address)
	return at.Addr()
}

// behindNAT returns the cluster port at the public address of this member's endpoints, if its interfaces have only a private address.
// Most cloud providers map all ports of the public address to the private one. It returns "" if there is no such address.
func (n *Network) behindNAT(s *fsm.State) string {
	inside, err := netip.ParseAddrPort(n.ports.guessAddress())
	if n.fixed || err != nil {
		return ""
	}
	var endpoints []netip.AddrPort
	if me, ok := s.Member(n.id); ok {
		endpoints = me.Endpoints
	}
	if len(s.Members) == 1 { // the operator of a single root may have added the public address to the planet only
		endpoints = slices.Concat(endpoints, ownInPlanet(s, n.id))
	}
	return publicAddress(inside, endpoints)
}

// publicAddress returns the same port at the first public endpoint in the family of a private address, or "".
func publicAddress(inside netip.AddrPort, endpoints []netip.AddrPort) string {
	if !inside.Addr().IsGlobalUnicast() || datadir.IsPublic(inside.Addr()) {
		return ""
	}
	for _, e := range endpoints {
		if e.Addr().Is4() == inside.Addr().Is4() && datadir.IsPublic(e.Addr()) {
			return netip.AddrPortFrom(e.Addr(), inside.Port()).String()
		}
	}
	return ""
}

// appendNew appends the addresses that are not empty and not in the list yet.
func appendNew(list []string, addresses ...string) []string {
	for _, at := range addresses {
		if at != "" && !slices.Contains(list, at) {
			list = append(list, at)
		}
	}
	return list
}

// Receiver takes packets and messages that other members sent over the link.
type Receiver interface {
	Begin() // of a batch
	End()
	Deliver(peer vl1.Address, packet []byte)
	Message(from uint16, kind byte, body []byte)
}

func (n *Network) delivered(batch []link.Inbound) {
	n.receiver.Begin()
	defer n.receiver.End()
	for i := range batch {
		n.receiver.Deliver(vl1.Address(batch[i].Peer), batch[i].Payload)
	}
}

func (n *Network) notified(from uint16, kind byte, body []byte) {
	n.receiver.Begin()
	defer n.receiver.End()
	n.receiver.Message(from, kind, body)
}

// checkAddress returns an error if other machines could not dial this member's address.
func (n *Network) checkAddress(what string) error {
	if n == nil {
		return noClusterPort(what)
	}
	if err := join.CheckAddress(n.Address()); err != nil {
		return admin.Refuse(what, err.Error(), "set cluster.address to the host and port at which other machines reach this server's cluster port, and restart rootd")
	}
	return nil
}

// noClusterPort returns the error for commands that need a cluster port.
func noClusterPort(what string) error {
	return admin.Refuse(what, errAlone.Error(), "set cluster.listen and restart rootd")
}

// addresses returns where a new machine may reach the cluster: at this member, and at others up to the given number of members.
func (n *Network) addresses(s *fsm.State, members int) []string {
	all := appendNew([]string{n.Address()}, n.behindNAT(s))
	for i := range s.Members {
		if o := &s.Members[i]; o.ID != n.id && o.Address != "" && members > 1 {
			all, members = appendNew(all, o.Address), members-1
		}
	}
	if n.fixed || n.ports.otherUDP == nil {
		return all
	}
	for i := range s.Members { // last, for machines that lack the family of the others
		if m := &s.Members[i]; slices.Contains(all, m.Address) {
			all = appendNew(all, OtherAddress(m.Address, m.Endpoints))
		}
	}
	return all
}

// followEvery is the time between two checks for changed members.
const followEvery = 200 * time.Millisecond

// follow updates the link, the connections and the contacts in the data directory when members in the log change.
func (n *Network) follow(ctx context.Context, s self, dir *datadir.Dir) error {
	var linked []link.Member
	removed, operators := -1, []fsm.Operator(nil)
	var configuration uint64 // index of Raft's configuration, on which the admission of removed members depends
	contacts := contactStore{self: s, dir: dir, stored: dir.Meta.Contacts}
	defer func() { contacts.update(s.view.State()) }() // the member may stop right after a removal
	for {
		state := s.view.State()
		if now := linkMembers(ctx, state, s, n.router); !slices.EqualFunc(now, linked, sameLink) {
			if err := n.Link.SetMembers(now); err != nil {
				s.logger.Error("link members not set", "error", err)
			}
			linked = now
		}
		if removed != len(state.Removed) || configuration != state.Voters.Index || !slices.Equal(operators, state.Operators) {
			removed, configuration, operators = len(state.Removed), state.Voters.Index, state.Operators
			n.Mux.Recheck()
		}
		contacts.update(state)
		if !s.view.Poll(ctx, state, followEvery) {
			return nil
		}
	}
}

// contactStore keeps the contacts in the data directory up to date. It belongs to one goroutine.
type contactStore struct {
	self
	dir     *datadir.Dir
	stored  []datadir.Contact
	written bool // by this process
}

func (c *contactStore) update(state *fsm.State) {
	contacts := contactsOf(state, c.id)
	if !c.due(state, contacts) {
		return
	}
	if err := c.dir.SetContacts(contacts); err != nil {
		c.logger.Error("data directory not updated", "error", err)
	}
	c.stored, c.written = contacts, true
}

func (c *contactStore) due(state *fsm.State, contacts []datadir.Contact) bool {
	if len(contacts) > 0 { // the first write also marks the directory as that of a cluster with several members
		return !c.written || !slices.Equal(contacts, c.stored)
	}
	// A log that is still empty or at its beginning has no other members either. Only a removal makes the stored contacts wrong.
	isCurrent := func(old datadir.Contact) bool { return !state.IsRemoved(table.MemberID(old.Member)) }
	return len(c.stored) > 0 && !slices.ContainsFunc(c.stored, isCurrent)
}

// contactsOf lists the other members, for a start without the log.
func contactsOf(s *fsm.State, self table.MemberID) (all []datadir.Contact) {
	for i := range s.Members {
		if o := &s.Members[i]; o.ID != self && o.Address != "" {
			all = append(all, datadir.Contact{
				Member: pki.MemberID(o.ID), Name: o.Name, Address: o.Address, Other: OtherAddress(o.Address, o.Endpoints),
			})
		}
	}
	return all
}

func sameLink(a, b link.Member) bool {
	return a.ID == b.ID && a.Name == b.Name && slices.Equal(a.Endpoints, b.Endpoints)
}

// linkMembers lists the other members and where their links listen: on the port of their cluster address.
func linkMembers(ctx context.Context, state *fsm.State, s self, r *router) []link.Member {
	var all []link.Member
	for i := range state.Members {
		id := state.Members[i].ID
		address, ok := s.calls.presence.addressOf(state, id)
		if id == s.id || !ok {
			continue
		}
		address = r.choose(address)
		l := link.Member{ID: uint16(id), Name: state.Members[i].Name}
		if at, err := netip.ParseAddrPort(address); err == nil {
			l.Endpoints = []netip.AddrPort{at}
		} else if host, port, err := net.SplitHostPort(address); err == nil {
			n, _ := strconv.ParseUint(port, 10, 16) // it was checked when the member joined
			ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
			for _, ip := range ips {
				l.Endpoints = append(l.Endpoints, netip.AddrPortFrom(ip.Unmap(), uint16(n)))
			}
		}
		all = append(all, l)
	}
	return all
}
