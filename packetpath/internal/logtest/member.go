package logtest

import (
	"net"
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Socket is a socket that receives nothing, and only remembers what it has last sent.
type Socket struct {
	Addr netip.AddrPort
	Last []udp.Message // valid until the worker builds another packet
}

func (s *Socket) Read([]udp.Message) (int, error) { return 0, net.ErrClosed }
func (s *Socket) SetReadDeadline(time.Time) error { return nil }
func (s *Socket) NewSender(int) udp.Sender        { return s }
func (s *Socket) LocalAddr() netip.AddrPort       { return s.Addr }
func (s *Socket) Stats() udp.Stats                { return udp.Stats{} }
func (s *Socket) Close() error                    { return nil }

func (s *Socket) Write(batch []udp.Message) (int, error) {
	s.Last = append(s.Last[:0], batch...)
	return len(batch), nil
}

// Listen is a [udp.ListenFunc] that returns the socket.
func (s *Socket) Listen(netip.AddrPort, udp.Options) (udp.Conn, error) { return s, nil }

// LastID returns the ID of the last packet that was sent.
func (s *Socket) LastID() uint64 { return vl1.Packet(s.Last[len(s.Last)-1].Buf).ID() }

// Sink drops all that a member sends to the log or to other members.
type Sink struct{}

func (Sink) Offer([]fsm.Observation)           {}
func (Sink) OfferHandoffs([]fsm.Handoff)       {}
func (Sink) Send(uint16, uint64, []byte) error { return nil }
func (Sink) Notify(uint16, byte, []byte) error { return nil }
func (Sink) Flush()                            {}

// Member returns the state of a member that has one [Socket], and a [Sink] for its link.
func Member(t T, id table.MemberID, view *fsm.View) *core.Shared {
	t.Helper()
	socket := &Socket{Addr: netip.MustParseAddrPort("192.0.2.1:9993")}
	never := func(vl1.Address) bool { return false }
	return core.NewShared(core.Options{
		Member: id, Self: Identity(t), View: view, Sink: Sink{}, Limits: limiter.DefaultLimits(),
		Listeners: []core.Listener{{Addr: socket.Addr, Conns: []udp.Conn{socket}}},
		NewLink:   func() core.LinkSender { return Sink{} },

		IsUpstreamRoot: never, IsMoon: never, Ended: func(*session.Session) {},
	})
}
