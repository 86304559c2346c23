package packets

import (
	"net/netip"

	"github.com/rootd/rootd/transport/udp"
)

// socket is a port of the load. It sends from any local address, many datagrams with one call, and never waits.
type socket struct {
	conn    udp.Conn
	sender  udp.Sender
	in, out []udp.Message
	n       int // number of messages in out
}

func listen() (udp.Conn, error) {
	options := udp.Options{RecvBuffer: 16 << 20, SendBuffer: 16 << 20, NoWait: true, Coalesce: true}
	return udp.Listen(netip.AddrPortFrom(netip.IPv4Unspecified(), 0), options)
}

func newSocket(conn udp.Conn) *socket {
	return &socket{conn: conn, sender: conn.NewSender(sendBatch), in: messages(), out: messages()}
}

func messages() []udp.Message {
	m := make([]udp.Message, sendBatch)
	b := make([]byte, sendBatch*bufferSize)
	for i := range m {
		m[i].Buf = b[i*bufferSize : (i+1)*bufferSize : (i+1)*bufferSize]
	}
	return m
}

func (s *socket) post(from netip.Addr, to netip.AddrPort, b []byte) {
	m := &s.out[s.n]
	m.N, m.Addr, m.Local = copy(m.Buf, b), to, from
	s.n++
	if s.n == len(s.out) {
		s.flush()
	}
}

func (s *socket) flush() {
	_, _ = s.sender.Write(s.out[:s.n]) // packets that were not sent count as lost
	s.n = 0
}

// read passes the datagrams that have arrived to take, and reports whether there were any.
func (s *socket) read(take func(*udp.Message)) (any bool) {
	for {
		n, err := s.conn.Read(s.in)
		if err != nil {
			return any
		}
		any = any || n > 0
		for i := range s.in[:n] {
			take(&s.in[i])
		}
		if n < len(s.in) {
			return any
		}
	}
}
