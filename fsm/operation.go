package fsm

import (
	"errors"
	"fmt"
	"slices"
)

// ErrOperation is wrapped by refusals of a step of an [Operation].
var ErrOperation = errors.New("operation")

// MaxOperationSteps is the number of steps of operations that the log keeps. The oldest are dropped.
const MaxOperationSteps = 256

// maxStep is the longest text of a step, in bytes.
const maxStep = 512

// MaxOperationPlan is the longest plan of an operation, in bytes.
const MaxOperationPlan = 16 << 10

// OperationID identifies an operation. It is random and not zero.
type OperationID = [8]byte

// Operation is a task that an operator's tool performs on the whole cluster, such as an upgrade. Only one can run at a time. The
// zero value means none.
type Operation struct {
	ID    OperationID
	Kind  string // "upgrade", "restart"
	By    string // name of the operator
	Began int64  // ms since 1970, like all times in the log
	Last  int64  // time of its last step
	Over  bool   // whether it has ended
}

// Running reports whether an operation has begun and not ended. Its tool may have been killed.
func (o *Operation) Running() bool { return o.ID != OperationID{} && !o.Over }

// OperationStep is a line of the history of operations.
type OperationStep struct {
	ID   OperationID
	At   int64
	Text string
}

// Operate is a step of an operation. The first step begins it. [ErrOperation] refuses a first step while another operation runs,
// and later steps of an operation that is not running. Beginning the same operation again changes nothing, so that its tool can resume.
type Operate struct {
	ID    OperationID
	Phase OperationPhase
	What  string // kind of the operation; What and By are only in the first step
	By    string
	Text  string // description of the step, at most 512 bytes
	// Plan is only in the first step, of an operation that the leader performs itself. The log does not interpret it.
	Plan string
}

// OperationPhase is the position of a step in an operation. The numbers are part of the log format.
type OperationPhase uint8

// The phases.
const (
	OperationBegin OperationPhase = 1
	OperationGoOn  OperationPhase = 2
	OperationEnd   OperationPhase = 3
)

func (c *Operate) Kind() Kind {
	if c.Plan != "" {
		return KindOperatePlan
	}
	return KindOperate
}

func (c *Operate) apply(f *FSM) error {
	o := f.st.Operation
	switch {
	case c.Phase == OperationBegin && o.Running() && o.ID != c.ID:
		return fmt.Errorf("%w: %s by %s is under way", ErrOperation, o.Kind, o.By)
	case c.Phase == OperationBegin && o.Running():
		return nil
	case c.Phase == OperationBegin && o.ID == c.ID:
		return fmt.Errorf("%w: this %s has ended", ErrOperation, o.Kind)
	case c.Phase == OperationBegin:
		o = Operation{ID: c.ID, Kind: c.What, By: c.By, Began: f.st.Time}
		f.st.OperationPlan = c.Plan
	case !o.Running() || o.ID != c.ID:
		return fmt.Errorf("%w: it is not under way", ErrOperation)
	}
	o.Last, o.Over = f.st.Time, c.Phase == OperationEnd
	f.st.Operation = o
	steps := append(slices.Clone(f.st.OperationSteps), OperationStep{ID: c.ID, At: f.st.Time, Text: c.Text})
	f.st.OperationSteps = steps[max(0, len(steps)-MaxOperationSteps):]
	return nil
}

func (c *Operate) payload(w *wire) {
	w.id(&c.ID)
	num(w, 1, &c.Phase)
	w.need(c.Phase >= OperationBegin && c.Phase <= OperationEnd, "unknown phase of an operation")
	if c.Phase == OperationBegin {
		w.text(&c.What, 1)
		w.text(&c.By, 0)
	}
	w.string(2, &c.Text)
	w.need(len(c.Text) <= maxStep, "step of an operation too long")
	if w.kind == KindOperatePlan {
		w.plan(&c.Plan)
		w.need(c.Phase == OperationBegin, "plan in a later step of an operation")
	}
}

func (w *wire) plan(p *string) {
	w.string(2, p)
	w.need(*p != "" && len(*p) <= MaxOperationPlan, "plan of an operation is empty or too long")
}

// writePlan writes nothing without a plan, so that the state of an older version keeps its hash.
func (s *State) writePlan(w *wire) {
	if s.OperationPlan != "" {
		w.plan(&s.OperationPlan)
	}
}

func (s *State) readPlan(b []byte) error {
	w := wire{b: b}
	w.plan(&s.OperationPlan)
	return w.end()
}

// operation encodes or decodes the last operation and the history of all operations.
func (s *State) operation(w *wire) {
	o := &s.Operation
	if w.bytes(o.ID[:]); o.ID != (OperationID{}) {
		w.time(&o.Began)
		w.time(&o.Last)
		w.flag(&o.Over)
		w.text(&o.Kind, 1)
		w.text(&o.By, 0)
	}
	list(w, 2, &s.OperationSteps, 0, MaxOperationSteps, func(step *OperationStep) {
		w.bytes(step.ID[:])
		w.time(&step.At)
		w.string(2, &step.Text)
	})
}
