package join

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"github.com/rootd/rootd/transport/vl1"
)

// probeProtocol is the protocol version in probes and their answers.
const probeProtocol = 11

// maxDatagram is larger than a HELLO or its answer.
const maxDatagram = 2048

// NewProbeIdentity returns an identity for either end of a probe. Its address is not derived from its keys, so it is created
// instantly. Real roots refuse it.
func NewProbeIdentity() (*vl1.SecretIdentity, error) {
	k, err := vl1.GenerateSigningKey() // consists of the same two kinds of keys
	if err != nil {
		return nil, fmt.Errorf("make probe identity: %w", err)
	}
	return vl1.ParseSecretIdentity("00000" + k.Public().String()[:5] + ":0:" + k.SecretString())
}

// Responder answers at the endpoints and the cluster port of a joining machine, so that members can test them. It has an identity of its
// own, because the machine receives the root's identity only after it is admitted.
type Responder struct {
	id      *vl1.SecretIdentity
	sockets Sockets

	// The following are set by Listen and ListenClusterPort, before Run.
	conns     []net.PacketConn
	listeners []net.Listener
}

// Sockets opens the ports of a machine, as the functions of package net do.
type Sockets struct {
	Listen       func(network, address string) (net.Listener, error)
	ListenPacket func(network, address string) (net.PacketConn, error)
}

// SystemSockets returns the sockets of the operating system.
func SystemSockets() Sockets { return Sockets{Listen: net.Listen, ListenPacket: net.ListenPacket} }

// NewResponder returns a responder without sockets.
func NewResponder() (*Responder, error) { return NewResponderWith(SystemSockets()) }

// NewResponderWith is [NewResponder] for another machine, such as a simulated one.
func NewResponderWith(sockets Sockets) (*Responder, error) {
	id, err := NewProbeIdentity()
	if err != nil {
		return nil, err
	}
	return &Responder{id: id, sockets: sockets}, nil
}

// Identity returns its identity, for Options.Probe.
func (r *Responder) Identity() *vl1.Identity { return &r.id.Identity }

// Listen opens a socket for each endpoint: on its address if the machine has it, otherwise on all addresses of the family, because
// of NAT. It returns an error if a port is in use.
func (r *Responder) Listen(endpoints []netip.AddrPort) error {
	var open []netip.AddrPort
	for _, ap := range endpoints {
		family, wildcard := "udp4", netip.AddrPortFrom(netip.IPv4Unspecified(), ap.Port())
		if ap.Addr().Is6() {
			family, wildcard = "udp6", netip.AddrPortFrom(netip.IPv6Unspecified(), ap.Port())
		}
		if slices.Contains(open, wildcard) {
			continue
		}
		at := ap
		c, err := r.sockets.ListenPacket(family, at.String())
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			at = wildcard
			c, err = r.sockets.ListenPacket(family, at.String())
		}
		if err != nil {
			r.Close()
			return fmt.Errorf("open endpoint %v: %w", ap, err)
		}
		open = append(open, at)
		r.conns = append(r.conns, c)
	}
	return nil
}

// Run answers until ctx ends, and closes the sockets.
func (r *Responder) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, c := range r.conns {
		wg.Go(func() { r.answer(c) })
	}
	for _, l := range r.listeners {
		wg.Go(func() { r.greet(l) })
	}
	<-ctx.Done()
	r.Close()
	wg.Wait()
	return nil
}

// Close closes the sockets. It may be called twice.
func (r *Responder) Close() {
	for _, c := range r.conns {
		_ = c.Close() // a UDP socket has no unsent data to lose
	}
	for _, l := range r.listeners {
		_ = l.Close()
	}
}

// answer answers HELLOs on c until it is closed.
func (r *Responder) answer(c net.PacketConn) {
	in, out := make([]byte, maxDatagram), make([]byte, maxDatagram)
	for {
		n, sender, err := c.ReadFrom(in)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		source, isUDP := sender.(*net.UDPAddr)
		if err != nil || !isUDP {
			continue // an ICMP error for an earlier answer
		}
		from := netip.AddrPortFrom(source.AddrPort().Addr().Unmap(), source.AddrPort().Port())
		if p, ok := r.reply(in[:n], from, out); ok {
			_, _ = c.WriteTo(p, sender) // the other side retries
		}
	}
}

// reply answers a datagram if it is an authentic HELLO to this identity.
func (r *Responder) reply(in []byte, from netip.AddrPort, out []byte) (vl1.Packet, bool) {
	p, err := vl1.ParsePacket(in)
	if err != nil || vl1.IsFragment(in) || p.Dest() != r.id.Address || p.Suite() != vl1.SuitePoly1305 {
		return nil, false
	}
	_, sender, err := vl1.PeekHello(p)
	if err != nil {
		return nil, false
	}
	key, err := r.id.Agree(&sender.Key)
	if err != nil || vl1.Dearmor(p, &key) != nil {
		return nil, false
	}
	var h vl1.Hello
	if vl1.DecodeHello(p, &key, &h) != nil {
		return nil, false
	}
	ok := vl1.NewPacket(out, rand.Uint64(), sender.Address, r.id.Address, vl1.VerbOK)
	ok = vl1.AppendOKHello(ok, p.ID(), &vl1.OKHello{Clock: h.Clock, Protocol: probeProtocol, SeenAt: from})
	vl1.Armor(ok, &key, vl1.SuiteSalsa)
	return ok, true
}
