package sim

import (
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Push sends PUSH_DIRECT_PATHS with the given hop count.
func (m *Member) Push(s *Session, hops uint8, paths ...vl1.DirectPath) {
	m.write(s.Local, s.Client, s.Peer, vl1.AppendPushDirectPaths(m.packet(s.Peer, vl1.VerbPushDirectPaths), paths...), hops)
}

// Redirect sends a client to other endpoints.
func (m *Member) Redirect(s *Session, hops uint8, to ...netip.AddrPort) {
	m.Push(s, hops, redirects(to)...)
}

func redirects(to []netip.AddrPort) []vl1.DirectPath {
	paths := make([]vl1.DirectPath, len(to))
	for i, ap := range to {
		paths[i] = vl1.DirectPath{Flags: vl1.PathRedirect, Endpoint: ap}
	}
	return paths
}

// RedirectVia sends a redirect of this root with hops 1 through another member, which may belong to another root. s is the client's session
// at that member.
func (m *Member) RedirectVia(via *Member, s *Session, to ...netip.AddrPort) {
	p := m.Root.peers[s.Peer.Identity.Address]
	pkt := vl1.AppendPushDirectPaths(m.packet(p, vl1.VerbPushDirectPaths), redirects(to)...)
	vl1.Armor(pkt, &p.key, vl1.SuiteSalsa)
	pkt.SetHops(1)
	via.Send(s.Local, s.Client, pkt)
}

// Nop sends the smallest authentic packet to an endpoint of a client. The client need not have contacted this member.
func (m *Member) Nop(p *RootPeer, from, to netip.AddrPort, hops uint8) {
	m.write(from, to, p, m.packet(p, vl1.VerbNop), hops)
}
