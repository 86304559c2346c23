package core

import (
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Redirect tells a client which endpoints of a peer to use. Each entry gets the priority of the path that carries the packet, plus 2, and
// the client drops all paths of a lower one.
type Redirect struct {
	Gone    []netip.AddrPort // get the lowest priority, so that the next redirect removes them
	To      []netip.AddrPort // a client that reaches several keeps the last
	Offered []netip.AddrPort // the client tries these from all its sockets, and adds them as further paths
}

// RedirectTo returns the redirect to one endpoint.
func RedirectTo(endpoint netip.AddrPort) Redirect { return Redirect{To: []netip.AddrPort{endpoint}} }

// AppendTo appends the payload to a PUSH_DIRECT_PATHS.
func (r Redirect) AppendTo(p vl1.Packet) vl1.Packet {
	var space [12]vl1.DirectPath
	paths := space[:0]
	// The priority of the carrying path may be high from an earlier visit. The first entry removes that path, so the second one starts low.
	for _, endpoints := range [...][]netip.AddrPort{r.Gone[:min(1, len(r.Gone))], r.Gone, r.To} {
		for _, endpoint := range endpoints {
			paths = append(paths, vl1.DirectPath{Flags: vl1.PathRedirect, Endpoint: endpoint})
		}
	}
	for _, endpoint := range r.Offered {
		paths = append(paths, vl1.DirectPath{Endpoint: endpoint})
	}
	return vl1.AppendPushDirectPaths(p, paths...)
}

// SendRedirect sends a redirect on a path of a peer, also if the peer is away.
func (w *Worker) SendRedirect(on session.Origin, s *session.Session, r Redirect) {
	p := r.AppendTo(w.Packet(s.ID.Address, vl1.VerbPushDirectPaths))
	p.SetHops(1) // with hops 0, the peer would send HELLO to this member again
	w.SealWith(on, &s.Key, w.SuiteFor(s), p)
	s.Recovery.NoteCalled(w.Now)
}
