package backup

import (
	"bufio"
	"cmp"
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
	// suffix follows the names at the other cluster, where all archives are sealed. Without it, those with a sealed name are.
	suffix string
	to     []age.Recipient
	with   Keys
}

// Keys returns the keys that open a sealed archive: those of its recipients, or a [RootIdentity]. It is called when one is needed.
type Keys func() ([]age.Identity, error)

func fixedKeys(all ...age.Identity) Keys { return func() ([]age.Identity, error) { return all, nil } }

const sealedSuffix = ".age"

// Unsealed returns a copy at the other cluster for reading. It opens with the key of a recipient, or with a [RootIdentity].
func Unsealed(p Place, with ...age.Identity) Place {
	return Place{&sealedStore{Store: p.Archives, suffix: sealedSuffix, with: fixedKeys(with...)}, p.Changes}
}

// WithKeys returns a copy in a store for reading. Its archives may be sealed or not.
func WithKeys(p Place, with Keys) Place {
	return Place{&sealedStore{Store: p.Archives, with: with}, p.Changes}
}

// sealed returns a copy for writing. See [sealedStore] for the suffix.
func sealed(p Place, suffix string, key records.Key, seal snapshot.Seal) Place {
	to := seal.Recipients()
	postQuantum := slices.ContainsFunc(to, func(r age.Recipient) bool { _, is := r.(*age.HybridRecipient); return is })
	return Place{&sealedStore{p.Archives, suffix, append(to, rootRecipient{key, postQuantum}), fixedKeys(RootIdentity{key})}, p.Changes}
}

func (s *sealedStore) seals(name string) bool {
	return s.suffix != "" || isSealedName(name) && HistoryInName(name) != ""
}

func (s *sealedStore) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	if !s.seals(name) {
		return s.Store.Put(ctx, name, write)
	}
	return s.Store.Put(ctx, name+s.suffix, func(out io.Writer) error {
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
	file, err := s.Store.Open(ctx, name+s.suffix)
	if err != nil {
		return nil, err
	}
	plain, _, err := Unseal(file, s.with)
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{plain, file}, nil
}

// Unseal returns the archive in a file that may be sealed as a whole.
func Unseal(file io.Reader, with Keys) (archive io.Reader, wasSealed bool, err error) {
	u := &unsealing{source: watchedReader{Reader: file}}
	in := bufio.NewReader(&u.source)
	start, _ := in.Peek(snapshot.SealedPrefix)
	if u.source.err != nil {
		return nil, false, u.explain(nil)
	}
	if !snapshot.IsSealed(start) {
		return in, false, nil
	}
	keys, err := with()
	if err != nil {
		return nil, true, err
	}
	u.plain, err = age.Decrypt(in, keys...)
	if _, mismatch := errors.AsType[*age.NoIdentityMatchError](err); mismatch {
		return nil, true, &snapshot.Error{
			Err: snapshot.ErrSealed, Why: "it was sealed to other keys", Fix: "name the recovery.key of its cluster: --recovery-key FILE",
		}
	} else if err != nil {
		return nil, true, u.explain(err)
	}
	return u, true, nil
}

func (s *sealedStore) List(ctx context.Context) (archives []agent.File, err error) {
	files, err := s.Store.List(ctx)
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name, s.suffix); ok {
			archives = append(archives, agent.File{Name: name, Size: f.Size})
		}
	}
	return archives, err
}

func (s *sealedStore) Remove(ctx context.Context, name string) error {
	return s.Store.Remove(ctx, name+s.suffix)
}

// unsealing tells a damaged file from a broken connection, because only the first is removed.
type unsealing struct {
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
	if errors.Is(u.source.err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("read backup: %v", u.source.err) //nolint:errorlint // an unexpected EOF would count as damage
	} else if u.source.err != nil {
		return fmt.Errorf("read backup: %w", u.source.err)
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

// Reach is how far a copy reaches, by the names of its files.
type Reach struct {
	Histories int
	Index     uint64 // in the history with the newest archive
}

// Compare compares like [cmp.Compare]. A holder that lacks a history was down when that began, whatever index it has.
func (r Reach) Compare(other Reach) int {
	return cmp.Or(cmp.Compare(r.Histories, other.Histories), cmp.Compare(r.Index, other.Index))
}

// ReachOf returns how far a sealed copy reaches. It is zero if the copy cannot be read.
func ReachOf(ctx context.Context, p Place) Reach {
	archives, err := agent.Backups(ctx, Unsealed(p).Archives, "")
	if err != nil || len(archives) == 0 {
		return Reach{}
	}
	histories := map[string]bool{}
	for _, a := range archives {
		if name := HistoryInName(a.Name); name != "" {
			histories[name] = true
		}
	}
	last, history := archives[0].Index, HistoryInName(archives[0].Name)
	pieces, _ := listPieces(ctx, p.Changes, archives[0].Cluster) // without them, another copy wins
	for _, piece := range pieces {
		if piece.from <= last && (history == "" || piece.history() == history) {
			last = max(last, piece.to)
		}
	}
	return Reach{len(histories), last}
}
