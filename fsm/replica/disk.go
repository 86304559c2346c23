package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/wait"
)

// ErrDisk is wrapped when the log cannot be written: the disk is full, fails or does not answer.
var ErrDisk = errors.New("cannot write the log")

var errStopped = errors.New("the replica is stopping")

const (
	firstRetry   = 100 * time.Millisecond
	lastRetry    = 2 * time.Second
	diskInterval = 250 * time.Millisecond // between checks of running writes
	diskReminder = 10 * time.Minute       // between two log lines about the same error

	// deleteAtOnce is how many entries one transaction deletes. No entry can be appended meanwhile.
	deleteAtOnce = 1000
)

// store is the interface of the database that Raft uses.
type store interface {
	raft.LogStore
	raft.StableStore
}

// disk repeats writes that fail until they work. Raft cannot handle such an error: it panics if it cannot save its term, and a single voter
// with a full disk starts several elections a second. So for Raft, a full or broken disk is only a slow one.
//
// The rest of the replica reads [disk.state]. It lets another member lead (transport.go), or refuses new entries.
type disk struct {
	store
	path  string // of the log
	log   *slog.Logger
	limit time.Duration // how long a write may take

	now     atomic.Pointer[diskState]
	runs    atomic.Bool   // Raft runs; before that, a failed write returns its error
	stopped chan struct{} // closed by stop
	failed  wait.Signal   // an attempt to write has failed

	mu     sync.Mutex // guards the following
	writes []*write   // running, oldest first
	worst  time.Duration
	cache  map[string][]byte // values of the stable store that were read or written
	first  uint64            // first index of the log; 0: it is empty
	last   uint64
}

// diskState is whether the log can be written.
type diskState struct {
	err     error         // why it cannot be written; wraps ErrDisk
	since   time.Time     // when this state began
	changed chan struct{} // closed when the next state begins
}

// write is a running write.
type write struct {
	began time.Time
	err   error // of the last attempt
}

var _ store = (*disk)(nil)

func newDisk(s store, path string, limit time.Duration, log *slog.Logger) (*disk, error) {
	d := &disk{store: s, path: path, log: log, limit: limit, stopped: make(chan struct{}), cache: map[string][]byte{}}
	d.now.Store(&diskState{changed: make(chan struct{})})
	var err error
	if d.first, err = s.FirstIndex(); err != nil {
		return nil, err
	}
	d.last, err = s.LastIndex()
	return d, err
}

// state returns whether the log can be written. It reads memory only.
func (d *disk) state() *diskState { return d.now.Load() }

// stop stops the repetition of failed writes. Call it after Raft's shutdown has begun.
func (d *disk) stop() { close(d.stopped) }

// do repeats a write until it works.
func (d *disk) do(f func() error) error {
	w := &write{began: time.Now()}
	d.mu.Lock()
	d.writes = append(d.writes, w)
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.writes = slices.DeleteFunc(d.writes, func(x *write) bool { return x == w })
		d.worst = max(d.worst, time.Since(w.began))
	}()
	backoff := wait.Backoff{First: firstRetry, Max: lastRetry}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		err := f()
		if err == nil || !d.runs.Load() {
			return err
		}
		d.mu.Lock()
		w.err = err
		d.mu.Unlock()
		d.failed.Notify()
		select {
		case <-d.stopped:
			return fmt.Errorf("%w: %w", errStopped, err)
		case <-time.After(pause):
		}
	}
}

// pending returns how long the oldest write has been running, 0 if there is none, and the duration of the longest write.
func (d *disk) pending() (now, worst time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.writes) > 0 {
		now = time.Since(d.writes[0].began)
	}
	return now, max(d.worst, now)
}

// trouble returns why the log cannot be written, or nil.
func (d *disk) trouble() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.writes {
		if w.err != nil {
			return fmt.Errorf("%w: %w", ErrDisk, w.err)
		}
	}
	if len(d.writes) > 0 && time.Since(d.writes[0].began) > d.limit {
		return fmt.Errorf("%w: the disk with %s does not respond", ErrDisk, d.path)
	}
	return nil
}

// watch keeps the state current until ctx ends.
func (d *disk) watch(ctx context.Context) {
	var logged time.Time
	for d.pause(ctx) {
		old, err := d.state(), d.trouble()
		if err != nil && time.Since(logged) >= diskReminder {
			d.log.Error("cannot write the log; clients are still served", "error", err)
			logged = time.Now()
		}
		if (err != nil) == (old.err != nil) {
			continue
		}
		d.now.Store(&diskState{err: err, since: time.Now(), changed: make(chan struct{})})
		close(old.changed)
		if err == nil {
			d.log.Info("writing the log again", "duration", time.Since(old.since))
			logged = time.Time{}
		}
	}
}

// pause waits for the next check of the running writes. One a second is enough while they succeed, and may take long.
func (d *disk) pause(ctx context.Context) bool {
	failed := d.failed.Next()
	if d.state().err != nil || d.trouble() != nil || d.limit < 4*wait.Rest {
		return wait.Tick(ctx, diskInterval)
	}
	return wait.TickAfter(ctx, failed, diskInterval)
}

func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *disk) StoreLogs(logs []*raft.Log) error {
	err := d.do(func() error { return d.store.StoreLogs(logs) })
	if err != nil || len(logs) == 0 {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.first == 0 {
		d.first = logs[0].Index
	}
	d.last = max(d.last, logs[len(logs)-1].Index)
	return nil
}

// bounds returns the first and the last index of the log. It reads memory only.
func (d *disk) bounds() (first, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.first, d.last
}

func (d *disk) FirstIndex() (uint64, error) {
	first, _ := d.bounds()
	return first, nil
}

func (d *disk) LastIndex() (uint64, error) {
	_, last := d.bounds()
	return last, nil
}

// DeleteRange implements [raft.LogStore]. It uses several transactions, so that entries can be appended in between. A crash leaves no gap in
// the log: old entries are deleted from the first one forwards, replaced entries from the last one backwards.
func (d *disk) DeleteRange(from, to uint64) error {
	first, last := d.bounds()
	replacesAll := first != 0 && from == first && to >= last // the log begins right after a snapshot
	if from > first || replacesAll {
		return d.do(func() error { return d.deleteBack(from, to) })
	}
	for {
		first, _ := d.bounds()
		if first == 0 || first > to {
			return nil
		}
		end := min(first+deleteAtOnce-1, to)
		if err := d.store.DeleteRange(first, end); err != nil {
			return err // harmless: the log is only longer than necessary
		}
		next, err := d.store.FirstIndex() // there may be a gap after end
		if err != nil {
			return err
		}
		d.mu.Lock()
		d.setBounds(max(next, end+1, d.first), d.last) // another deletion may be ahead
		d.mu.Unlock()
	}
}

func (d *disk) deleteBack(from, to uint64) error {
	_, last := d.bounds()
	for to = min(to, last); to >= from; {
		begin := max(from, to-min(to, deleteAtOnce-1))
		if err := d.store.DeleteRange(begin, to); err != nil {
			return err
		}
		to = begin - 1
	}
	last, err := d.store.LastIndex() // there may be a gap before from
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setBounds(d.first, last)
	return nil
}

// setBounds sets the first and last index of the log. Appends and deletions can run concurrently, so each must update only its own bound.
// Otherwise Raft would overwrite entries that it does not see. The caller holds mu.
func (d *disk) setBounds(first, last uint64) {
	if last < first {
		first, last = 0, 0
	}
	d.first, d.last = first, last
}

// Set implements [raft.StableStore]. It does not write a value that is on the disk already, so that a member can start with a full disk.
func (d *disk) Set(key, val []byte) error {
	if old, err := d.Get(key); err == nil && bytes.Equal(old, val) {
		return nil
	}
	if err := d.do(func() error { return d.store.Set(key, val) }); errors.Is(err, errStopped) {
		runtime.Goexit() // Raft would panic on an error. It is shutting down, so its goroutine is not needed any more.
	} else if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cache[string(key)] = bytes.Clone(val)
	return nil
}

func (d *disk) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	val, ok := d.cache[string(key)]
	d.mu.Unlock()
	if ok {
		return val, nil
	}
	val, err := d.store.Get(key)
	if err == nil {
		d.mu.Lock()
		d.cache[string(key)] = val
		d.mu.Unlock()
	}
	return val, err
}

func (d *disk) SetUint64(key []byte, val uint64) error {
	return d.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

func (d *disk) GetUint64(key []byte) (uint64, error) {
	val, err := d.Get(key)
	if err != nil {
		return 0, err
	}
	if len(val) != 8 {
		return 0, fmt.Errorf("%w: %d bytes under %q, not 8", ErrDamaged, len(val), key)
	}
	return binary.BigEndian.Uint64(val), nil
}
