// Package sim provides NATs and naive roots for simulated clients. Its tests run clients of all families in virtual time, and compare their
// behaviour with measurements of real clients.
//
// The roots ([Root], [Member]) do only what clients need, and what a test makes them do. They do not model rootd; they serve to measure how
// clients react to good and bad roots. Nothing here is safe for concurrent use.
package sim

import (
	"math/rand/v2"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Root is a root identity, with the peer identities and keys that its members share. It accepts every HELLO, has no limits, and confirms no
// paths.
type Root struct {
	ID *vl1.SecretIdentity

	rng     *rand.PCG
	peers   map[vl1.Address]*RootPeer
	members []*Member
	united  map[[2]vl1.Address]int64
}

// RootPeer is what a root knows about a client.
type RootPeer struct {
	Identity vl1.Identity
	key      vl1.Key
}

// NewRoot makes a root without members.
func NewRoot(id *vl1.SecretIdentity, seed uint64) *Root {
	return &Root{
		ID: id, rng: rand.NewPCG(seed, uint64(id.Address)), peers: make(map[vl1.Address]*RootPeer),
		united: make(map[[2]vl1.Address]int64),
	}
}

// Know adds a client's identity, as a HELLO to any member does.
func (r *Root) Know(id vl1.Identity) (*RootPeer, error) {
	if p := r.peers[id.Address]; p != nil {
		return p, nil
	}
	k, err := r.ID.Agree(&id.Key)
	if err != nil {
		return nil, err
	}
	p := &RootPeer{Identity: id, key: k}
	r.peers[id.Address] = p
	return p, nil
}

// Member is one machine of a root.
type Member struct {
	Name      string
	Root      *Root
	Endpoints []netip.AddrPort
	// Send sends a datagram of the member. b is valid until it returns.
	Send func(from, to netip.AddrPort, b []byte)
	// Seen is called for every authentic packet of a client, after it was answered. May be nil.
	Seen func(m *Member, s *Session, pkt vl1.Packet)
	// Silent members drop all packets.
	Silent bool
	// Mute returns true for packets that get no answer. May be nil.
	Mute func(a vl1.Address, v vl1.Verb) bool

	sessions map[vl1.Address]*Session
	buf      [vl1.MaxPacket]byte
	unpack   [vl1.MaxPacket]byte
}

// Session is a client's last direct path to a member.
type Session struct {
	Peer   *RootPeer
	Client netip.AddrPort // the client's endpoint as seen here
	Local  netip.AddrPort // the member's endpoint that it sent to
	Last   int64          // ms
	Hellos int
}

// NewMember adds a machine to the root.
func (r *Root) NewMember(name string, endpoints ...netip.AddrPort) *Member {
	m := &Member{Name: name, Root: r, Endpoints: endpoints, sessions: make(map[vl1.Address]*Session)}
	r.members = append(r.members, m)
	return m
}

// Session returns a client's session with this member, or nil if the client never sent to it directly.
func (m *Member) Session(a vl1.Address) *Session { return m.sessions[a] }

// Handle takes a datagram that came to one of the member's endpoints at time now (ms). It may change b.
func (m *Member) Handle(now int64, local, from netip.AddrPort, b []byte) {
	if m.Silent || len(b) < vl1.MinDatagram {
		return
	}
	if vl1.IsFragment(b) {
		m.forward(vl1.Fragment(b).Dest(), b)
		return
	}
	pkt, err := vl1.ParsePacket(b)
	if err != nil {
		return
	}
	if pkt.Dest() != m.Root.ID.Address {
		if m.forward(pkt.Dest(), b) {
			m.introduce(now, pkt.Source(), pkt.Dest())
		}
		return
	}
	p := m.Root.peers[pkt.Source()]
	hello := pkt.Suite() == vl1.SuitePoly1305 && pkt.Verb() == vl1.VerbHello
	if hello {
		_, id, err := vl1.PeekHello(pkt)
		if err != nil {
			return
		}
		if p, err = m.Root.Know(id); err != nil || p.Identity != id {
			return
		}
	}
	if p == nil || vl1.Dearmor(pkt, &p.key) != nil {
		return
	}
	if pkt, err = vl1.Decompress(pkt, m.unpack[:]); err != nil {
		return
	}
	s := m.sessions[pkt.Source()]
	if pkt.Hops() == 0 {
		if s == nil {
			s = new(Session)
			m.sessions[pkt.Source()] = s
		}
		s.Peer, s.Client, s.Local, s.Last = p, from, local, now
	} else {
		s = &Session{Peer: p, Client: from, Local: local, Last: now}
	}
	if m.Mute == nil || !m.Mute(pkt.Source(), pkt.Verb()) {
		m.answer(p, local, from, s, pkt)
	}
	if m.Seen != nil {
		m.Seen(m, s, pkt)
	}
}

func (m *Member) answer(p *RootPeer, local, from netip.AddrPort, s *Session, pkt vl1.Packet) {
	r := m.Root
	switch pkt.Verb() {
	case vl1.VerbHello:
		var h vl1.Hello
		if vl1.DecodeHello(pkt, &p.key, &h) != nil {
			return
		}
		s.Hellos++
		ok := vl1.OKHello{Clock: h.Clock, Protocol: 11, Major: 1, SeenAt: from}
		m.write(local, from, p, vl1.AppendOKHello(m.packet(p, vl1.VerbOK), pkt.ID(), &ok), 0)
	case vl1.VerbEcho:
		m.write(local, from, p, vl1.AppendOKEcho(m.packet(p, vl1.VerbOK), pkt.ID(), pkt.Payload()), 0)
	case vl1.VerbWhois:
		list, err := vl1.DecodeWhois(pkt)
		if err != nil {
			return
		}
		for i := range list.Len() {
			id := r.ID.Identity
			if list.At(i) != id.Address {
				q := r.peers[list.At(i)]
				if q == nil {
					continue
				}
				id = q.Identity
			}
			m.write(local, from, p, vl1.AppendOKWhois(m.packet(p, vl1.VerbOK), pkt.ID(), &id), 0)
		}
	}
}

func (m *Member) packet(p *RootPeer, v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(m.buf[:0], m.Root.rng.Uint64(), p.Identity.Address, m.Root.ID.Address, v)
}

func (m *Member) write(local, to netip.AddrPort, p *RootPeer, pkt vl1.Packet, hops uint8) {
	vl1.Armor(pkt, &p.key, vl1.SuiteSalsa)
	pkt.SetHops(hops)
	m.Send(local, to, pkt)
}

// forward relays a datagram on the latest path of its destination, at any member of the root.
func (m *Member) forward(to vl1.Address, b []byte) bool {
	const maxHops = 3
	s, at := m.Root.find(to)
	if s == nil {
		return false
	}
	if vl1.IsFragment(b) {
		f := vl1.Fragment(b)
		if f.Hops() >= maxHops {
			return false
		}
		f.SetHops(f.Hops() + 1)
	} else {
		p := vl1.Packet(b)
		if p.Hops() >= maxHops {
			return false
		}
		p.SetHops(p.Hops() + 1)
	}
	at.Send(s.Local, s.Client, b)
	return true
}

// introduce sends both sides RENDEZVOUS, at most once per pair in 30 s.
func (m *Member) introduce(now int64, a, b vl1.Address) {
	pair := [2]vl1.Address{min(a, b), max(a, b)}
	if last, ok := m.Root.united[pair]; ok && now-last < 30_000 {
		return
	}
	x, xm := m.Root.find(a)
	y, ym := m.Root.find(b)
	if x == nil || y == nil || x.Client.Addr().Is4() != y.Client.Addr().Is4() {
		return
	}
	m.Root.united[pair] = now
	xm.Rendezvous(x, b, y.Client)
	ym.Rendezvous(y, a, x.Client)
}

// Rendezvous sends a client the endpoint of a peer, which may be the root itself.
func (m *Member) Rendezvous(s *Session, with vl1.Address, at netip.AddrPort) {
	pkt := vl1.AppendRendezvous(m.packet(s.Peer, vl1.VerbRendezvous), vl1.Rendezvous{Peer: with, Endpoint: at})
	m.write(s.Local, s.Client, s.Peer, pkt, 0)
}

// find returns the latest session of a client with any member that answers.
func (r *Root) find(a vl1.Address) (*Session, *Member) {
	var s *Session
	var at *Member
	for _, o := range r.members {
		if t := o.sessions[a]; t != nil && !o.Silent && (s == nil || t.Last > s.Last) {
			s, at = t, o
		}
	}
	return s, at
}
