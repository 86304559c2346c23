package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
)

// This file reads the snapshots whose format persist.go describes.

// Restore implements [raft.FSM]. It checks every block, the counts and the state hash, and then replaces the state at once. After an
// error the old state stays. The error wraps [ErrDamaged], [ErrTooNew] or [ErrMalformed].
func (f *FSM) Restore(rc io.ReadCloser) error {
	st, err := readSnapshot(rc, f.opts.Table)
	if cerr := rc.Close(); err == nil && cerr != nil {
		_ = st.peers.Close()
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	// The old table is not closed, because readers may still use it. Its memory is released after the last reader.
	f.mu.Lock()
	defer f.mu.Unlock()
	f.st = *st
	f.nets = network.NewWriter(st.Networks)
	f.staged = nil // the snapshot is newer
	f.restoredAt.Store(0)
	f.feed.add(&f.st, true)
	f.noteChange(f.st.Index)
	f.publish()
	return nil
}

func readSnapshot(r io.Reader, o table.Options) (*State, error) {
	s := new(State)
	sr := snapshotReader{r: r}
	peers, err := sr.header(s)
	if err != nil {
		return nil, err
	}
	o.Capacity = max(o.Capacity, peers)
	if s.peers, err = table.New(o); err != nil {
		return nil, fmt.Errorf("make peer table: %w", err)
	}
	err = sr.meta(s)
	if err == nil {
		err = s.fill(&sr)
	}
	if err == nil {
		err = sr.finish(s, peers, s.peers.Len())
	}
	if err != nil {
		_ = s.peers.Close()
		return nil, err
	}
	return s, nil
}

// snapshotReader reads a snapshot block by block. Its memory is limited by the largest block.
type snapshotReader struct {
	r       io.Reader
	version uint16
	n       int             // number of blocks read
	buf     []byte          // the last block
	nets    *network.Writer // content of network blocks, or nil
	end     []byte          // payload of the end block
}

func (sr *snapshotReader) header(s *State) (peers int, err error) {
	var b [snapshotHeader]byte
	if _, err := io.ReadFull(sr.r, b[:]); err != nil {
		return 0, truncated("header", err)
	}
	body := b[:snapshotHeader-4]
	switch {
	case string(body[:8]) != snapshotMagic:
		return 0, fmt.Errorf("%w: not a snapshot of rootd", ErrDamaged)
	case crc(body) != binary.BigEndian.Uint32(b[len(body):]):
		return 0, fmt.Errorf("%w: checksum of the header does not match", ErrDamaged)
	}
	switch sr.version = binary.BigEndian.Uint16(b[8:]); {
	case sr.version > guardedVersion:
		return 0, fmt.Errorf("snapshot of version %d: %w", sr.version, ErrTooNew)
	case sr.version < snapshotVersion:
		return 0, fmt.Errorf("%w: snapshot of version %d, from before the first release", ErrMalformed, sr.version)
	}
	s.Index = binary.BigEndian.Uint64(b[10:])
	n := binary.BigEndian.Uint64(b[18:])
	if n > 1<<40 {
		return 0, fmt.Errorf("%w: %d peers", ErrMalformed, n)
	}
	return int(n), nil
}

// maxBlock has the largest payload of each type of block.
var maxBlock = map[byte]int{
	blockMeta: maxMeta, blockRTTs: blockRecords * rttSize, blockNets: maxNetsBlock, blockAudit: maxAuditBlock,
	blockAccess: maxAccessBlock, blockRequests: maxRequestsBlock, blockPeers: blockRecords * recordSize, blockEnd: endSize,
	blockOffsets: offsetsSize, blockPlan: 2 + MaxOperationPlan, blockDocs: maxDocumentsBlock, blockTerms: maxTermsBlock,
	blockTable: maxRecordsBlock,
}

// block is a block as it was read. Its method payload verifies the checksum.
type block struct {
	kind   byte
	number int
	b      []byte // header, payload, checksum
}

func (b block) payload() ([]byte, error) {
	body := b.b[:len(b.b)-blockTrailer]
	if crc(body) != binary.BigEndian.Uint32(b.b[len(body):]) {
		return nil, fmt.Errorf("%w: checksum of block %d does not match", ErrDamaged, b.number)
	}
	return body[blockHeader:], nil
}

// block reads the next block, into sr.buf.
func (sr *snapshotReader) block() (block, error) {
	var h [blockHeader]byte
	if _, err := io.ReadFull(sr.r, h[:]); err != nil {
		return block{}, truncated(fmt.Sprintf("block %d", sr.n), err)
	}
	kind, size := h[0], int(binary.BigEndian.Uint32(h[1:]))
	if size <= 0 || size > maxBlock[kind] { // negative if an int has 32 bits
		return block{}, fmt.Errorf("%w: block %d has type %#02x and %d bytes", ErrDamaged, sr.n, kind, size)
	}
	if need := blockHeader + size + blockTrailer; cap(sr.buf) < need {
		sr.buf = make([]byte, need)
	}
	b := sr.buf[:blockHeader+size+blockTrailer]
	copy(b, h[:])
	if _, err := io.ReadFull(sr.r, b[blockHeader:]); err != nil {
		return block{}, truncated(fmt.Sprintf("block %d", sr.n), err)
	}
	sr.n++
	return block{kind, sr.n - 1, b}, nil
}

func (sr *snapshotReader) meta(s *State) error {
	bl, err := sr.block()
	if err != nil {
		return err
	}
	b, err := bl.payload()
	switch {
	case err != nil:
		return err
	case bl.kind != blockMeta:
		return fmt.Errorf("%w: meta block missing", ErrMalformed)
	}
	w := wire{b: b}
	s.meta(&w)
	if err := w.end(); err != nil {
		return fmt.Errorf("meta block: %w", err)
	}
	return nil
}

// body reads all other blocks. It passes blocks of peers on without checking them, and keeps the end block for finish.
func (sr *snapshotReader) body(s *State, peers func(block) error) error {
	for {
		bl, err := sr.block()
		if err != nil {
			return err
		}
		if bl.kind == blockPeers {
			if err := peers(bl); err != nil {
				return err
			}
			continue
		}
		b, err := bl.payload()
		if err != nil {
			return err
		}
		switch bl.kind {
		case blockMeta:
			err = fmt.Errorf("%w: meta block repeated", ErrMalformed)
		case blockRTTs:
			err = readRTTs(s, b)
		case blockNets:
			err = sr.networks(b)
		case blockAudit:
			err = s.Audit.read(b)
		case blockAccess:
			err = s.Access.read(b)
		case blockRequests:
			err = s.requests.read(b)
		case blockOffsets:
			err = s.Offsets.read(b)
		case blockPlan:
			err = s.readPlan(b)
		case blockDocs:
			err = s.readDocuments(b)
		case blockTable:
			err = s.readRecords(b)
		case blockTerms:
			err = s.readTokenTerms(b)
		case blockEnd:
			if sr.nets != nil {
				s.Networks = sr.nets.Set()
			}
			s.splitDocuments(s.Networks)
			sr.end = b
			return nil
		}
		if err != nil {
			return fmt.Errorf("block %d: %w", bl.number, err)
		}
	}
}

// readPeers verifies and reads a block of peers. It adds the records to s, and calls yield for each.
func readPeers(bl block, s *sum, yield func(*table.Record) error) (n int, err error) {
	b, err := bl.payload()
	if err != nil {
		return 0, err
	}
	if len(b)%recordSize != 0 {
		return 0, fmt.Errorf("block %d: %w: %d bytes are not whole records", bl.number, ErrMalformed, len(b))
	}
	var rec table.Record
	for ; len(b) > 0; b = b[recordSize:] {
		encoded := (*[recordSize]byte)(b)
		if why := readRecord(encoded, &rec); why != "" {
			return n, fmt.Errorf("block %d: %w: %s", bl.number, ErrMalformed, why)
		}
		s.addEncoded(encoded)
		if err := yield(&rec); err != nil {
			return n, err
		}
		if n++; n%yieldRecords == 0 {
			runtime.Gosched()
		}
	}
	return n, nil
}

// peerLoader is a goroutine that stores the peers of a snapshot in the table.
type peerLoader struct {
	peers *table.Loader
	sum   sum
	n     int
}

// fill stores the peers of a snapshot in the table, which has no readers yet. This goroutine reads blocks; one goroutine per
// processor checks, hashes and stores them.
func (s *State) fill(sr *snapshotReader) error {
	var (
		loaders = make([]peerLoader, runtime.GOMAXPROCS(0))
		full    = make(chan block)
		empty   = make(chan []byte, len(loaders)+1) // one for each goroutine
		failed  = make(chan error, len(loaders))
		running sync.WaitGroup
	)
	for i := range loaders {
		f := &loaders[i]
		f.peers = s.peers.Loader()
		empty <- nil
		running.Go(func() {
			defer f.peers.Flush()
			for bl := range full {
				n, err := readPeers(bl, &f.sum, f.put)
				if f.n += n; err != nil {
					failed <- err
					return
				}
				empty <- bl.b
			}
		})
	}
	err := sr.body(s, func(bl block) error {
		select {
		case full <- bl:
			sr.buf = nil
		case err := <-failed:
			return err
		}
		select {
		case sr.buf = <-empty:
			return nil
		case err := <-failed:
			return err
		}
	})
	close(full)
	running.Wait()
	if len(failed) > 0 && err == nil {
		err = <-failed
	}
	for i := range loaders {
		s.sum.plus(loaders[i].sum[0], loaders[i].sum[1])
		s.Peers += loaders[i].n
	}
	return err
}

func (f *peerLoader) put(r *table.Record) error {
	if err := f.peers.Put(r); err != nil {
		return fmt.Errorf("store peer %s: %w", r.Address, err)
	}
	return nil
}

// finish compares the state, including the number of distinct peers, with the header and the end block.
func (sr *snapshotReader) finish(s *State, peers, different int) error {
	b := sr.end
	var extra [1]byte
	if n, err := io.ReadFull(sr.r, extra[:]); n != 0 || err != io.EOF {
		return fmt.Errorf("%w: bytes after the end block", ErrDamaged)
	}
	if len(b) != endSize {
		return fmt.Errorf("%w: end block of %d bytes", ErrMalformed, len(b))
	}
	counted := binary.BigEndian.Uint64(b)
	if s.Peers != peers || counted != uint64(peers) || different != peers {
		return fmt.Errorf("%w: header says %d peers, end %d, found %d (%d different)", ErrDamaged, peers, counted, s.Peers, different)
	}
	if got, want := s.Hash(), Hash(b[8:]); got != want {
		return fmt.Errorf("%w: state hash is %s, expected %s", ErrDamaged, got, want)
	}
	return nil
}

func truncated(what string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: cut off in %s", ErrDamaged, what)
	}
	return fmt.Errorf("read %s: %w", what, err)
}

// Reader reads a snapshot in one pass, without a peer table: to inspect, verify or compare it. It holds only one block and
// the virtual networks in memory. Only one goroutine may use it.
type Reader struct {
	sr    snapshotReader
	s     State
	peers int // number of peers in the header
	done  bool
}

// NewReader reads the beginning of a snapshot, up to its peers. Errors wrap [ErrDamaged], [ErrTooNew] or [ErrMalformed].
func NewReader(r io.Reader) (*Reader, error) {
	rd := &Reader{sr: snapshotReader{r: r}}
	var err error
	if rd.peers, err = rd.sr.header(&rd.s); err == nil {
		err = rd.sr.meta(&rd.s)
	}
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return rd, nil
}

// State returns the state without its peers. It is verified only after Peers has returned nil.
func (r *Reader) State() *State { return &r.s }
func (r *Reader) Format() int   { return int(r.sr.version) }

// Peers calls yield for each peer, in the order of [table.Hash] if it was written by [Frozen.Write], and stops when yield
// fails. A nil error means that all checksums, counts and the state hash were right, and that nothing follows. The record is reused
// for the next call of yield. Peers may be called only once.
func (r *Reader) Peers(yield func(*table.Record) error) error {
	if r.done {
		return errors.New("read snapshot: its peers were already read")
	}
	r.done = true
	err := r.sr.body(&r.s, func(bl block) error {
		n, err := readPeers(bl, &r.s.sum, yield)
		r.s.Peers += n
		return err
	})
	if err == nil {
		err = r.sr.finish(&r.s, r.peers, r.s.Peers)
	}
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	return nil
}
