// Package transfer moves a file that the log names by its digest from one member to another: programs, and the geo database.
package transfer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/pki"
)

const (
	partSize   = 512 << 10 // calls are limited to 1 MiB
	partWithin = 30 * time.Second
)

// Question asks for the part of a file at an offset.
type Question struct {
	Digest string `json:"digest"`
	SHA256 string `json:"sha256,omitempty"` // the same, as release c60349f3 calls it for the geo database
	Offset int64  `json:"offset"`
}

// Kind is a kind of file. It is the name of a call between members.
type Kind string

// Open returns the file with a digest, or an error if this member does not have it.
type Open func(digest string) (*os.File, error)

// Serve lets other members fetch files. Call it before the cluster runs.
func (k Kind) Serve(c *cluster.Cluster, open Open) {
	cluster.Call[Question, []byte](k).Handle(c.Calls, func(_ context.Context, _ pki.Peer, q Question) ([]byte, error) {
		return open.Part(q, partSize)
	})
}

// Part returns up to size bytes of a file, and none at its end.
func (open Open) Part(q Question, size int64) ([]byte, error) {
	file, err := open(cmp.Or(q.Digest, q.SHA256))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.NewSectionReader(file, q.Offset, size))
}

// Fetch gets a file from the first member that has it. store must check the digest; if it fails, the next member is asked.
func (k Kind) Fetch(ctx context.Context, c *cluster.Cluster, digest string, size int64, store func(io.Reader) error) error {
	failed := errors.New("no other server is up")
	for _, m := range c.View().State().Members {
		if m.ID == c.ID() || m.Status != fsm.StatusUp {
			continue
		}
		failed = store(FromParts(size, func(offset int64) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, partWithin)
			defer cancel()
			return cluster.Call[Question, []byte](k).Ask(ctx, c.Calls, m.ID, Question{digest, digest, offset})
		}))
		if failed == nil {
			break
		}
	}
	return failed
}

// FromParts returns a file that comes in parts. next returns the part at an offset.
func FromParts(size int64, next func(offset int64) ([]byte, error)) io.Reader {
	return io.LimitReader(&parts{next: next}, size)
}

type parts struct {
	next   func(offset int64) ([]byte, error)
	offset int64
	rest   []byte
}

func (r *parts) Read(b []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest, err = r.next(r.offset)
		if err != nil {
			return 0, err
		}
		if len(r.rest) == 0 {
			return 0, io.ErrUnexpectedEOF
		}
	}
	n = copy(b, r.rest)
	r.rest = r.rest[n:]
	r.offset += int64(n)
	return n, nil
}
