package table

import (
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"
)

const (
	blockBytes = blockSlots * slotWords * 8
	minChunk   = 2 << 20
	maxChunk   = 64 << 20

	// largeFrom is the pool size from which huge pages are used, and from which the next chunk is prepared in advance. Smaller pools
	// get their memory from the system page by page.
	largeFrom = 16 << 20
)

// An arena allocates the memory blocks of a table. It takes memory from the system in chunks and returns it when nothing refers to
// the arena: no table, no segment that a reader holds, no [Frozen]. Only the writer and loaders use the pools; anyone may read the
// counters.
//
// Slots and entries have separate chunks. Most lookups end at a slot, so packing slots onto few pages saves TLB misses.
type arena struct {
	take  func(size int, huge bool) ([]block, error) // takes zeroed memory from the system
	touch func([]block)                              // faults the memory in before it is used; nil: skip

	mu      sync.Mutex // guards the pools; only loaders contend for it
	slots   pool[block]
	entries pool[entryBlock]

	total  atomic.Int64 // bytes taken from the system
	unused atomic.Int64 // part of total that no segment uses
}

// A pool holds the free blocks of one kind.
type pool[B block | entryBlock] struct {
	fresh []B            // unused blocks of the newest chunk
	ahead <-chan []block // delivers the next chunk, empty if the system has no memory; nil: not requested
	free  []*B           // returned blocks, not cleared
	total int            // bytes taken from the system, without the chunk in ahead
}

// mappings is separate from the arena, so that the cleanup can still use it when the arena is unreachable.
type mappings struct {
	mu   sync.Mutex
	list [][]byte
}

func newArena(o Options) *arena {
	a := &arena{}
	if o.OnHeap {
		a.take = func(size int, _ bool) ([]block, error) { return make([]block, size/blockBytes), nil }
		return a
	}
	if runtime.GOOS == "linux" {
		a.touch = func(b []block) {
			touchMemory(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(b))), len(b)*blockBytes))
		}
	}
	maps := &mappings{}
	a.take = func(size int, huge bool) ([]block, error) {
		m, err := mapMemory(size, huge && o.HugePages)
		if err != nil {
			return nil, err
		}
		maps.mu.Lock()
		maps.list = append(maps.list, m)
		maps.mu.Unlock()
		return unsafe.Slice((*block)(unsafe.Pointer(unsafe.SliceData(m))), size/blockBytes), nil
	}
	runtime.AddCleanup(a, func(maps *mappings) {
		for _, m := range maps.list {
			unmapMemory(m)
		}
	}, maps)
	return a
}

// get returns a block and reports whether it may contain old data.
func (p *pool[B]) get(a *arena) (b *B, dirty bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(p.free); n > 0 {
		b, p.free = p.free[n-1], p.free[:n-1]
		a.unused.Add(-p.size())
		return b, true, nil
	}
	if len(p.fresh) == 0 {
		if err := p.extend(a); err != nil {
			return nil, false, err
		}
	}
	b, p.fresh = &p.fresh[0], p.fresh[1:]
	a.unused.Add(-p.size())
	return b, false, nil
}

// put returns a block that no segment of the current directory uses.
func (p *pool[B]) put(a *arena, b *B) {
	if b != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		p.free = append(p.free, b)
		a.unused.Add(p.size())
	}
}

func (p *pool[B]) size() int64 {
	var b B
	return int64(unsafe.Sizeof(b))
}

// extend takes another chunk from the system, an eighth of the present size.
//
// The system provides memory at the first access, which can take milliseconds for a huge page, and new mappings wait for such
// accesses. A log entry must not wait that long. So when a large pool starts a new chunk, a short-lived goroutine maps the next one
// and touches it.
func (p *pool[B]) extend(a *arena) error {
	var chunk []block
	if p.ahead != nil {
		chunk = <-p.ahead // requested a whole chunk ago, so it is ready
		p.ahead = nil
	}
	if len(chunk) == 0 {
		var err error
		if chunk, err = a.chunk(p.step(), p.large()); err != nil {
			p.fresh = nil
			return err
		}
	}
	p.fresh = unsafe.Slice((*B)(unsafe.Pointer(unsafe.SliceData(chunk))), len(chunk)*blockBytes/int(p.size()))
	p.total += len(chunk) * blockBytes
	if a.touch == nil || !p.large() {
		return nil
	}
	ahead, size := make(chan []block, 1), p.step()
	p.ahead = ahead
	go func() {
		next, _ := a.chunk(size, true) // an error is reported when the chunk is needed
		ahead <- next
		a.touch(next)
		runtime.KeepAlive(a) // keeps the mapping alive until here
	}()
	return nil
}

func (p *pool[B]) large() bool { return p.total >= largeFrom }
func (p *pool[B]) step() int   { return min(max(p.total/8, minChunk), maxChunk) &^ (minChunk - 1) }

// chunk takes memory from the system. The caller need not hold the lock.
func (a *arena) chunk(size int, huge bool) ([]block, error) {
	b, err := a.take(size, huge)
	if err != nil {
		return nil, err
	}
	a.total.Add(int64(size))
	a.unused.Add(int64(size))
	return b, nil
}
