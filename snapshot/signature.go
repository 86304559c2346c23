package snapshot

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	entrySignature = "signature"
	maxSignature   = 4 << 10

	// signedFrom is the first format of the state that comes with a signature. Versions that know no signature refuse this state anyway.
	// They would take an archive of an older state for damaged if it had one.
	signedFrom = 7
)

// Signable reports whether an archive of this state is signed, if its writer has the root's identity.
func (m *Meta) Signable() bool { return m.StateFormat >= signedFrom }

// Signature reports whether the root in the metadata has signed the archive, and the file name under which it was written, if any. The
// archive must have been read to its end. The caller decides whether it trusts that root.
func (a *Archive) Signature() (name string, signed bool) {
	return a.signedName, a.signed && a.tar.ended
}

func signedText(name, mark string) []byte {
	return fmt.Appendf(nil, "rootd archive 1\n%s\n%s", mark, name)
}

func signatureEntry(signature *vl1.Signature, name string) []byte {
	return fmt.Appendf(nil, "%x\n%s\n", signature[:], name)
}

// sign signs all entries so far.
func (w *writer) sign(m *Meta, name string, root *vl1.SecretIdentity) error {
	if !m.Signable() || root == nil || root.Identity.String() != m.Cluster.Root {
		return nil
	}
	signature := root.Sign(signedText(name, w.sums.mark()))
	return w.entry(entrySignature, signatureEntry(&signature, name))
}

// readSignature reads the entry with the signature, and verifies it.
func (a *Archive) readSignature(size int64) error {
	entry, err := a.tar.content(entrySignature, size, maxSignature, nil)
	if err != nil {
		return err
	}
	digits, name, _ := strings.Cut(strings.TrimSuffix(string(entry), "\n"), "\n")
	raw, err := hex.DecodeString(digits)
	if err != nil || len(raw) != vl1.SignatureLen {
		return damaged("its signature cannot be read")
	}
	signature := vl1.Signature(raw)
	root, err := vl1.ParseIdentity(a.meta.Cluster.Root)
	canonical := bytes.Equal(entry, signatureEntry(&signature, name))
	if err != nil || !canonical || !root.Key.Verify(signedText(name, a.sums.mark()), &signature) {
		return damaged("its signature does not match: it was changed after the root wrote it")
	}
	a.sums.add(entrySignature, entry)
	a.signed, a.signedName = true, name
	return nil
}

// mustBeSigned reports whether the writer of the archive had the root's identity, and so has signed it.
func (m *Meta) mustBeSigned() bool {
	return m.Signable() && m.Secrets.Identity != "" && strings.HasPrefix(m.Cluster.Root, m.Secrets.Identity)
}

// sealedMagic begins each file of age.
const sealedMagic = "age-encryption.org/v1\n"

// SealedPrefix is the number of bytes that [IsSealed] needs.
const SealedPrefix = len(sealedMagic)

// IsSealed reports whether a file that begins with these bytes is encrypted as a whole. [Open] reads it only through age.
func IsSealed(start []byte) bool { return bytes.HasPrefix(start, []byte(sealedMagic)) }

// ReadBack syncs the file, and returns its content from the disk.
func (f *File) ReadBack() (io.Reader, error) {
	return io.NewSectionReader(f.f, 0, math.MaxInt64), f.Sync()
}

// IsSealed reports whether the file is encrypted as a whole, so that Verify cannot read it.
func (f *File) IsSealed() (bool, error) {
	if err := f.w.Flush(); err != nil {
		return false, err
	}
	start := make([]byte, SealedPrefix)
	n, _ := f.f.ReadAt(start, 0) // Verify reports a short or unreadable file
	return IsSealed(start[:n]), nil
}
