// Package probe sends a HELLO to an endpoint of a root, as a client would, and returns the round trip or the reason for a missing
// answer. [Prober.Examine] also reports this machine's address as the root sees it, which member answers, and how large packets may be.
//
// A [Prober] generates its identity at the first use, which takes about a second. Roots recognize a probe and do not store it as a
// peer. Any goroutine may use a Prober. It leaves no goroutines behind.
package probe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	tries      = 3
	answerWait = 700 * time.Millisecond // for each try
	helloEvery = 1100 * time.Millisecond

	worldsTries = 2
	worldsWait  = 3 * time.Second
)

// ErrSilent is returned when a root answers no HELLO.
var ErrSilent = errors.New("no answer to a HELLO")

// ErrNoRoute is wrapped by the error for an endpoint to which this machine has no route.
var ErrNoRoute = errors.New("no route")

// Prober sends HELLOs.
type Prober struct {
	dial func(to netip.AddrPort) (net.Conn, error)

	mu sync.Mutex // guards id while it is generated
	id *vl1.SecretIdentity
}

// New returns a prober. dial opens a UDP socket connected to an endpoint; nil uses a normal socket.
func New(dial func(to netip.AddrPort) (net.Conn, error)) *Prober {
	if dial == nil {
		dial = udp.Dial
	}
	return &Prober{dial: dial}
}

// UseIdentity makes the prober use id instead of generating an identity.
func (g *Prober) UseIdentity(id *vl1.SecretIdentity) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.id = id
}

func (g *Prober) identity(ctx context.Context) (*vl1.SecretIdentity, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.id == nil {
		id, err := vl1.NewHasher().GenerateContext(ctx)
		if err != nil {
			return nil, err
		}
		g.id = id
	}
	return g.id, nil
}

// Hello sends a HELLO up to three times, a little more than a second apart, and returns the round trip of the first authentic
// answer. It takes at most four seconds.
func (g *Prober) Hello(ctx context.Context, root vl1.Identity, at netip.AddrPort) (time.Duration, error) {
	_, rtt, err := g.Exchange(ctx, root, at)
	return rtt, err
}

// Exchange is like Hello, and also returns the root's answer.
func (g *Prober) Exchange(ctx context.Context, root vl1.Identity, at netip.AddrPort) (vl1.OKHello, time.Duration, error) {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return vl1.OKHello{}, 0, err
	}
	defer c.close()
	return c.hello(ctx, tries)
}

// Worlds sends a HELLO with a planet, and returns the updated worlds that the root sends back, nil if there are none. It waits six seconds at most.
func (g *Prober) Worlds(ctx context.Context, root vl1.Identity, at netip.AddrPort, ours *vl1.World) (worlds []byte, err error) {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return nil, err
	}
	defer c.close()
	c.proves = true // a root sends them only to an address that is not forged
	for range worldsTries {
		if _, err := c.sendHello(&vl1.Hello{HasPlanet: true, PlanetID: ours.ID, PlanetTimestamp: ours.Timestamp}); err != nil {
			return nil, err
		}
		_ = c.await(time.Now().Add(worldsWait), func(verb vl1.Verb, _ uint64, body []byte) bool {
			var ok vl1.OKHello
			if verb == vl1.VerbHello && vl1.DecodeOKHello(body, &ok) == nil {
				worlds = bytes.Clone(ok.Worlds)
			}
			return len(worlds) > 0
		})
		if len(worlds) > 0 {
			return worlds, nil
		}
		if ctx.Err() != nil { // the next try would set a new deadline
			break
		}
	}
	return nil, ctx.Err()
}

// conversation is the exchange of packets with one endpoint.
type conversation struct {
	conn      net.Conn
	stop      func() bool
	self      *vl1.SecretIdentity
	root      vl1.Identity
	at        netip.AddrPort
	key       vl1.Key
	buf       [vl1.MaxPacket]byte
	assembler *vl1.Assembler // for packets that arrive in several datagrams

	proves bool // answer the ECHO by which rootd checks an address
	proved bool // that ECHO was answered
}

func (g *Prober) open(ctx context.Context, root vl1.Identity, at netip.AddrPort) (*conversation, error) {
	self, err := g.identity(ctx)
	if err != nil {
		return nil, err
	}
	c := &conversation{self: self, root: root, at: at, assembler: vl1.NewAssembler(4, 4)}
	if c.key, err = self.Agree(&root.Key); err != nil {
		return nil, err
	}
	if c.conn, err = g.dial(at); err != nil {
		if cause := errors.Unwrap(err); cause != nil {
			err = cause
		}
		return nil, fmt.Errorf("%w: %w", ErrNoRoute, err)
	}
	c.stop = context.AfterFunc(ctx, func() { _ = c.conn.SetReadDeadline(time.Unix(1, 0)) })
	return c, nil
}

func (c *conversation) close() {
	c.stop()
	_ = c.conn.Close()
}

// hello sends a HELLO until it is answered. The error distinguishes a silent endpoint from one where nothing listens.
func (c *conversation) hello(ctx context.Context, tries int) (ok vl1.OKHello, rtt time.Duration, err error) {
	refused := ErrSilent
	for range tries {
		began := time.Now()
		hello, err := c.sendHello(&vl1.Hello{})
		if err != nil {
			return ok, 0, err
		}
		err = c.await(began.Add(answerWait), func(verb vl1.Verb, id uint64, body []byte) bool {
			return verb == vl1.VerbHello && id == hello.ID() && vl1.DecodeOKHello(body, &ok) == nil
		})
		if err == nil {
			return ok, time.Since(began), nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			refused = fmt.Errorf("rejected: %w", err)
		}
		if !wait.For(ctx, time.Until(began.Add(helloEvery))) { // a root answers one HELLO a second
			return ok, 0, ctx.Err()
		}
	}
	return ok, 0, refused
}

// sendHello completes and sends a HELLO.
func (c *conversation) sendHello(h *vl1.Hello) (vl1.Packet, error) {
	h.Protocol, h.Clock, h.Identity, h.SentTo = 11, uint64(time.Now().UnixMilli()), c.self.Identity, c.at
	p := vl1.AppendHello(c.packet(vl1.VerbHello), h, &c.key)
	return p, c.send(p, vl1.SuitePoly1305)
}

func (c *conversation) packet(v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(nil, rand.Uint64(), c.root.Address, c.self.Address, v)
}

func (c *conversation) send(p vl1.Packet, suite vl1.Suite) error {
	vl1.Armor(p, &c.key, suite)
	if _, err := c.conn.Write(p); err != nil {
		return fmt.Errorf("cannot send: %w", err)
	}
	return nil
}

// await passes each OK to take, until take returns true or the deadline passes. After an ECHO, take gets the ID 0.
func (c *conversation) await(deadline time.Time, take func(verb vl1.Verb, id uint64, body []byte) bool) error {
	return c.receive(deadline, func(p vl1.Packet) bool {
		switch {
		case p.Source() != c.root.Address:
		case p.Verb() == vl1.VerbEcho:
			return c.proves && take(vl1.VerbEcho, 0, nil)
		case p.Verb() == vl1.VerbOK:
			verb, id, body, err := vl1.DecodeOK(p)
			return err == nil && take(verb, id, body)
		}
		return false
	})
}

// receive is [Session.Receive].
func (c *conversation) receive(deadline time.Time, take func(vl1.Packet) bool) error {
	_ = c.conn.SetReadDeadline(deadline)
	for {
		n, err := c.conn.Read(c.buf[:])
		if err != nil {
			return err
		}
		p := c.assemble(c.buf[:n])
		if p != nil && p.Source() == c.root.Address {
			p = c.fromRoot(p)
		}
		if p != nil && take(p) {
			return nil
		}
	}
}

// fromRoot decrypts a packet of the root, and answers it if it is an ECHO. It returns nil for a bad packet.
func (c *conversation) fromRoot(p vl1.Packet) vl1.Packet {
	err := vl1.Dearmor(p, &c.key)
	if err == nil && p.Compressed() {
		p, err = vl1.Decompress(p, make([]byte, vl1.MaxPacket))
	}
	if err != nil {
		return nil
	}
	if p.Verb() == vl1.VerbEcho && c.proves {
		_ = c.send(vl1.AppendOKEcho(c.packet(vl1.VerbOK), p.ID(), p.Payload()), vl1.SuiteSalsa) // if this fails, the root repeats the ECHO
		c.proved = true
	}
	return p
}

// assemble returns the packet that a datagram holds or completes, or nil.
func (c *conversation) assemble(b []byte) vl1.Packet {
	now := time.Now().UnixMilli()
	if len(b) < vl1.MinDatagram {
		return nil
	}
	if vl1.IsFragment(b) {
		return c.assembler.Fragment(vl1.Fragment(b), c.at.Addr(), now)
	}
	p, err := vl1.ParsePacket(b)
	switch {
	case err != nil:
		return nil
	case p.Fragmented():
		return c.assembler.Head(p, c.at.Addr(), now)
	}
	return p
}
