package snapshot_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"filippo.io/age"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot"
)

func signedArchive(t testing.TB) []byte {
	t.Helper()
	c := newClusterAt(t, "5", 3)
	c.do(&fsm.SetRecords{Changes: []record.Record{{Collection: "notes", Value: "a"}}})
	key, _ := age.GenerateX25519Identity()
	seal, err := snapshot.SealTo(key.Recipient().String())
	frozen, freezeErr := c.Freeze()
	if err := errors.Join(err, freezeErr); err != nil {
		t.Fatal(err)
	}
	defer frozen.Release()
	meta := snapshot.Describe(frozen)
	meta.Member = "ams"
	var file bytes.Buffer
	if _, err := snapshot.WriteAs(&file, "monday.rootd", meta, frozen.Write, c.secrets, seal); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// forged returns an archive with changed entries, and checksums that match them. An entry that becomes nil is left out.
func forged(t testing.TB, archive []byte, change func(name string, content []byte) []byte) []byte {
	t.Helper()
	var out, sums bytes.Buffer
	in, w := tar.NewReader(bytes.NewReader(archive)), tar.NewWriter(&out)
	for h, err := in.Next(); err == nil; h, err = in.Next() {
		content, _ := io.ReadAll(in)
		if content = change(h.Name, content); h.Name == "SHA256SUMS" {
			content = bytes.Clone(sums.Bytes())
		}
		if content == nil {
			continue
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(content), h.Name)
		h.Size = int64(len(content))
		_ = w.WriteHeader(h) // Close reports it
		_, _ = w.Write(content)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func signatureOf(file []byte) (name string, signed bool, err error) {
	a, err := snapshot.Open(bytes.NewReader(file))
	if err != nil {
		return "", false, err
	}
	err = a.Verify()
	name, signed = a.Signature()
	return name, signed, err
}

func TestSignature(t *testing.T) {
	archive := signedArchive(t)
	for _, c := range []struct{ entry, old, changed, want string }{
		{"", "", "", ""},
		{"rootd-snapshot.json", `"ams"`, `"fra"`, "signature does not match"},
		{"secrets.age", "X25519", "X25518", "signature does not match"},
		{"signature", "monday", "friday", "signature does not match"},
		{"signature", "\n", "", "signature cannot be read"},
		{"signature", "", "", "signature is missing"},
	} {
		name, signed, err := signatureOf(forged(t, archive, func(name string, content []byte) []byte {
			switch {
			case name != c.entry:
				return content
			case c.old == "":
				return nil
			}
			return bytes.Replace(content, []byte(c.old), []byte(c.changed), 1)
		}))
		if c.want == "" && (err != nil || !signed || name != "monday.rootd") {
			t.Errorf("unchanged: %q, %t, %v", name, signed, err)
		}
		if c.want != "" && (signed || !errors.Is(err, snapshot.ErrDamaged) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: signed %t, %v", c, signed, err)
		}
	}
}

func FuzzSignature(f *testing.F) {
	archive := signedArchive(f)
	f.Add([]byte("00\nmonday.rootd\n"))
	f.Add([]byte(strings.Repeat("ab", 96) + "\n\n"))
	f.Fuzz(func(t *testing.T, entry []byte) {
		file := forged(t, archive, func(name string, content []byte) []byte {
			if name == "signature" {
				return entry
			}
			return content
		})
		if _, signed, err := signatureOf(file); (signed || err == nil) && !bytes.Equal(file, archive) {
			t.Errorf("%q is accepted", entry)
		}
	})
}

func TestReadErrorIsNotAForeignFile(t *testing.T) {
	denied := errors.New("access denied")
	if _, err := snapshot.Open(iotest.ErrReader(denied)); !errors.Is(err, denied) || errors.Is(err, snapshot.ErrForeign) {
		t.Errorf("got %v", err)
	}
}
