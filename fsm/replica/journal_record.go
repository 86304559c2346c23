package replica

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

// A record of the journal holds the entries of one append. It fills whole blocks, so a write that a power cut
// interrupts cannot damage an earlier record. Numbers are big-endian.
//
//	size
//	4    CRC-32C of the rest, without the padding
//	8    round: see [journal]
//	4    length of the entries
//	n    each entry: index (8), term (8), time of the append in ns (8), Raft's type (1), lengths of data and extensions (4 each), data,
//	     extensions
//	..   zeros up to a multiple of blockSize
const (
	blockSize      = 4096
	recordHeadSize = 4 + 8 + 4             // checksum, round, length of the entries
	entryHeadSize  = 8 + 8 + 8 + 1 + 4 + 4 // index, term, time, type, lengths of data and extensions
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func wholeBlocks(size int) int { return (size + blockSize - 1) / blockSize * blockSize }

func entriesSize(entries []*raft.Log) (size int) {
	for _, e := range entries {
		size += entryHeadSize + len(e.Data) + len(e.Extensions)
	}
	return size
}

func recordSize(entries []*raft.Log) int { return wholeBlocks(recordHeadSize + entriesSize(entries)) }

func appendRecord(b []byte, round uint64, entries []*raft.Log) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint64(b, round)
	b = binary.BigEndian.AppendUint32(b, uint32(entriesSize(entries)))
	for _, e := range entries {
		var appendedNs int64
		if !e.AppendedAt.IsZero() {
			appendedNs = e.AppendedAt.UnixNano()
		}
		b = binary.BigEndian.AppendUint64(b, e.Index)
		b = binary.BigEndian.AppendUint64(b, e.Term)
		b = binary.BigEndian.AppendUint64(b, uint64(appendedNs))
		b = append(b, byte(e.Type))
		b = binary.BigEndian.AppendUint32(b, uint32(len(e.Data)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(e.Extensions)))
		b = append(append(b, e.Data...), e.Extensions...)
	}
	binary.BigEndian.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
	return append(b, make([]byte, start+recordSize(entries)-len(b))...)
}

// readRecords returns the entries of a round, and the offset after its last record. A broken record at the end may be an interrupted
// write; the high-water mark shows whether it was acknowledged. A broken record before an intact one is damage: then the entries
// are those before it.
func readRecords(content []byte, round uint64) (entries []*raft.Log, end int, err error) {
	for offset := 0; offset < len(content); {
		body, ok := recordAt(content[offset:], round)
		if !ok {
			offset += blockSize
			continue
		}
		if offset != end {
			return entries, 0, fmt.Errorf("%w: the record at byte %d is broken", ErrDamaged, end)
		}
		if entries, ok = appendEntries(entries, body); !ok {
			return nil, 0, fmt.Errorf("%w: the record at byte %d has an incomplete entry", ErrDamaged, offset)
		}
		offset += wholeBlocks(recordHeadSize + len(body))
		end = offset
	}
	return entries, end, nil
}

// committedInRecords returns the highest commit index in the intact records of all rounds. Entries of earlier rounds may have been
// replaced since, but a commit index stays true.
func committedInRecords(content []byte) (commit uint64) {
	for offset := 0; offset+recordHeadSize <= len(content); offset += blockSize {
		round := binary.BigEndian.Uint64(content[offset+4:])
		body, _ := recordAt(content[offset:], round)
		entries, _ := appendEntries(nil, body)
		for _, e := range entries {
			commit = max(commit, commitIndexOf(e))
		}
	}
	return commit
}

// recordAt returns the encoded entries, if b begins with an intact record of the round.
func recordAt(b []byte, round uint64) (body []byte, ok bool) {
	if len(b) < recordHeadSize || binary.BigEndian.Uint64(b[4:]) != round {
		return nil, false
	}
	end := recordHeadSize + uint64(binary.BigEndian.Uint32(b[12:]))
	if end > uint64(len(b)) || crc32.Checksum(b[4:end], castagnoli) != binary.BigEndian.Uint32(b) {
		return nil, false
	}
	return b[recordHeadSize:end], true
}

func appendEntries(entries []*raft.Log, b []byte) (_ []*raft.Log, ok bool) {
	for len(b) >= entryHeadSize {
		e := &raft.Log{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:]), Type: raft.LogType(b[24])}
		if appendedNs := int64(binary.BigEndian.Uint64(b[16:])); appendedNs != 0 {
			e.AppendedAt = time.Unix(0, appendedNs)
		}
		dataEnd := entryHeadSize + uint64(binary.BigEndian.Uint32(b[25:]))
		end := dataEnd + uint64(binary.BigEndian.Uint32(b[29:]))
		if end > uint64(len(b)) {
			return nil, false
		}
		e.Data, e.Extensions = append(e.Data, b[entryHeadSize:dataEnd]...), append(e.Extensions, b[dataEnd:end]...)
		entries, b = append(entries, e), b[end:]
	}
	return entries, len(b) == 0
}
