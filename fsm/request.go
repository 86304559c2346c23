package fsm

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
)

// A member cannot know whether an entry reached the log when the leader's answer is lost. So it wraps a command in a [Request] with a
// random ID, and sends it until it sees the result. The state remembers the IDs, and applies each once.

var (
	// ErrTooLarge is wrapped when a change has more than [MaxRequest] bytes.
	ErrTooLarge = errors.New("the change is too large")
	// ErrForgotten is the result of a request that is older than the memory of requests. An earlier copy may have been applied.
	ErrForgotten = errors.New("the request is older than the memory of the log")
	// ErrIncomplete is the result of a request whose parts have expired, or made room for others. It was not applied.
	ErrIncomplete = errors.New("parts of the change have expired")
	// ErrRepeated is the result of a request whose [Key] another attempt has used. It was not applied.
	ErrRepeated = errors.New("another attempt has used the idempotency key")
	// ErrRolesChanged is the result of a request that was decided for other [Roles]. It was not applied.
	ErrRolesChanged = errors.New("another change of the members came between")
	// ErrRefusedEarlier is the result of a request whose first copy was refused. The state does not keep the reason, because versions
	// may word it differently.
	ErrRefusedEarlier = errors.New("the log has refused it")
)

const (
	MaxRequest = 64 << 20 // the largest size of a [Proposal] in bytes

	partSize = 130_000 // bytes of a proposal in one entry
	maxParts = MaxRequest / partSize
)

// RequestID identifies a request. It is random.
type RequestID [16]byte

// Proposal is a command with what must be stored in the same step.
type Proposal struct {
	Command Command
	Audit   *AuditRecord // is added if the command succeeds; may be nil
	Key     *Key         // is used up if the command succeeds; may be nil
	Roles   *Roles       // the command is applied only while the state has these; nil: any
}

// Request carries a [Proposal], or the end of a large one. Its result goes to the [Watch] of the member that proposed it. The entry itself
// is never refused, so that member always learns its index.
type Request struct {
	ID RequestID
	// Seen is [State.RequestsSeen] before the first copy was sent. It tells a new request from one that the state has forgotten.
	Seen  uint64
	Parts uint16 // the number of [RequestPart] entries that come before Tail
	Tail  []byte
}

// RequestPart is a piece of a large [Proposal]. Parts may arrive in any order, and twice. Nothing changes before the [Request].
type RequestPart struct {
	ID   RequestID
	Seq  uint16 // from 0
	Data []byte
}

// Entries returns the entries for a proposal. All parts must be in the log before the request.
func (p *Proposal) Entries() ([]*RequestPart, *Request, error) {
	body, err := p.encode()
	if err != nil {
		return nil, nil, err
	}
	request := new(Request)
	_, _ = rand.Read(request.ID[:]) // never fails
	var parts []*RequestPart
	for ; len(body) > partSize; body = body[partSize:] {
		parts = append(parts, &RequestPart{ID: request.ID, Seq: uint16(len(parts)), Data: body[:partSize]})
	}
	request.Parts, request.Tail = uint16(len(parts)), body
	return parts, request, nil
}

func (p *Proposal) encode() ([]byte, error) {
	w := wire{b: make([]byte, 0, 512), put: true}
	switch p.wire(&w); {
	case w.err != nil:
		return nil, fmt.Errorf("encode %w", w.err)
	case len(w.b) > MaxRequest:
		return nil, fmt.Errorf("%w: %d bytes in the log, at most %d; split it into several", ErrTooLarge, len(w.b), MaxRequest)
	}
	return w.b, nil
}

func decodeProposal(b []byte) (*Proposal, error) {
	p, w := new(Proposal), wire{b: b}
	p.wire(&w)
	return p, w.end()
}

func (p *Proposal) wire(w *wire) {
	optional(w, &p.Audit, (*AuditRecord).wire)
	optional(w, &p.Key, (*Key).wire)
	optional(w, &p.Roles, func(r *Roles, w *wire) { w.bytes(r[:]) })
	w.command(&p.Command)
}

// optional is a flag, then the value if the flag is set.
func optional[T any](w *wire, p **T, value func(*T, *wire)) {
	present := *p != nil
	if w.flag(&present); !present {
		return
	}
	if !w.put {
		*p = new(T)
	}
	value(*p, w)
}

func (*Request) Kind() Kind     { return KindRequest }
func (*RequestPart) Kind() Kind { return KindRequestPart }

func (c *Request) payload(w *wire) {
	w.bytes(c.ID[:])
	num(w, 8, &c.Seen)
	num(w, 2, &c.Parts)
	w.rest(&c.Tail)
	w.need(c.Parts <= maxParts && len(c.Tail) > 0 && len(c.Tail) <= partSize, "request of a wrong size")
}

func (c *RequestPart) payload(w *wire) {
	w.bytes(c.ID[:])
	num(w, 2, &c.Seq)
	w.rest(&c.Data)
	w.need(c.Seq < maxParts && len(c.Data) == partSize, "part of a wrong size or number")
}

func (c *RequestPart) apply(f *FSM) error {
	if _, applied := f.st.requests.results.get(c.ID); !applied {
		f.st.requests.addPart(c, f.st.Steady())
	}
	return nil
}

func (c *Request) apply(f *FSM) error {
	var before *State
	watched := f.watches.has(c.ID)
	if watched {
		before = f.current()
	}
	result := c.applyOnce(f)
	if watched && f.st.Halted == "" {
		result.Index, result.Before, result.After = f.at, before, f.current()
		f.watches.finish(c.ID, result)
	}
	f.resp = Response{}
	return nil
}

func (c *Request) applyOnce(f *FSM) Response {
	memory := &f.st.requests
	if first, ok := memory.results.get(c.ID); ok {
		return first.response()
	}
	if c.Seen < memory.results.forgotten {
		return Response{Err: ErrForgotten}
	}
	err := ErrIncomplete
	if parts := memory.takeParts(c.ID); len(parts) == int(c.Parts) {
		err = f.applyProposal(slices.Concat(append(parts, c.Tail)...))
	}
	if err != nil {
		f.st.Counters.Refused++
	}
	memory.results.add(c.ID, f.st.Steady(), result{refused: err != nil, epoch: f.resp.Epoch, member: f.resp.Member}, resultLimits)
	return Response{Err: err, Epoch: f.resp.Epoch, Member: f.resp.Member}
}

func (f *FSM) applyProposal(body []byte) error {
	p, err := decodeProposal(body)
	if errors.Is(err, ErrTooNew) {
		f.halt(err)
	}
	if err != nil {
		return err
	}
	if err := f.st.CheckCommand(p.Command); err != nil {
		return err
	}
	if p.Audit != nil && p.Audit.level() > f.st.Feature() {
		return f.st.levelTooLow("an audit record with an ID", p.Audit.level())
	}
	if p.Key != nil && f.st.keyTaken(p.Key) {
		return ErrRepeated
	}
	if p.Roles != nil && *p.Roles != f.st.Roles() {
		return ErrRolesChanged
	}
	if p.Audit != nil {
		f.nets.SetAuthor(p.Audit.By)
		defer f.nets.SetAuthor("")
	}
	if err := p.Command.apply(f); err != nil {
		return err
	}
	if p.Key != nil {
		f.useKey(p.Key)
	}
	if p.Audit != nil {
		f.record(*p.Audit)
	}
	return nil
}

// RequestsSeen returns how many requests the log has had.
func (s *State) RequestsSeen() uint64 { return s.requests.results.added }
