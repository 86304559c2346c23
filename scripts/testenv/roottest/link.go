package roottest

import (
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// message hands a packet or a notice to the member that has got it.
type message func(*packetpath.Receiver)

// link implements [packetpath.LinkSender].
type link struct {
	from   *Member
	queues map[uint16][]message // by member
}

func (l *link) Send(member uint16, peer uint64, packet []byte) error {
	packet = slices.Clone(packet)
	l.queue(member, func(r *packetpath.Receiver) { r.Deliver(vl1.Address(peer), packet) })
	return nil
}

func (l *link) Notify(member uint16, kind byte, body []byte) error {
	body = slices.Clone(body)
	l.queue(member, func(r *packetpath.Receiver) { r.Message(uint16(l.from.ID), kind, body) })
	return nil
}

func (l *link) queue(member uint16, m message) {
	if l.queues == nil {
		l.queues = map[uint16][]message{}
	}
	l.queues[member] = append(l.queues[member], m)
}

func (l *link) Flush() {
	c := l.from.cluster
	for member, batch := range l.queues {
		to := c.Members[member-1]
		if c.Delays.Link == 0 {
			to.receive(l.from, batch)
		} else {
			time.AfterFunc(c.Delays.Link, func() { to.receive(l.from, batch) })
		}
	}
	clear(l.queues)
}

func (m *Member) receive(from *Member, batch []message) {
	in := m.inbox.Load()
	if in == nil || m.CutOff.Load() || from.CutOff.Load() {
		return
	}
	select {
	case in.batches <- batch:
	default: // as a socket does
	}
}

const inboxSize = 1 << 12

// inbox keeps the messages for one run of a member in order. The connections of an IP stack may stall otherwise.
type inbox struct {
	receiver *packetpath.Receiver
	batches  chan []message
}

func (in *inbox) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-in.batches:
			for _, deliver := range batch {
				in.receiver.Begin()
				deliver(in.receiver)
				in.receiver.End()
			}
		}
	}
}
