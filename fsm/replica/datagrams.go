package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// On a line that loses packets, TCP stalls for seconds, and a leader would lose its lease. So heartbeats travel in datagrams, which are
// repeated until one is answered. They also cost a third of the bytes.
//
// A datagram can only confirm what is so already: a follower answers if it follows the sender in that term, and can write its log. All
// else takes a connection, on which the same heartbeat is sent as soon as the answer is late. A leader that cannot send entries must not
// keep its lease, so datagrams count only while no message on a connection waits long for its answer.

// Datagrams sends short messages to other members, which pass them to [Replica.HandleDatagram]. They may get lost, but must be authentic.
type Datagrams interface {
	// Ready reports whether all members understand them, and this one takes part in Raft.
	Ready() bool
	// Send does not wait, and does not retain the message.
	Send(server string, message []byte)
}

const (
	idleMessageAfter = 20 * time.Second // on the pipeline to a follower; health entries come more often
	connectionDoubt  = 2 * time.Second  // without an answer on a connection, after which heartbeats take both ways
	connectionLost   = 12 * time.Second // the same, after which datagrams no longer count

	repeatsInLease = 20
	leastRepeat    = 50 * time.Millisecond
)

// A message is its kind (1), the term (8) and a number (4), which the answer repeats.
const (
	datagramHeartbeat = 1
	datagramAnswer    = 2
	datagramLen       = 1 + 8 + 4
)

// heartbeatKey identifies a heartbeat. Reads rely on it: an answer proves that the follower was in the term after the heartbeat was sent.
type heartbeatKey struct {
	server raft.ServerID
	term   uint64
	number uint32
}

func (k heartbeatKey) message(kind byte) []byte {
	b := append(make([]byte, 0, datagramLen), kind)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, k.term), k.number)
}

// heartbeatWay is how a heartbeat begins.
type heartbeatWay uint8

const (
	onConnection heartbeatWay = iota
	inDatagram
	bothWays
)

func (f *followerContact) heartbeatWay(now time.Time) heartbeatWay {
	switch waited := now.Sub(cmp.Or(f.asked, now)); {
	case f.answered.IsZero(), waited >= connectionLost:
		return onConnection
	case waited >= connectionDoubt, f.failed.After(f.answered):
		return bothWays
	}
	return inDatagram
}

// datagrams returns nil unless they can be used now.
func (t *transport) datagrams() Datagrams {
	if d := t.replica.opts.Datagrams; d != nil && d.Ready() {
		return d
	}
	return nil
}

var errNoAnswer = errors.New("no answer")

// heartbeat sends a heartbeat, and returns the first answer.
func (t *transport) heartbeat(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	began, contact, datagrams, running := time.Now(), t.contactWith(id), t.datagrams(), t.replica.run.Load()
	way := contact.heartbeatWay(began)
	if datagrams == nil || running == nil || way == onConnection {
		return t.call(id, to, args, resp)
	}
	key, confirmed := t.expect(id, args.Term)
	defer t.forget(key)
	var called <-chan heartbeatResult
	if way == bothWays {
		called = t.callBeside(id, to, *args)
	}
	datagrams.Send(string(id), key.message(datagramHeartbeat))
	lease := t.replica.now.Load().Lease
	repeat := time.NewTimer(min(contact.roundTrip*5/4+leastRepeat, lease/4))
	defer repeat.Stop()
	for time.Since(began) < messageTimeout {
		select {
		case <-confirmed:
			t.withFollower(id, func(f *followerContact) { f.noteConfirmation(began) })
			*resp = raft.AppendEntriesResponse{RPCHeader: args.RPCHeader, Term: args.Term, Success: true}
			return nil
		case result := <-called:
			*resp = result.answer
			return result.err
		case <-running.ending:
			return ErrNotRunning
		case <-repeat.C:
			datagrams.Send(string(id), key.message(datagramHeartbeat))
			repeat.Reset(max(lease/repeatsInLease, leastRepeat))
			if called == nil {
				called = t.callBeside(id, to, *args)
			}
		}
	}
	return errNoAnswer
}

// noteConfirmation takes the answer to a datagram. Repetitions make a round trip look longer, so the estimate rises slowly.
func (f *followerContact) noteConfirmation(sent time.Time) {
	f.confirmed = time.Now()
	f.roundTrip = min(f.confirmed.Sub(sent), f.roundTrip+leastRepeat)
}

type heartbeatResult struct {
	answer raft.AppendEntriesResponse
	err    error
}

// callBeside sends a heartbeat on a connection, and does not wait. It returns nil while the last such heartbeat is under way, because each
// further one would open a connection.
func (t *transport) callBeside(id raft.ServerID, to raft.ServerAddress, args raft.AppendEntriesRequest) <-chan heartbeatResult {
	var busy bool
	t.withFollower(id, func(f *followerContact) { busy, f.connecting = f.connecting, true })
	if busy {
		return nil
	}
	done := make(chan heartbeatResult, 1)
	go func() { // ends with the transport at the latest
		var result heartbeatResult
		result.err = t.call(id, to, &args, &result.answer)
		t.withFollower(id, func(f *followerContact) { f.connecting = false })
		done <- result
	}()
	return done
}

// expect numbers a heartbeat, and returns a channel that its answer closes.
func (t *transport) expect(id raft.ServerID, term uint64) (heartbeatKey, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.numbered++
	key := heartbeatKey{id, term, t.numbered}
	t.awaited[key] = make(chan struct{})
	return key, t.awaited[key]
}

// forget ends the wait for an answer.
func (t *transport) forget(key heartbeatKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if confirmed := t.awaited[key]; confirmed != nil {
		close(confirmed)
		delete(t.awaited, key)
	}
}

// HandleDatagram takes a message that another server has sent with [Datagrams]. It does not block.
func (r *Replica) HandleDatagram(server string, message []byte) {
	t := r.transport
	datagrams := t.datagrams()
	if datagrams == nil || len(message) < datagramLen {
		return
	}
	key := heartbeatKey{raft.ServerID(server), binary.BigEndian.Uint64(message[1:]), binary.BigEndian.Uint32(message[9:])}
	switch message[0] {
	case datagramHeartbeat:
		if t.confirmsLeader(key.server, key.term) {
			datagrams.Send(server, key.message(datagramAnswer))
		}
	case datagramAnswer:
		t.forget(key)
	}
}

// confirmsLeader gives Raft a heartbeat of the leader that it follows, and reports whether Raft has accepted it.
func (t *transport) confirmsLeader(id raft.ServerID, term uint64) bool {
	node, fastPath := t.replica.node(), t.fastPath.Load()
	if node == nil || fastPath == nil || t.replica.Trouble() != nil {
		return false
	}
	address, leader := node.LeaderWithID()
	if leader != id {
		return false
	}
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address)}
	answers := make(chan raft.RPCResponse, 1)
	if !t.tryFastPath(*fastPath, raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, RespChan: answers}) {
		return false
	}
	answer, ok := (<-answers).Response.(*raft.AppendEntriesResponse)
	return ok && answer.Success && answer.Term == term
}

// knownStats returns the progress of a follower without a call, if it has confirmed the last entry, and has just answered a datagram.
func (r *Replica) knownStats(id raft.ServerID) (ServerStats, bool) {
	contact, stats := r.transport.contactWith(id), r.ServerStats()
	stats.LastContact = max(time.Since(contact.confirmed), 1) // 0 would be the leader
	return stats, stats.LastContact < checkInterval && stats.LastIndex > 0 && contact.matched == stats.LastIndex
}
