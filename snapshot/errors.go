package snapshot

import (
	"errors"
	"fmt"
	"io"
)

// An [Error] wraps one of these.
var (
	ErrForeign  = errors.New("not a backup of rootd") // empty, or made by something else
	ErrDamaged  = errors.New("backup is damaged")     // truncated, or changed in any way
	ErrTooNew   = errors.New("backup is too new")     // written by a later version
	ErrSealed   = errors.New("secrets do not open")   // wrong key or passphrase
	ErrSeal     = errors.New("cannot seal secrets")   // unusable recipients or passphrase
	ErrNoSecret = errors.New("backup has no secrets") // saved without them
)

// Error describes what is wrong with an archive, with a hint.
type Error struct {
	Why string
	Fix string // see Hint
	Err error  // one of the errors above
}

func (e *Error) Error() string { return e.Err.Error() + ": " + e.Why }
func (e *Error) Hint() string  { return e.Fix }
func (e *Error) Unwrap() error { return e.Err }

func damaged(format string, a ...any) error {
	return &Error{Err: ErrDamaged, Why: fmt.Sprintf(format, a...), Fix: "nothing was changed. Use another copy or another backup; rootctl backup verify checks one"}
}

// truncated reports an archive that ends too early. Other errors of the reader do not mean that the archive is damaged.
func truncated(what string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return damaged("it is truncated in %s", what)
	}
	return fmt.Errorf("read backup: %s: %w", what, err)
}

// source reads an archive. Both a broken connection and a truncated file end in io.ErrUnexpectedEOF. source replaces the error of the
// connection, so that it does not look like a damaged archive.
type source struct{ io.Reader }

var errInterrupted = errors.New("the connection broke before the end of the backup")

func (s source) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errInterrupted
	}
	return n, err
}
