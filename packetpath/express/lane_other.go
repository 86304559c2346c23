//go:build !linux || !(amd64 || arm64)

package express

import (
	"context"
	"errors"
)

// Lane is the program with its table.
type Lane struct{ *Table }

func monotonic() int64 { return 0 }

// Open returns an error: only Linux on amd64 and arm64 can do this.
func Open(Options) (*Lane, error) { return nil, errors.New("this needs Linux on amd64 or arm64") }

// Run returns when ctx ends.
func (l *Lane) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Interfaces returns none.
func (l *Lane) Interfaces() []Interface { return nil }
