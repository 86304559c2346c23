package network

import "github.com/rootd/rootd/transport/vl2"

// Settled returns the Set as it will be when every device of a network has sent its next request. After a change of routes or pools,
// devices get their new addresses only then. The result is a forecast, and must not become the state of a member.
func (s *Set) Settled(id vl2.NetworkID) *Set {
	n, ok := s.Network(id)
	if !ok {
		return s
	}
	w := NewWriter(s)
	w.begin(s.changed, s.at)
	w.SetLevel(EndedLevel) // as in [Set.News]
	for d := range s.Devices(id) {
		next := *d
		if w.assign(n.Network, &next); len(next.Addresses) > len(d.Addresses) {
			w.putDevice(&next)
		}
	}
	return w.Set()
}
