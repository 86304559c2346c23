package probe

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// ErrUnconfirmed is returned for a root that answers a HELLO, but sends no ECHO.
var ErrUnconfirmed = errors.New("the root does not confirm the path")

// Session is a confirmed path to one endpoint of a root, on which the root answers and relays as for a client. It belongs to one goroutine.
type Session struct{ c *conversation }

// Connect sends a HELLO, and answers the ECHO by which the root confirms the path. The session ends with ctx, or with [Session.Close].
func (g *Prober) Connect(ctx context.Context, root vl1.Identity, at netip.AddrPort) (*Session, error) {
	c, err := g.open(ctx, root, at)
	if err != nil {
		return nil, err
	}
	c.proves = true
	for range tries {
		if _, _, err = c.hello(ctx, tries); err != nil {
			break
		}
		if !c.proved {
			_ = c.await(time.Now().Add(helloEvery), func(vl1.Verb, uint64, []byte) bool { return c.proved })
		}
		if c.proved {
			return &Session{c}, nil
		}
		err = ErrUnconfirmed
	}
	c.close()
	return nil, err
}

// Close ends the session.
func (s *Session) Close() { s.c.close() }

// Hello repeats the HELLO.
func (s *Session) Hello(ctx context.Context) error {
	_, _, err := s.c.hello(ctx, 2)
	return err
}

// Send sends a packet to the root, and returns the ID that an OK refers to.
func (s *Session) Send(verb vl1.Verb, payload []byte) (id uint64, err error) {
	p := append(s.c.packet(verb), payload...)
	err = s.c.send(p, vl1.SuiteSalsa)
	return p.ID(), err
}

// SendTo sends a packet for the root to relay. It is not encrypted for its receiver, so only another session can use it.
func (s *Session) SendTo(peer vl1.Address, payload []byte) error {
	p := append(s.c.packet(vl1.VerbFrame), payload...)
	peer.Append(p[8:8])
	_, err := s.c.conn.Write(p)
	return err
}

// Receive passes packets to take, until it returns true or the deadline passes. Those of the root are decrypted; relayed ones are as they
// arrived. A packet is valid until take returns.
func (s *Session) Receive(deadline time.Time, take func(vl1.Packet) bool) error {
	return s.c.receive(deadline, take)
}
