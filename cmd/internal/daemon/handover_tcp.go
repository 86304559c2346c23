package daemon

import (
	"context"
	"fmt"
	"net"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/packetpath/tcprelay"
)

// handsOverTCP reports whether both processes of a handover pass on the connections of TCP clients. Otherwise those end with the old
// process, and the clients connect again.
func (m *member) handsOverTCP() bool { return m.abilities().TCP && m.otherProcess.TCP }

// passTCPClients pauses the packets of TCP clients, and passes their connections on. This process still writes to them.
func (m *member) passTCPClients(ctx context.Context, s *handover.Successor) error {
	if !m.handsOverTCP() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readersWithin)
	defer cancel()
	err := m.tcp.HandOver(ctx, func(clients []tcprelay.Connection) error {
		sockets := make([]net.Conn, 2*len(clients))
		for i, c := range clients {
			sockets[2*i] = c.Stream
			if c.Others != nil {
				sockets[2*i+1] = c.Others
			}
		}
		return inOrder(
			func() error { return s.SendJSON(sectionClients, clients) },
			func() error { return s.SendSockets(sectionStreams, sockets) },
			func() error { return s.Receive(sectionAdopted, nil) },
		)
	})
	if err != nil {
		return fmt.Errorf("hand over TCP devices: %w", err)
	}
	return nil
}

// passUnsent ends the writing to TCP clients. Call it when no more packets arrive for them.
func (m *member) passUnsent(ctx context.Context, s *handover.Successor) error {
	if !m.handsOverTCP() {
		return nil
	}
	unsent, err := m.tcp.StopWriting(ctx)
	if err != nil {
		return fmt.Errorf("stop writing to TCP devices: %w", err)
	}
	return s.SendJSON(sectionUnsent, unsent)
}

// receiveTCPClients is the other end of [member.passTCPClients].
func (m *member) receiveTCPClients(before *handover.Channel) (open []tcprelay.Connection, err error) {
	if !m.handsOverTCP() {
		return nil, nil
	}
	var clients []tcprelay.Connection
	if err := before.ReceiveJSON(sectionClients, &clients); err != nil {
		return nil, err
	}
	sockets, err := before.ReceiveSockets(sectionStreams)
	if err != nil {
		return nil, err
	}
	if len(sockets) != 2*len(clients) {
		return nil, fmt.Errorf("got %d sockets for %d TCP devices", len(sockets), len(clients))
	}
	for i, c := range clients {
		c.Stream = sockets[2*i]
		c.Others, _ = sockets[2*i+1].(*net.UDPConn)
		if c.Stream != nil {
			open = append(open, c)
		} else if c.Others != nil {
			_ = c.Others.Close()
		}
	}
	if lost := len(clients) - len(open); lost > 0 {
		m.log.Warn("some TCP connections were not handed over; their devices connect again", "peers", lost)
	}
	return open, before.Send(sectionAdopted, nil)
}

// adoptTCPClients is the other end of [member.passUnsent]. It begins to serve the clients.
func (m *member) adoptTCPClients(before *handover.Channel, clients []tcprelay.Connection) error {
	if !m.handsOverTCP() {
		return nil
	}
	var unsent tcprelay.Unsent
	if err := before.ReceiveJSON(sectionUnsent, &unsent); err != nil {
		return err
	}
	m.tcp.Adopt(clients, unsent)
	return nil
}
