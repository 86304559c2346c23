package mux

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rootd/rootd/transport/pki"
)

// Proto is an ALPN name. Its number changes with the protocol.
type Proto string

// Protocols of the port.
const (
	Raft  Proto = "rootd-raft/1"
	RPC   Proto = "rootd-rpc/1"
	Admin Proto = "rootd-admin/1"
	Join  Proto = "rootd-join/1"
	Link  Proto = "rootd-link/1"
	Renew Proto = "rootd-renew/1" // RPC with a certificate that may have expired, only to renew it; [RPC] listens for both
	Fleet Proto = "rootd-fleet/1" // for the second cluster, which has no certificate of this one
	// Progress is for a machine that plans a restore. Its certificate may be from a replaced CA, or it may have none.
	Progress Proto = "rootd-progress/1"
)

var protos = [...]Proto{Raft, RPC, Admin, Join, Link, Renew, Fleet, Progress}

// Protos lists all protocols.
func Protos() []Proto { return slices.Clone(protos[:]) }

func (p Proto) known() bool { return slices.Contains(protos[:], p) }

// guest reports whether clients need no certificate.
func (p Proto) guest() bool { return p == Join || p == Fleet || p == Progress }

// Code is the reason for a refusal in byte 0 of a greeting. Values are never reused.
type Code byte

// Codes of a greeting.
const (
	Welcome     Code = 0
	NotAdmitted Code = 1
	Untrusted   Code = 2
	Expired     Code = 3
	NotYetValid Code = 4
	Busy        Code = 5
	NotServed   Code = 6
	Superseded  Code = 7

	codes = 8
)

// Errors that a [Refusal] wraps, besides those of package pki.
var (
	// ErrBusy: too many connections or handshakes; try again later.
	ErrBusy = errors.New("busy")
	// ErrNotServed: the member does not serve this protocol at the moment.
	ErrNotServed = errors.New("protocol not served")
	// ErrUnknownProto: the software of the member does not know this protocol. It wraps ErrNotServed.
	ErrUnknownProto = fmt.Errorf("%w: the member runs a version without it", ErrNotServed)
	// ErrWrongMember: another member of the cluster answered.
	ErrWrongMember = errors.New("another member answers")
	// ErrClosed: the mux has stopped.
	ErrClosed = errors.New("mux closed")

	errRefused = errors.New("refused for a reason this version does not know")
)

// sentinels are the errors of the codes.
var sentinels = map[Code]error{
	NotAdmitted: pki.ErrNotAdmitted,
	Untrusted:   pki.ErrUntrusted,
	Expired:     pki.ErrExpired,
	NotYetValid: pki.ErrNotYetValid,
	Busy:        ErrBusy,
	NotServed:   ErrNotServed,
	Superseded:  pki.ErrSuperseded,
}

// codeOf returns the code of an error.
func codeOf(err error) Code {
	for _, c := range []Code{NotAdmitted, Expired, NotYetValid, Busy, NotServed, Superseded} {
		if errors.Is(err, sentinels[c]) {
			return c
		}
	}
	return Untrusted
}

// Refusal is the answer of a member that refuses a connection.
type Refusal struct {
	Code Code
	Why  string // text from the other member
}

func (r *Refusal) Error() string { return "refused: " + r.Why }

// Unwrap returns [ErrBusy], [ErrNotServed] or an error of package pki.
func (r *Refusal) Unwrap() error { return cmp.Or(sentinels[r.Code], errRefused) }

const maxReason = 255 // bytes

// appendGreeting encodes a greeting.
func appendGreeting(b []byte, r *Refusal) []byte {
	if r == nil {
		return append(b, byte(Welcome))
	}
	why := r.Why[:min(len(r.Why), maxReason)]
	return append(append(b, byte(r.Code), byte(len(why))), why...)
}

// readGreeting returns nil for an accepted connection and a [*Refusal] otherwise. It reads only the greeting.
func readGreeting(r io.Reader) error {
	var b [maxReason]byte
	if _, err := io.ReadFull(r, b[:1]); err != nil {
		return err
	}
	code := Code(b[0])
	if code == Welcome {
		return nil
	}
	if _, err := io.ReadFull(r, b[:1]); err != nil {
		return fmt.Errorf("greeting: %w", err)
	}
	why := b[:b[0]]
	if _, err := io.ReadFull(r, why); err != nil {
		return fmt.Errorf("greeting: %w", err)
	}
	for i, c := range why { // the text may be printed on a terminal
		if c < ' ' || c == 0x7f {
			why[i] = '?'
		}
	}
	return &Refusal{Code: code, Why: string(why)}
}
