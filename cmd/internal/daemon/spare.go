package daemon

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// spare raises GOMAXPROCS while identities are checked. The check runs on threads with low priority. Such a thread keeps one of Go's
// processors even while the kernel makes it wait, which would hold up the packet path. Extra processors solve that, but when idle
// they cost CPU time, so they are removed a while after the last check.
type spare struct {
	base, more int

	wanted atomic.Int64 // last use, in ns since started
	there  atomic.Bool
	mu     sync.Mutex // guards there and GOMAXPROCS

	started time.Time
	set     func(int) int // runtime.GOMAXPROCS, replaced in tests
}

// readers adds processors permanently for socket readers: see [udp.Options]. Call it before all other methods.
func (s *spare) readers(n int) {
	s.base += n
	s.set(s.base)
}

// spareFor is how long the processors stay after the last use.
const spareFor = 30 * time.Second

func newSpare(more int) *spare {
	return &spare{base: runtime.GOMAXPROCS(0), more: more, started: time.Now(), set: runtime.GOMAXPROCS}
}

// want adds the processors before a check.
func (s *spare) want() {
	s.wanted.Store(int64(time.Since(s.started)))
	if !s.there.Load() {
		s.put(true)
	}
}

// put adds or removes the processors. This stops all goroutines for about 50 µs.
func (s *spare) put(there bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.there.Load() == there {
		return
	}
	n := s.base
	if there {
		n += s.more
	}
	s.set(n)
	s.there.Store(there)
}

// run removes unused processors until ctx ends.
func (s *spare) run(ctx context.Context) error {
	for wait.Tick(ctx, spareFor/3) {
		if time.Since(s.started)-time.Duration(s.wanted.Load()) > spareFor {
			s.put(false)
		}
	}
	return nil
}
