package replica_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// fullPipeline is Raft's pipeline for TCP when it is full: a sender waits until the pipeline is closed, because Raft reads no answer
// after a refusal. The first message is refused when a sender waits.
type fullPipeline struct {
	first   *raft.AppendEntriesRequest
	answers chan raft.AppendFuture
	closed  chan struct{}
	close   func()
}

func (p *fullPipeline) AppendEntries(request *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.first == nil {
		p.first = request
		return refusal{request}, nil
	}
	select {
	case p.answers <- refusal{p.first}:
	case <-p.closed:
	}
	<-p.closed
	return nil, raft.ErrPipelineShutdown
}

func (p *fullPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }
func (p *fullPipeline) Close() error                       { p.close(); return nil }

type refusal struct{ request *raft.AppendEntriesRequest }

func (refusal) Error() error                          { return nil }
func (refusal) Start() time.Time                      { return time.Now() }
func (r refusal) Request() *raft.AppendEntriesRequest { return r.request }
func (refusal) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }

// stallingTransport returns the full pipeline once.
type stallingTransport struct {
	*raft.InmemTransport
	full *atomic.Pointer[fullPipeline]
}

func (s stallingTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if full := s.full.Swap(nil); full != nil {
		return full, nil
	}
	return s.InmemTransport.AppendEntriesPipeline(id, to)
}

// A follower refuses a message while the leader waits for room in the pipeline (hashicorp/raft#612).
func TestRefusalInAFullPipeline(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		full := &fullPipeline{answers: make(chan raft.AppendFuture), closed: make(chan struct{})}
		full.close = sync.OnceFunc(func() { close(full.closed) })
		defer full.close()
		var next atomic.Pointer[fullPipeline]
		next.Store(full)
		nodes, _ := three(t, func(_ string, o *replica.Options) {
			o.Transport = stallingTransport{o.Transport.(*raft.InmemTransport), &next}
		})
		leader := leaderOf(t, nodes)
		leader.must(t, bootstrap())
		synctest.Wait()
		leader.must(t, newPeer(1))
		for id, n := range nodes {
			testenv.Eventually(t, id+" has the entry", func() bool { return n.knows(1) })
		}
		if next.Load() != nil {
			t.Error("the full pipeline was not used")
		}
	})
}
