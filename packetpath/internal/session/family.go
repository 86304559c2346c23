package session

import (
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// PeerFamily is one address family of a peer. Most messages between members are about one.
type PeerFamily struct {
	Peer vl1.Address
	V6   bool
}

// AppendTo appends the form that messages between members have.
func (f PeerFamily) AppendTo(b []byte) []byte {
	if f.V6 {
		return append(f.Peer.Append(b), 6)
	}
	return append(f.Peer.Append(b), 4)
}

// Family returns the index of an address family in the arrays of a session.
func Family(a netip.Addr) int { return Index(!a.Is4()) }

// Index is [Family] for a flag.
func Index(v6 bool) int {
	if v6 {
		return 1
	}
	return 0
}

// FamilyOf returns the peer with the address family of a path.
func (s *Session) FamilyOf(at *Path) PeerFamily {
	return PeerFamily{s.ID.Address, at.IsIPv6()}
}
