package replica

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/safefs"
)

const (
	highWaterName    = "highwater"
	highWaterVersion = 1
)

// mark is how far a replica has come. The other files hold at least this much, unless they are damaged.
type mark struct {
	Owner     uint32 // CRC-32C of the member's ID
	Last      uint64 // index of the last entry
	Commit    uint64
	Snapshot  uint64 // index of the newest snapshot
	Term      uint64
	VotedTerm uint64
	HasVoted  bool // the stable store names a candidate
}

func ownerOf(id string) uint32 { return crc32.Checksum([]byte(id), castagnoli) }

// encode returns the version, the fields, and a CRC-32C of both.
func (m mark) encode() []byte {
	b := binary.BigEndian.AppendUint32([]byte{highWaterVersion}, m.Owner)
	for _, n := range [...]uint64{m.Last, m.Commit, m.Snapshot, m.Term, m.VotedTerm} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = append(b, byte(bit(m.HasVoted)))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeMark(b []byte) (m mark, ok bool) {
	if len(b) == 0 {
		return mark{}, false
	}
	if _, err := binary.Decode(b[1:], binary.BigEndian, &m); err != nil || !bytes.HasPrefix(b, m.encode()) {
		return mark{}, false
	}
	return m, true
}

// readHighWater returns the mark in a replica's directory. A mark that is missing or damaged proves nothing.
func readHighWater(dir string) (m mark, ok bool) {
	b, _ := safefs.ReadFile(filepath.Join(dir, highWaterName))
	return decodeMark(b)
}

// highWater keeps a [mark] in a file of its own. A checksum cannot show that a file has lost its end, or that an older version of it is
// back. The mark can.
//
// The mark rises after a write is on the disk, and without a sync, so an append waits for no second one. After a power cut it may be
// old, but it is never too high. It falls, with a sync, before entries are deleted.
type highWater struct {
	store
	file *os.File // nil: it could not be created

	mu   sync.Mutex // guards mark, and is held while it is written
	mark mark
}

// openHighWater continues with the mark that [verify] has found.
func openHighWater(s store, dir string, found mark, log *slog.Logger) *highWater {
	h := &highWater{store: s, mark: found}
	path := filepath.Join(dir, highWaterName)
	file, err := safefs.OpenFile(path, os.O_WRONLY|os.O_CREATE|safefs.NoFollow, 0o600)
	if err == nil {
		_, err = file.WriteAt(found.encode(), 0)
	}
	if err != nil { // a member must start with a full disk
		log.Warn("cannot write the high-water mark: a loss of the newest entries would not be noticed", "error", err)
		_ = file.Close()
		_ = safefs.Remove(path) // an old mark could become too high
		return h
	}
	h.file = file
	return h
}

func (h *highWater) current() mark {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mark
}

func (h *highWater) write(change func(*mark)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(&h.mark)
	if h.file == nil {
		return nil
	}
	_, err := h.file.WriteAt(h.mark.encode(), 0)
	return err
}

// raise changes the mark. After an error the file has an older one, which is still true.
func (h *highWater) raise(change func(*mark)) { _ = h.write(change) }

func (h *highWater) writeAndSync(change func(*mark)) error {
	if err := h.write(change); err != nil || h.file == nil {
		return err
	}
	if err := syncData(h.file); err != nil {
		return fmt.Errorf("sync %s: %w", h.file.Name(), err)
	}
	return nil
}

func (h *highWater) StoreLog(entry *raft.Log) error { return h.StoreLogs([]*raft.Log{entry}) }

func (h *highWater) StoreLogs(entries []*raft.Log) error {
	if err := h.store.StoreLogs(entries); err != nil || len(entries) == 0 {
		return err
	}
	last := entries[len(entries)-1]
	h.raise(func(m *mark) {
		m.Last = max(m.Last, last.Index)
		m.Commit = max(m.Commit, commitIndexOf(last))
	})
	return nil
}

func (h *highWater) DeleteRange(from, to uint64) error {
	if to >= h.current().Last {
		// Only what is committed is certain to stay, in the log or in a snapshot. The next append raises the mark again.
		if err := h.writeAndSync(func(m *mark) { m.Last = m.Commit }); err != nil {
			return err
		}
	}
	return h.store.DeleteRange(from, to)
}

func (h *highWater) Set(key, value []byte) error {
	var number uint64
	if len(value) == 8 {
		number = binary.BigEndian.Uint64(value)
	}
	if bytes.Equal(key, commitKey) {
		// The value in the database has no checksum, so the next start compares it with this one.
		if err := h.writeAndSync(func(m *mark) { m.Commit = max(m.Commit, number) }); err != nil {
			return err
		}
		return h.store.Set(key, value)
	}
	if err := h.store.Set(key, value); err != nil {
		return err
	}
	h.raise(func(m *mark) {
		switch {
		case bytes.Equal(key, termKey):
			m.Term = number
		case bytes.Equal(key, voteTermKey):
			m.VotedTerm = number
		case bytes.Equal(key, voteCandidateKey):
			m.HasVoted = len(value) > 0
		}
	})
	return nil
}

// noteSnapshot is called when a snapshot is on the disk.
func (h *highWater) noteSnapshot(index uint64) {
	h.raise(func(m *mark) {
		m.Snapshot = max(m.Snapshot, index)
		m.Commit = max(m.Commit, index)
	})
}

func (h *highWater) close() error {
	if h.file == nil {
		return nil
	}
	_ = syncData(h.file) // without it, the mark is only older
	return h.file.Close()
}
