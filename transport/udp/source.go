package udp

import (
	"net/netip"
	"sync/atomic"
)

// SourceSetter is a [Conn] that can choose the source address of messages without a [Message.Local]. Sockets of Linux implement it.
type SourceSetter interface {
	// SetSources sets the addresses from which a socket on the wildcard address sends such messages, the best first. The machine must
	// have them. Addresses of the other family are ignored. Without any, the kernel chooses.
	SetSources(addrs []netip.Addr)
}

// sources holds the source addresses of a socket. Any goroutine may use it.
type sources struct{ current atomic.Pointer[sourcePair] }

// sourcePair has the source for each kind of destination: a client in the LAN uses the private endpoint, if there is one.
type sourcePair struct{ public, private netip.Addr }

func (s *sources) set(addrs []netip.Addr, v4 bool) {
	var p sourcePair
	for _, a := range addrs {
		kind := &p.public
		if a.IsPrivate() {
			kind = &p.private
		}
		if a.Is4() == v4 && !kind.IsValid() {
			*kind = a
		}
	}
	if !p.private.IsValid() {
		p.private = p.public
	}
	s.current.Store(&p)
}

// to returns the source address for a destination. It is invalid if the kernel chooses.
func (s *sources) to(destination netip.Addr) netip.Addr {
	switch p := s.current.Load(); {
	case p == nil:
		return netip.Addr{}
	case destination.IsPrivate():
		return p.private
	default:
		return p.public
	}
}
