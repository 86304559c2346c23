package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// commitLog is the log store that Raft sees. It gives each entry a checksum. It also stores the commit index, so that a member that
// restarts alone can apply its log. Both are in the Extensions of the entry:
//
//	size
//	1    2, the version
//	8    commit index at the time of the append
//	4    CRC-32C of the entry's index, term, type and data, and of the 9 bytes above
//
// Versions of feature level 4 write version 1, which has no checksum, and only into the last entry of an append. They ignore version 2.
//
// The index in the entries misses the last append, which is committed later. So when the log is idle, the index is also stored under a key
// of its own. An index never becomes wrong: committed entries are never removed or replaced.
//
// Any goroutine may call note and persisted.
type commitLog struct {
	raft.LogStore
	disk *disk

	staged uint64        // the index for the next append; only Raft's main goroutine uses it
	known  atomic.Uint64 // the highest index that is on disk as committed
	writes atomic.Uint64 // appends
}

var _ raft.LogStore = (*commitLog)(nil)

const (
	plainVersion = 1
	plainSize    = 1 + 8

	checkedVersion = 2
	checkedSize    = plainSize + 4

	noteInterval = 250 * time.Millisecond // how long the log must be idle before the commit index is stored on its own
)

// commitKey is the key of the commit index in the stable store.
var commitKey = []byte("RootdCommitIndex")

// stage sets the commit index that the next append stores.
func (c *commitLog) stage(index uint64) { c.staged = max(c.staged, index) }

func (c *commitLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (c *commitLog) StoreLogs(entries []*raft.Log) error {
	staged := c.staged
	if err := c.LogStore.StoreLogs(withChecksums(entries, staged)); err != nil {
		return err
	}
	c.writes.Add(1)
	c.raise(staged)
	return nil
}

// GetLog implements [raft.LogStore]. The error for an entry that is not what was stored wraps [ErrDamaged].
func (c *commitLog) GetLog(index uint64, entry *raft.Log) error {
	err := readEntry(c.LogStore, index, entry)
	entry.Extensions = nil // they describe this member's disk, so other members do not get them
	return err
}

// note stores the commit index, unless it is on the disk already.
func (c *commitLog) note(index uint64) error {
	if index <= c.known.Load() {
		return nil
	}
	if err := c.disk.SetUint64(commitKey, index); err != nil {
		return err
	}
	c.raise(index)
	return nil
}

func (c *commitLog) raise(index uint64) {
	for {
		old := c.known.Load()
		if index <= old || c.known.CompareAndSwap(old, index) {
			return
		}
	}
}

func (c *commitLog) persisted() uint64 { return c.known.Load() }

// withChecksums returns copies of the entries, because other goroutines may be reading them.
func withChecksums(entries []*raft.Log, commit uint64) []*raft.Log {
	copies := make([]*raft.Log, len(entries))
	for i, e := range entries {
		entry := *e
		entry.Extensions = make([]byte, checkedSize)
		entry.Extensions[0] = checkedVersion
		binary.BigEndian.PutUint64(entry.Extensions[1:], commit)
		binary.BigEndian.PutUint32(entry.Extensions[plainSize:], checksum(&entry))
		copies[i] = &entry
	}
	return copies
}

func checksum(e *raft.Log) uint32 {
	head := make([]byte, 0, 8+8+1)
	head = binary.BigEndian.AppendUint64(head, e.Index)
	head = binary.BigEndian.AppendUint64(head, e.Term)
	head = append(head, byte(e.Type))
	sum := crc32.Checksum(head, castagnoli)
	sum = crc32.Update(sum, castagnoli, e.Data)
	return crc32.Update(sum, castagnoli, e.Extensions[:plainSize])
}

func hasChecksum(e *raft.Log) bool {
	return len(e.Extensions) == checkedSize && e.Extensions[0] == checkedVersion
}

func hasPlainIndex(e *raft.Log) bool {
	return len(e.Extensions) == plainSize && e.Extensions[0] == plainVersion
}

// commitIndexOf returns the commit index that was stored with an entry, or 0.
func commitIndexOf(e *raft.Log) uint64 {
	if !hasChecksum(e) && !hasPlainIndex(e) {
		return 0
	}
	return binary.BigEndian.Uint64(e.Extensions[1:])
}

// readEntry reads an entry and checks it. The error is [raft.ErrLogNotFound], or wraps [ErrDamaged].
func readEntry(log raft.LogStore, index uint64, entry *raft.Log) error {
	*entry = raft.Log{} // the decoder keeps fields that a damaged entry lacks, and writes into slices that the cache may share
	err := recovering(func() error { return log.GetLog(index, entry) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return err
	case err != nil:
		return fmt.Errorf("%w: entry %d cannot be read: %w", ErrDamaged, index, err)
	case entry.Index != index:
		return fmt.Errorf("%w: entry %d has the index %d", ErrDamaged, index, entry.Index)
	case hasChecksum(entry) && checksum(entry) != binary.BigEndian.Uint32(entry.Extensions[plainSize:]):
		return fmt.Errorf("%w: entry %d has a wrong checksum", ErrDamaged, index)
	case !hasChecksum(entry) && !isPlausible(entry):
		return fmt.Errorf("%w: the content of entry %d does not match its type", ErrDamaged, index)
	}
	return nil
}
