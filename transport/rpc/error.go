package rpc

import (
	"context"
	"errors"
)

// Code is the machine-readable reason for a refused call. Handlers may define more codes.
type Code string

// Codes of this package. Handlers should prefer them.
const (
	CodeInternal    Code = "internal"     // the handler returned an error without a code
	CodeUnknownCall Code = "unknown_call" // the member does not know the call
	CodeBusy        Code = "busy"         // too many calls in progress; not executed
	CodeCanceled    Code = "canceled"     // the caller gave up, or the member is stopping
	CodeDeadline    Code = "deadline"     // the deadline passed before the handler returned
	CodeTooLarge    Code = "too_large"    // the answer is too large for a frame
	CodeRefused     Code = "refused"      // refused in the present state
	CodeUnavailable Code = "unavailable"  // temporarily impossible, for example without a leader
)

// Error is the error of a handler, as the caller receives it. Text beyond 4096 bytes is cut off.
type Error struct {
	Code Code
	Text string // what failed and why
	Hint string // what to do; may be empty
}

// Error returns the text without the hint.
func (e *Error) Error() string {
	if e.Text == "" {
		return string(e.Code)
	}
	return e.Text
}

// Is matches errors with the same code: errors.Is(err, &Error{Code: CodeBusy}).
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code && t.Text == "" && t.Hint == ""
}

// CodeOf returns the code of an error from another member, or "".
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Errors of a [Caller].
var (
	// ErrLost: the connection broke during the call. The call may have been executed.
	ErrLost = errors.New("connection lost")
	// ErrClosed: the caller has stopped.
	ErrClosed = errors.New("caller closed")
	// ErrTooLarge: the body is larger than 1 MiB. Nothing was sent.
	ErrTooLarge = errors.New("body too large")
	// ErrNotSent: no part of the call left this member, so it was not executed. It is wrapped together with the reason.
	ErrNotSent = errors.New("not sent")

	errSilent = errors.New("no answer to calls or pings")
	errIdle   = errors.New("idle for too long")
)

// notSent adds [ErrNotSent] to an error and keeps its text.
type notSent struct{ error }

func (e notSent) Unwrap() []error { return []error{e.error, ErrNotSent} }

// errorOf converts the error of a handler for sending.
func errorOf(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		if e.Code == "" {
			return &Error{Code: CodeInternal, Text: e.Text, Hint: e.Hint}
		}
		return e
	}
	code := CodeInternal
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		code = CodeDeadline
	case errors.Is(err, context.Canceled):
		code = CodeCanceled
	}
	return &Error{Code: code, Text: err.Error()}
}
