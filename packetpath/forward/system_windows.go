package forward

import (
	"errors"
	"syscall"
)

// There are no members on Windows: rootctl contains this package, and does not use it.

func maxOpen() int { return 0 }

func receive(syscall.RawConn) (*[largeBuffer]byte, int, error) { return nil, 0, errors.ErrUnsupported }
