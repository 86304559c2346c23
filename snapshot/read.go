package snapshot

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// Section is a part of an archive.
type Section struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"` // in the file, without headers
	Plain int64  `json:"plain"` // before compression
}

// Archive is an archive that is being read, from its beginning to its end, once.
type Archive struct {
	tar  tarReader
	meta *Meta
	sums sums
	dec  *zstd.Decoder

	packed  []byte // the current chunk
	plain   []byte
	rest    []byte // the part of plain that was not read yet
	chunks  int
	last    bool // the current chunk is short, so it must be the last
	err     error
	sizes   [4]Section // metadata, state, secrets, checksums
	secrets []byte
	mark    string // see sums.mark

	signed     bool
	signedName string
}

// Open reads the metadata of an archive. It is unverified until State returns [io.EOF], or Verify succeeds. Errors wrap [ErrForeign],
// [ErrTooNew] or [ErrDamaged].
func Open(r io.Reader) (*Archive, error) {
	a := &Archive{tar: tarReader{r: source{r}}}
	name, size, err := a.tar.next()
	if err != nil {
		return nil, err
	}
	b, err := a.tar.content(name, size, maxMeta, nil)
	if err != nil {
		return nil, err
	}
	if a.meta, err = decodeMeta(b); err != nil {
		return nil, err
	}
	if !a.tar.created.Equal(a.meta.Created) {
		return nil, damaged("its headers differ in time from %s", entryMeta)
	}
	a.sums.add(name, b)
	a.sizes = [...]Section{{"metadata", size, size}, {Name: "state"}, {Name: "secrets"}, {Name: "checksums"}}
	return a, nil
}

func (a *Archive) Meta() *Meta { return a.meta }

// Sections returns the parts of the archive, with the sizes read so far.
func (a *Archive) Sections() []Section {
	return slices.DeleteFunc(slices.Clone(a.sizes[:]), func(s Section) bool { return s.Bytes == 0 })
}

// State returns the state as [fsm.Frozen.Write] wrote it. It returns [io.EOF] only after the whole file has been read and
// verified. Any other error wraps [ErrDamaged] or comes from the underlying reader.
func (a *Archive) State() io.Reader { return stateReader{a} }

type stateReader struct{ a *Archive }

func (s stateReader) Read(b []byte) (int, error) {
	a := s.a
	for len(a.rest) == 0 {
		if a.err == nil {
			a.err = a.advance()
		}
		if a.err != nil {
			return 0, a.err
		}
	}
	n := copy(b, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

// advance reads the next chunk of the state. After the last chunk it reads the rest of the archive, and returns io.EOF.
func (a *Archive) advance() error {
	name, size, err := a.tar.next()
	if err != nil {
		return err
	}
	if !strings.HasPrefix(name, statePrefix) {
		return a.finish(name, size)
	}
	if want := fmt.Sprintf(entryState, a.chunks); name != want || a.last || a.chunks == maxChunks {
		return damaged("%q is not the entry that comes next", name)
	}
	if a.dec == nil {
		if a.dec, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(chunkSize)); err != nil {
			return err
		}
	}
	if a.packed, err = a.tar.content(name, size, maxChunk, a.packed); err != nil {
		return err
	}
	a.sums.add(name, a.packed)
	a.plain, err = a.dec.DecodeAll(a.packed, a.plain[:0])
	if err != nil || len(a.plain) == 0 {
		return damaged("%s does not decompress", name)
	}
	a.last = len(a.plain) < chunkSize
	a.chunks++
	a.rest = a.plain
	a.sizes[1].Bytes += size
	a.sizes[1].Plain += int64(len(a.plain))
	return nil
}

// finish reads what follows the state, to the end of the file.
func (a *Archive) finish(name string, size int64) (err error) {
	if a.dec != nil {
		a.dec.Close()
	}
	if a.chunks == 0 {
		return damaged("it has no state")
	}
	a.mark = a.sums.mark()
	if a.meta.Secrets.Any() {
		if name != entrySecrets {
			return damaged("%q is not the entry that comes next", name)
		}
		if a.secrets, err = a.tar.content(name, size, maxSecrets, nil); err != nil {
			return err
		}
		a.sums.add(name, a.secrets)
		a.sizes[2].Bytes, a.sizes[2].Plain = size, size
		if name, size, err = a.tar.next(); err != nil {
			return err
		}
	}
	if name == entrySignature && a.meta.Signable() {
		if err := a.readSignature(size); err != nil {
			return err
		}
		if name, size, err = a.tar.next(); err != nil {
			return err
		}
	}
	if a.meta.mustBeSigned() && !a.signed {
		return damaged("its signature is missing")
	}
	if name != entrySums {
		return damaged("%q is not the entry that comes next", name)
	}
	want := a.sums.text.String()
	got, err := a.tar.content(name, size, len(want), nil)
	if err != nil {
		return err
	}
	if string(got) != want {
		return damaged("%s: %s", entrySums, firstDifference(string(got), want))
	}
	a.sizes[3].Bytes, a.sizes[3].Plain = size, size
	if name, _, err = a.tar.next(); err != nil {
		return err
	}
	if !a.tar.ended {
		return damaged("%q follows the last entry", name)
	}
	return io.EOF
}

// firstDifference names the first entry whose checksum is not the one listed.
func firstDifference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range w {
		if i >= len(g) || g[i] != w[i] {
			if _, name, ok := strings.Cut(w[i], "  "); ok {
				return "the checksum of " + name + " does not match"
			}
			break
		}
	}
	return "it lists other entries"
}

// Verify reads and checks the whole archive and every record of the state. It also checks that the state matches the
// metadata. It leaves the secrets sealed.
func (a *Archive) Verify() error {
	return a.Peers(nil, nil)
}

// Peers is Verify with callbacks: first for the state without peers, then for each peer in the stored order. The data is valid only if
// Peers returns nil. It stops when yield fails. Either function may be nil.
func (a *Archive) Peers(state func(*fsm.State) error, yield func(*table.Record) error) error {
	r, err := fsm.NewReader(a.State())
	if err != nil {
		return a.StateError(err)
	}
	if state != nil {
		if err := state(r.State()); err != nil {
			return err
		}
	}
	if yield == nil {
		yield = func(*table.Record) error { return nil }
	}
	if err := r.Peers(yield); err != nil {
		return a.StateError(err)
	}
	m, st := a.meta, r.State()
	found := describe(st)
	switch {
	case found.Cluster.ID != m.Cluster.ID, found.Cluster.Root != m.Cluster.Root, found.Index != m.Index, found.Counts != m.Counts,
		st.Hash().String() != m.StateHash, r.Format() != m.StateFormat:
		return damaged("its state is not the one that %s names", entryMeta)
	}
	return nil
}

// StateError returns why the state could not be read. An error of the archive takes precedence over the decoding error that it caused.
func (a *Archive) StateError(err error) error {
	if a.err != nil && !errors.Is(a.err, io.EOF) {
		return a.err
	}
	if errors.Is(err, fsm.ErrTooNew) {
		return &Error{Err: ErrTooNew, Why: err.Error(), Fix: fmt.Sprintf("use rootd %q, which made it, or a later one", a.meta.Software)}
	}
	if errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrMalformed) {
		return damaged("%v", err)
	}
	return err
}

// OpenSecrets opens the secrets. State must have been read to its end, or Verify must have succeeded. Errors wrap [ErrNoSecret],
// [ErrSealed] or [ErrDamaged].
func (a *Archive) OpenSecrets(k Key) (*Secrets, error) {
	if !a.tar.ended {
		return nil, errors.New("open secrets: the backup was not read to its end")
	}
	if a.secrets == nil {
		return nil, &Error{
			Err: ErrNoSecret, Why: "it was made without a recipient or passphrase",
			Fix: "take identity.secret, ca.key and planet.key from where they are kept, or a backup that has them: rootctl backup inspect lists the secrets of a backup",
		}
	}
	plain, err := k.open(a.secrets, a.meta.Secrets.Seal)
	if err != nil {
		return nil, err
	}
	return decodeSecrets(plain, a.meta, a.mark)
}
