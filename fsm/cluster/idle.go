package cluster

import (
	"slices"
	"strconv"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/link"
)

// While all is well, only the leader talks to all members. The others ask one member at a time, so that the traffic of an idle cluster
// grows with the number of its members, and not with its square. Anything unusual makes them ask all.

// quietLevel is the feature level from which members understand what that needs: heartbeats in datagrams, questions on the link about
// a third member, and short forms of calls.
const quietLevel = 6

// Ring returns the other members that are up, beginning after self. If all members take the same place in their rings, each is taken once.
func Ring(s *fsm.State, self table.MemberID) []table.MemberID {
	var before, after []table.MemberID
	for i := range s.Members {
		switch m := &s.Members[i]; {
		case m.Status != fsm.StatusUp:
		case m.ID < self:
			before = append(before, m.ID)
		case m.ID > self:
			after = append(after, m.ID)
		}
	}
	return slices.Concat(after, before)
}

// linkHub implements [link.Options.Hub]: the leader's heartbeats reach all members over the link.
func (c *Cluster) linkHub() (member uint16, asks bool) {
	if c.self.view.State().Feature() < quietLevel {
		return 0, false
	}
	return uint16(fsm.ServerMember(c.Log.leaderID())), true
}

// kindRaft is the kind of Raft's notifications on the link. The packet path numbers its own from 1.
const kindRaft = 255

// raftDatagrams implements [replica.Datagrams] with the link.
type raftDatagrams struct {
	view     *fsm.View
	presence *Presence
	senders  chan *link.Sender // holds one, because a sender belongs to one goroutine at a time
}

func newRaftDatagrams(view *fsm.View, presence *Presence, l *link.Link) *raftDatagrams {
	d := &raftDatagrams{view: view, presence: presence, senders: make(chan *link.Sender, 1)}
	d.senders <- l.NewSender()
	return d
}

func (d *raftDatagrams) Ready() bool {
	return d.view.State().Feature() >= quietLevel && d.presence.flag(&d.presence.active)
}

func (d *raftDatagrams) Send(server string, message []byte) {
	sender := <-d.senders
	_ = sender.NotifyUrgently(uint16(fsm.ServerMember(server)), kindRaft, message) // like a lost datagram
	sender.Flush()
	d.senders <- sender
}

// notified passes a notification of the link to Raft or to the packet path.
func (c *Cluster) notified(from uint16, kind byte, body []byte) {
	if kind == kindRaft {
		c.Replica.HandleDatagram(strconv.Itoa(int(from)), body)
		return
	}
	c.Network.notified(from, kind, body)
}
