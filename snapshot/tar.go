package snapshot

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Entries of an archive.
const (
	entryMeta    = "rootd-snapshot.json"
	entryState   = "state/%06d.zst"
	entrySecrets = "secrets.age"
	entrySums    = "SHA256SUMS"

	statePrefix = "state/"
)

// Limits of what is read into memory.
const (
	chunkSize  = 4 << 20 // of state, before compression
	maxChunk   = chunkSize + chunkSize/64
	maxMeta    = 1 << 20
	maxSecrets = 1 << 20
	maxChunks  = 1_000_000 // 4 TB; the names have six digits
	tarBlock   = 512
)

func hexSum(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

// header returns the only valid header of an entry.
func header(name string, size int64, created time.Time) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600, ModTime: created, Format: tar.FormatUSTAR}
}

// sums collects the lines of SHA256SUMS.
type sums struct{ text strings.Builder }

func (s *sums) add(name string, content []byte) {
	s.text.WriteString(hexSum(content) + "  " + name + "\n")
}

// mark returns a hash of all entries so far. It is sealed with the secrets, to bind them to this archive.
func (s *sums) mark() string { return hexSum([]byte(s.text.String())) }

// tarReader reads entries, and refuses any that are not in canonical form.
type tarReader struct {
	r       io.Reader
	created time.Time // time of the first entry; all entries must have it
	started bool
	ended   bool
	block   [tarBlock]byte
	pad     [tarBlock]byte
}

// next reads the header of the next entry; name is "" at the end of the archive.
func (t *tarReader) next() (name string, size int64, err error) {
	if n, err := io.ReadFull(t.r, t.block[:]); err != nil {
		if n == 0 && !t.started && err == io.EOF { //nolint:errorlint // io.ReadFull returns it as it is
			return "", 0, &Error{Err: ErrForeign, Why: "the file is empty", Fix: "use another copy, or another backup: this one was never written"}
		}
		isShort := errors.Is(err, io.ErrUnexpectedEOF) // any other error is not about the file
		if isShort && !t.started && !bytes.HasPrefix(t.block[:n], []byte(entryMeta)) {
			return "", 0, foreign(t.block[:n])
		}
		return "", 0, truncated("the header of an entry", err)
	}
	if !t.started && !bytes.HasPrefix(t.block[:], []byte(entryMeta+"\x00")) {
		return "", 0, foreign(t.block[:])
	}
	if t.block == [tarBlock]byte{} {
		return "", 0, t.end()
	}
	h, err := tar.NewReader(bytes.NewReader(t.block[:])).Next()
	if err != nil {
		return "", 0, damaged("the header of an entry is not readable")
	}
	if !t.started {
		t.started, t.created = true, h.ModTime
	}
	var want bytes.Buffer
	if err := tar.NewWriter(&want).WriteHeader(header(h.Name, h.Size, t.created)); err != nil || !bytes.Equal(want.Bytes(), t.block[:]) {
		return "", 0, damaged("the header of %q is not in canonical form", h.Name)
	}
	return h.Name, h.Size, nil
}

func foreign(start []byte) error {
	if IsSealed(start) {
		return &Error{Err: ErrSealed, Why: "the whole backup is sealed", Fix: "name its key: --recovery-key recovery.key"}
	}
	return &Error{
		Err: ErrForeign, Why: "it does not begin with " + entryMeta,
		Fix: "name a file that rootctl backup save or a scheduled backup made; Raft's snapshots in a data directory are not backups",
	}
}

// content reads the content of an entry and its padding.
func (t *tarReader) content(name string, size int64, limit int, buf []byte) ([]byte, error) {
	if size > int64(limit) || size < 0 {
		return nil, damaged("%s has %d bytes, which is too much", name, size)
	}
	if int64(cap(buf)) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	if _, err := io.ReadFull(t.r, buf); err != nil {
		return nil, truncated(name, err)
	}
	pad := t.pad[:-size&(tarBlock-1)]
	if _, err := io.ReadFull(t.r, pad); err != nil {
		return nil, truncated(name, err)
	}
	if len(bytes.TrimLeft(pad, "\x00")) > 0 {
		return nil, damaged("the padding of %s is not empty", name)
	}
	return buf, nil
}

// end checks that the first empty block is followed by a second one and the end of the file.
func (t *tarReader) end() error {
	if _, err := io.ReadFull(t.r, t.block[:]); err != nil {
		return truncated("its last block", err)
	}
	if t.block != [tarBlock]byte{} {
		return damaged("its last block is not empty")
	}
	if n, err := io.ReadFull(t.r, t.block[:1]); n != 0 {
		return damaged("bytes follow its end")
	} else if err != io.EOF { //nolint:errorlint // io.ReadFull returns it as it is
		return fmt.Errorf("read backup: %w", err)
	}
	t.ended = true
	return nil
}
