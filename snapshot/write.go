package snapshot

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Written is the result of Write.
type Written struct {
	Meta       Meta
	Bytes      int64 // of the archive
	StateBytes int64 // of the state, before compression
}

// Write writes an archive with the metadata m, the output of state, and the sealed secrets. The zero seal omits the secrets. It fills in
// m.Secrets, and m.Created if that is zero. It compresses the state in parallel. After an error the output is not a valid archive, and the
// caller removes it.
//
// With the root's identity among the secrets it signs the archive, if [Meta.Signable].
//
// Write does not check the state. Use [Archive.Verify] for that.
func Write(w io.Writer, m Meta, state func(io.Writer) error, s Secrets, seal Seal) (*Written, error) {
	return WriteAs(w, "", m, state, s, seal)
}

// WriteAs is [Write] for a file with this name. The signature covers the name: see [Archive.Signature].
func WriteAs(w io.Writer, name string, m Meta, state func(io.Writer) error, s Secrets, seal Seal) (*Written, error) {
	out := &writer{counter: counter{w: w}}
	out.tar = tar.NewWriter(&out.counter)
	m.Format = Format
	if m.Created.IsZero() {
		m.Created = time.Now()
	}
	m.Created = m.Created.UTC().Truncate(time.Second)
	m.Secrets = seal.Describe(&s)
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("write backup: %w", err)
	}
	out.created = m.Created
	head, err := m.encode()
	if err == nil {
		err = out.entry(entryMeta, head)
	}
	var stateBytes int64
	if err == nil {
		stateBytes, err = out.state(state)
	}
	if err == nil && m.Secrets.Any() {
		var sealed []byte
		if sealed, err = seal.close(&s, out.sums.mark()); err == nil {
			err = out.entry(entrySecrets, sealed)
		}
	}
	if err == nil {
		err = out.sign(&m, name, s.Identity)
	}
	if err == nil {
		err = out.entry(entrySums, []byte(out.sums.text.String()))
	}
	if err == nil {
		err = out.tar.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("write backup: %w", err)
	}
	return &Written{Meta: m, Bytes: out.counter.n, StateBytes: stateBytes}, nil
}

// writer writes entries.
type writer struct {
	counter counter
	tar     *tar.Writer
	created time.Time
	sums    sums
}

type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

func (w *writer) entry(name string, content []byte) error {
	if err := w.tar.WriteHeader(header(name, int64(len(content)), w.created)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if _, err := w.tar.Write(content); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := w.tar.Flush(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	w.sums.add(name, content)
	return nil
}

// state runs the function that writes the state, compresses its chunks in parallel and writes them in order.
func (w *writer) state(state func(io.Writer) error) (int64, error) {
	procs := min(runtime.GOMAXPROCS(0), 8)
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(procs), zstd.WithEncoderCRC(false),
		zstd.WithWindowSize(chunkSize), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return 0, err
	}
	defer enc.Close()
	c := &chunker{enc: enc, queue: make(chan *chunk, procs), free: make(chan *chunk, procs+2), failed: make(chan struct{})}
	written := make(chan error, 1)
	go func() { written <- c.drain(w) }()
	err = state(c)
	if err == nil {
		err = c.flush()
	}
	close(c.queue)
	if werr := <-written; werr != nil {
		return 0, werr // the cause of the error from state
	}
	if err != nil {
		return 0, err
	}
	if c.n == 0 {
		return 0, errors.New("there is no state")
	}
	return c.total, nil
}

// chunk is a part of the state. The chunker fills raw, a goroutine compresses it into packed, and drain writes it.
type chunk struct {
	n           int
	raw, packed []byte
	done        chan struct{}
}

// chunker cuts what is written to it into chunks.
type chunker struct {
	enc    *zstd.Encoder
	queue  chan *chunk   // in order; closed after the last
	free   chan *chunk   // to be used again
	failed chan struct{} // closed after a write error

	now   *chunk
	n     int
	total int64
}

var errStopped = errors.New("the backup cannot be written")

// Write implements [io.Writer]. It waits for the compression, which waits for the archive's writer.
func (c *chunker) Write(b []byte) (int, error) {
	done := 0
	for done < len(b) {
		if c.now == nil {
			c.now = c.take()
		}
		k := min(chunkSize-len(c.now.raw), len(b)-done)
		if len(c.now.raw)+k > chunkSize/16 { // growing in small steps would leave four times its size as garbage
			c.now.raw = slices.Grow(c.now.raw, chunkSize-len(c.now.raw))
		}
		c.now.raw = append(c.now.raw, b[done:done+k]...)
		done += k
		if len(c.now.raw) == chunkSize {
			if err := c.flush(); err != nil {
				return done, err
			}
		}
	}
	return done, nil
}

func (c *chunker) take() *chunk {
	select {
	case k := <-c.free:
		k.raw, k.packed, k.done = k.raw[:0], k.packed[:0], make(chan struct{})
		return k
	default:
		return &chunk{done: make(chan struct{})}
	}
}

func (c *chunker) flush() error {
	k := c.now
	if k == nil {
		return nil
	}
	if c.n == maxChunks {
		return errors.New("the state is too large")
	}
	k.n, c.now = c.n, nil
	c.n++
	c.total += int64(len(k.raw))
	select {
	case c.queue <- k:
	case <-c.failed:
		return errStopped
	}
	go func() {
		defer close(k.done)
		k.packed = c.enc.EncodeAll(k.raw, slices.Grow(k.packed, c.enc.MaxEncodedSize(len(k.raw))))
	}()
	return nil
}

// drain writes chunks until there are no more. After an error it discards them.
func (c *chunker) drain(w *writer) (err error) {
	for k := range c.queue {
		<-k.done
		if err != nil {
			continue
		}
		if err = w.entry(fmt.Sprintf(entryState, k.n), k.packed); err != nil {
			close(c.failed)
			continue
		}
		select {
		case c.free <- k:
		default:
		}
	}
	return err
}
