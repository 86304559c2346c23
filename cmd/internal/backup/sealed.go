package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// sealedStore encrypts whole archives with age, for a holder who must not read them.
type sealedStore struct {
	agent.Store
	to   []age.Recipient
	with []age.Identity
}

const sealedSuffix = ".age"

// Unsealed returns a copy at the other cluster for reading. It opens with the key of a recipient, or with a [RootIdentity].
func Unsealed(p Place, with ...age.Identity) Place {
	return Place{&sealedStore{Store: p.Archives, with: with}, p.Changes}
}

func sealed(p Place, key records.Key, seal snapshot.Seal) Place {
	to := seal.Recipients()
	postQuantum := slices.ContainsFunc(to, func(r age.Recipient) bool { _, is := r.(*age.HybridRecipient); return is })
	return Place{&sealedStore{p.Archives, append(to, rootRecipient{key, postQuantum}), []age.Identity{RootIdentity{key}}}, p.Changes}
}

func (s *sealedStore) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	return s.Store.Put(ctx, name+sealedSuffix, func(out io.Writer) error {
		w, err := age.Encrypt(out, s.to...)
		if err == nil {
			err = write(w)
		}
		if err != nil {
			return err
		}
		return w.Close()
	})
}

func (s *sealedStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	file, err := s.Store.Open(ctx, name+sealedSuffix)
	if err != nil {
		return nil, err
	}
	r := &unsealing{Closer: file, source: watchedReader{Reader: file}}
	if r.plain, err = age.Decrypt(&r.source, s.with...); err != nil {
		_ = file.Close()
		if _, mismatch := errors.AsType[*age.NoIdentityMatchError](err); mismatch {
			return nil, fmt.Errorf("%w: it was sealed to other keys", snapshot.ErrSealed)
		}
		return nil, r.explain(err)
	}
	return r, nil
}

func (s *sealedStore) List(ctx context.Context) (archives []agent.File, err error) {
	files, err := s.Store.List(ctx)
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name, sealedSuffix); ok {
			archives = append(archives, agent.File{Name: name, Size: f.Size})
		}
	}
	return archives, err
}

func (s *sealedStore) Remove(ctx context.Context, name string) error {
	return s.Store.Remove(ctx, name+sealedSuffix)
}

// unsealing tells a damaged file from a broken connection, because only the first is removed.
type unsealing struct {
	io.Closer
	source watchedReader
	plain  io.Reader
}

func (u *unsealing) Read(b []byte) (int, error) {
	n, err := u.plain.Read(b)
	if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is a file that ends early
		err = u.explain(err)
	}
	return n, err
}

func (u *unsealing) explain(err error) error {
	if u.source.err != nil {
		return fmt.Errorf("read archive: %v", u.source.err) //nolint:errorlint // an unexpected EOF would count as damage
	}
	return fmt.Errorf("%w: %v", snapshot.ErrDamaged, err) //nolint:errorlint // the same
}

type watchedReader struct {
	io.Reader
	err error
}

func (r *watchedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && err != io.EOF { //nolint:errorlint // as io.Reader defines it
		r.err = err
	}
	return n, err
}

// rootStanza is the type of the entry for the [records.Key] in the header of an age file.
const rootStanza = "rootd-root"

type rootRecipient struct {
	key         records.Key
	postQuantum bool // a symmetric key is as strong as either kind of recipient, and age demands that all are of one kind
}

func (r rootRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	return []*age.Stanza{{Type: rootStanza, Body: r.key.Seal(rootStanza, fileKey)}}, nil
}

func (r rootRecipient) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if r.postQuantum {
		labels = []string{"postquantum"}
	}
	stanzas, err = r.Wrap(fileKey)
	return stanzas, labels, err
}

// RootIdentity opens a sealed copy with the key of the root.
type RootIdentity struct{ records.Key }

// Unwrap implements [age.Identity].
func (k RootIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if fileKey, err := k.Open(rootStanza, s.Body); s.Type == rootStanza && err == nil {
			return fileKey, nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// LastIndex returns how far a sealed copy reaches, by the names of its files. It is 0 if the copy cannot be read.
func LastIndex(ctx context.Context, p Place) uint64 {
	archives, err := agent.Backups(ctx, Unsealed(p).Archives, "")
	if err != nil || len(archives) == 0 {
		return 0
	}
	last := archives[0].Index
	pieces, _ := listPieces(ctx, p.Changes, archives[0].Cluster) // without them, another copy wins
	for _, piece := range pieces {
		if piece.from <= last {
			last = max(last, piece.to)
		}
	}
	return last
}
