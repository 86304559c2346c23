package transfer

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestFileComesInParts(t *testing.T) {
	const content = "0123456789"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "abc"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	open := Open(func(digest string) (*os.File, error) { return os.Open(filepath.Join(dir, digest)) })
	for name, c := range map[string]struct {
		q    Question
		size int64
		want string
		err  error
	}{
		"whole":                     {Question{Digest: "abc"}, 10, content, nil},
		"asked by the old name":     {Question{SHA256: "abc"}, 10, content, nil},
		"the sender has too much":   {Question{Digest: "abc"}, 6, content[:6], nil},
		"the sender has too few":    {Question{Digest: "abc"}, 11, content, io.ErrUnexpectedEOF},
		"the sender lacks the file": {Question{Digest: "other"}, 10, "", fs.ErrNotExist},
	} {
		got, err := io.ReadAll(FromParts(c.size, func(offset int64) ([]byte, error) {
			c.q.Offset = offset
			return open.Part(c.q, 4)
		}))
		if string(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q, %v; want %q, %v", name, got, err, c.want, c.err)
		}
	}
}
