package replica

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// A transfer of the leadership puts a request into a queue of the goroutine that replicates to the successor. The queue has one place. If
// that goroutine is busy, the transfer times out and its request stays. A second transfer then waits for the place, and cannot be
// cancelled. If the term ends meanwhile, it waits forever, and the member refuses all entries whenever it leads again
// (hashicorp/raft#696). So a second transfer to a server begins only when the queue is empty.

var errStillBehind = errors.New("it has not caught up since the last attempt")

// roundsToDrain is the number of rounds of replication after which the queue counts as empty. Raft does not show the queue. Each round
// takes a waiting request with a chance of at least one half.
const roundsToDrain = 32

// transfers tracks the transfers of the leadership that may have left a request in a queue. Any goroutine may use it.
type transfers struct {
	mu       sync.Mutex // guards the map and its values
	attempts map[raft.ServerID]*transferAttempt
}

// transferAttempt is the last transfer to a server.
type transferAttempt struct {
	term       uint64 // a new term has new queues
	running    bool
	roundsLeft int // until the queue is empty
}

// begin starts a transfer to a server if that is safe.
func (t *transfers) begin(node *raft.Raft, to raft.Server) raft.Future {
	attempt, err := t.admit(to.ID, node.CurrentTerm())
	if err != nil {
		return futureFunc(func() error { return err })
	}
	transfer := node.LeadershipTransferToServer(to.ID, to.Address)
	return futureFunc(func() error {
		err := transfer.Error()
		t.end(attempt, err)
		return err
	})
}

type futureFunc func() error

func (f futureFunc) Error() error { return f() }

func (t *transfers) admit(to raft.ServerID, term uint64) (*transferAttempt, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.attempts[to]
	switch {
	case last == nil, last.term < term:
	case last.running:
		return nil, raft.ErrLeadershipTransferInProgress
	case last.roundsLeft > 0:
		return nil, errStillBehind
	}
	if t.attempts == nil {
		t.attempts = map[raft.ServerID]*transferAttempt{}
	}
	attempt := &transferAttempt{term: term, running: true, roundsLeft: roundsToDrain}
	t.attempts[to] = attempt
	return attempt, nil
}

func (t *transfers) end(attempt *transferAttempt, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	attempt.running = false
	neverBegan := errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrNotLeader)
	if neverBegan {
		attempt.roundsLeft = 0
	}
}

// caughtUp notes that Raft sends the order to take over. It does that only after its request was taken from the queue.
func (t *transfers) caughtUp(to raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if attempt := t.attempts[to]; attempt != nil {
		attempt.roundsLeft = 0
	}
}

// isDraining reports whether a transfer to a server waits for rounds of replication.
func (t *transfers) isDraining(to raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	attempt := t.attempts[to]
	return attempt != nil && attempt.roundsLeft > 0
}

// countRound notes that the goroutine that replicates to a server has ended a round, and looks at its queue again.
func (t *transfers) countRound(to raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	attempt := t.attempts[to]
	if attempt != nil && !attempt.running && attempt.roundsLeft > 0 {
		attempt.roundsLeft--
	}
}
