package replica

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// errNoDisk is the result of messages from and to a member that cannot write its log.
var errNoDisk = errors.New("the member cannot write its log")

// maxAppendEntries is the maximum number of entries in one message.
const maxAppendEntries = 512

// maxMessage is the maximum size of the entries in one message, unless a single entry is larger. Raft limits only their number. But 512 full
// entries are 50 MB: on a slow line every attempt would time out, and a member that lags behind would never catch up.
const maxMessage = 4 << 20

// transport is the transport that Raft sees. It stays open when Raft restarts.
//
// Raft's main loop writes the log, so it stops while the disk hangs. But other goroutines send its heartbeats: a leader with such a disk would
// stay the leader and commit nothing. So this transport holds back the messages of a leader until the log can be written, and another
// member takes over. Meanwhile it answers the heartbeats of the new leader.
//
// It also limits the size of messages. Raft continues after the last entry that was sent.
type transport struct {
	raft.Transport
	replica *Replica

	inbox     chan raft.RPC // the messages for Raft's main loop: see inbox.go
	closed    chan struct{}
	terms     *termGate
	transfers transfers

	leader atomic.Pointer[heardLeader] // set while Raft cannot store its term; may be nil

	transferMS atomic.Int64 // when the last transfer of the leadership began: see awaitContact

	fastPath atomic.Pointer[func(raft.RPC)] // Raft's handler of heartbeats; nil before its first start

	mu        sync.Mutex // guards the following, and the values of the maps
	followers map[raft.ServerID]*followerContact
	awaited   map[heartbeatKey]chan struct{} // heartbeats in datagrams; closed by the answer
	numbered  uint32                         // of the last one
}

// followerContact is what this member has heard of a server while it led.
type followerContact struct {
	answered time.Time                 // its last answer on a connection
	asked    time.Time                 // the first message on a connection since then; zero: none
	failed   time.Time                 // the last message to it that failed
	accepted raft.AppendEntriesRequest // where the next pipeline to it begins
	matched  uint64                    // the last entry that it has confirmed

	reached   uint64 // the last entry that it has confirmed, or gets with a snapshot; unlike matched, a refusal leaves it
	receiving bool   // a snapshot is on its way to it

	confirmed  time.Time     // its last answer in a datagram
	roundTrip  time.Duration // of the last datagram that was not repeated
	connecting bool          // a heartbeat that accompanies datagrams is under way on a connection
}

// withFollower calls f with the lock held.
func (t *transport) withFollower(id raft.ServerID, f func(*followerContact)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.followers[id] == nil {
		t.followers[id] = &followerContact{}
	}
	f(t.followers[id])
}

// contactWith returns a copy of what is known of a server.
func (t *transport) contactWith(id raft.ServerID) (contact followerContact) {
	t.withFollower(id, func(f *followerContact) { contact = *f })
	return contact
}

// heardLeader is a leader that sent a heartbeat while Raft waited for the disk.
type heardLeader struct {
	term     uint64
	id, addr string
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
)

func newTransport(t raft.Transport, r *Replica) *transport {
	return &transport{
		Transport: t, replica: r, inbox: make(chan raft.RPC), closed: make(chan struct{}), terms: newTermGate(),
		followers: map[raft.ServerID]*followerContact{}, awaited: map[heartbeatKey]chan struct{}{},
	}
}

func (t *transport) close() {
	close(t.closed)
	if c, ok := t.Transport.(raft.WithClose); ok {
		_ = c.Close() // Raft has ended
	}
}

// mayLead waits until the log can be written, unless this member is the only voter.
func (t *transport) mayLead() error {
	s := t.replica.stores.disk.state()
	if s.err == nil || t.replica.onlyVoter() {
		return nil
	}
	if now := t.replica.run.Load(); now != nil {
		select {
		case <-s.changed:
		case <-now.ending:
		}
	}
	return errNoDisk // the message is outdated
}

// AppendEntries implements [raft.Transport]: heartbeats, too.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.mayLead(); err != nil {
		return err
	}
	if isHeartbeat(args) {
		return t.heartbeat(id, to, args, resp)
	}
	offered := len(args.Entries)
	shorten(args)
	endsRound := len(args.Entries) == offered && offered < maxAppendEntries // otherwise Raft sends more at once
	if err := t.call(id, to, args, resp); err != nil {
		t.awaitContact(id, args.Term)
		return err
	}
	if resp.Success {
		t.withFollower(id, func(f *followerContact) { f.accepted = afterMessage(args) })
		if endsRound {
			t.transfers.countRound(id)
		}
	}
	return nil
}

func isHeartbeat(m *raft.AppendEntriesRequest) bool {
	return m.PrevLogEntry == 0 && len(m.Entries) == 0
}

// call sends a message on a connection, and waits for the answer.
func (t *transport) call(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.noteMessage(id)
	err := t.Transport.AppendEntries(id, to, args, resp)
	if err == nil {
		t.noteAnswer(id, args, resp)
	}
	return err
}

// noteMessage records that an answer on a connection is awaited.
func (t *transport) noteMessage(id raft.ServerID) {
	t.withFollower(id, func(f *followerContact) { f.asked = cmp.Or(f.asked, time.Now()) })
}

// noteAnswer records an answer that came on a connection.
func (t *transport) noteAnswer(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	t.withFollower(id, func(f *followerContact) {
		f.answered, f.asked = time.Now(), time.Time{}
		switch {
		case !resp.Success:
			f.matched = 0
		case !isHeartbeat(args):
			f.matched = afterMessage(args).PrevLogEntry
			f.reached = f.matched
		}
	})
}

// lastAnswer returns when a server last answered this leader, in any way.
func (t *transport) lastAnswer(id raft.ServerID) time.Time {
	contact := t.contactWith(id)
	if contact.confirmed.After(contact.answered) {
		return contact.confirmed
	}
	return contact.answered
}

// firstNeeded returns the first entry that a follower needs of a log that begins with first, or [math.MaxUint64]. That is the last one
// which the follower has, because Raft reads its term for the next message. A follower that is away does not count, and neither does one
// that needs a snapshot anyway.
func (t *transport) firstNeeded(first uint64) uint64 {
	const awayAfter = time.Minute
	t.mu.Lock()
	defer t.mu.Unlock()
	needed := uint64(math.MaxUint64)
	for _, f := range t.followers {
		isThere := f.receiving || time.Since(f.answered) < awayAfter || time.Since(f.confirmed) < awayAfter
		if isThere && f.reached+1 >= first {
			needed = min(needed, f.reached)
		}
	}
	return needed
}

// shorten removes entries from the end of a message that is too long.
func shorten(args *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range args.Entries {
		if size += len(e.Data); size > maxMessage && i > 0 {
			args.Entries = args.Entries[:i]
			return
		}
	}
}

func (t *transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.mayLead(); err != nil {
		return err
	}
	t.withFollower(id, func(f *followerContact) { f.receiving, f.reached = true, args.LastLogIndex })
	err := t.Transport.InstallSnapshot(id, to, args, resp, data)
	t.withFollower(id, func(f *followerContact) {
		f.receiving = false
		if err == nil {
			f.answered = time.Now()
		}
	})
	if err != nil {
		t.awaitContact(id, args.Term)
	}
	return err
}

func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	v, ok := t.Transport.(raft.WithPreVote)
	if !ok {
		return raft.ErrUnsupportedProtocol // Open refuses such a transport
	}
	return v.RequestPreVote(id, to, args, resp)
}

// TimeoutNow implements [raft.Transport]. Raft refuses all entries while it waits for the answer, so the wait is limited.
func (t *transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.transfers.caughtUp(id)
	done := make(chan error, 1)
	var answer raft.TimeoutNowResponse
	go func() { done <- t.Transport.TimeoutNow(id, to, args, &answer) }()
	select {
	case err := <-done:
		*resp = answer
		return err
	case <-time.After(t.replica.now.Load().Lease):
		return errNoAnswer
	}
}

// answer answers other members while Raft waits for the disk. Otherwise each message would leak a connection and a goroutine.
func (t *transport) answer(ctx context.Context) {
	for {
		s := t.replica.stores.disk.state()
		messages := t.Consumer()
		if s.err == nil {
			messages = nil // Raft reads them
		}
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		case rpc := <-messages:
			go t.respond(rpc) // a snapshot is read to its end
		}
	}
}

// respond answers heartbeats: the leader sees that this member is up, and this member learns who leads. All other messages need the disk.
func (t *transport) respond(rpc raft.RPC) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // the next message follows the snapshot in the stream
	}
	a, ok := rpc.Command.(*raft.AppendEntriesRequest)
	now := t.replica.run.Load()
	if !ok || now == nil {
		rpc.Respond(nil, errNoDisk)
		return
	}
	resp := &raft.AppendEntriesResponse{RPCHeader: a.RPCHeader, Term: now.node.CurrentTerm(), LastLog: now.node.LastIndex()}
	if a.Term < resp.Term || a.PrevLogEntry > 0 || len(a.Entries) > 0 {
		rpc.Respond(resp, errNoDisk)
		return
	}
	t.leader.Store(&heardLeader{term: a.Term, id: string(a.ID), addr: string(t.DecodePeer(a.Addr))})
	resp.Term, resp.Success = a.Term, true
	rpc.Respond(resp, nil)
}

// rpcHeader returns the header of the messages that this member sends beside Raft's own.
func (r *Replica) rpcHeader() raft.RPCHeader {
	self := r.transport.EncodePeer(raft.ServerID(r.opts.ID), r.transport.LocalAddr())
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.opts.ID), Addr: self}
}
