package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

type kind int

const (
	kindChange    kind = iota
	kindAnswer         // the object in the answer to a change: a read between the change and the end of the request
	kindRead           // a GET that was not marked as stale
	kindFinalRead      // a GET after all faults and changes
)

type outcome int

const (
	done     outcome = iota // 2xx: it took effect exactly once
	refused                 // 4xx: it took no effect
	unknown                 // 5xx, or no answer: it may take effect once, at any later time
	failed                  // 5xx of the admin API that names no outcome: it took no effect
	repeated                // the change was sent again after a definite answer: it took no further effect
)

var outcomeNames = [...]string{done: "done", refused: "refused", unknown: "unknown", failed: "failed", repeated: "repeated"}

// effect is what a change means in the model.
type effect struct {
	sets     values
	requires string // the change is refused unless the first field has this value; "": no condition
	invalid  bool   // the change is always refused
}

// operation is a request of a client, with all its attempts.
type operation struct {
	kind       kind
	object     *object
	client     int
	api        api
	attempts   []string // for each, the member and the status
	start, end time.Duration

	effect           // of a change
	outcome  outcome // of a change
	answered bool    // the history has an operation of kindAnswer for this change
	key      string  // the idempotency key of a change
	seen     record  // by a read or in an answer
}

func (op *operation) mayTakeEffect() bool {
	return op.kind == kindChange && (op.outcome == done || op.outcome == unknown)
}

// String returns a line for a report.
func (op *operation) String() string {
	return fmt.Sprintf("%7.3fs to %7.3fs  client %d  %s  [%s API: %s]",
		op.start.Seconds(), op.end.Seconds(), op.client, op.summary(), op.api, strings.Join(op.attempts, ", "))
}

func (op *operation) summary() string {
	switch op.kind {
	case kindChange:
		text := "set " + op.object.describe(record{values: op.sets})
		if op.requires != "" {
			text += " if " + op.object.describe(record{values: values{op.requires}})
		}
		if op.invalid {
			text += " with a mistake"
		}
		if op.key != "" {
			text += " with key " + op.key
		}
		return text + ": " + outcomeNames[op.outcome]
	case kindAnswer:
		return "its answer shows " + op.object.describe(op.seen)
	}
	return "read " + op.object.describe(op.seen)
}

// Event is a fault, with times since the clients started.
type Event struct {
	What       string
	Start, End time.Duration
}

func (e Event) String() string {
	return fmt.Sprintf("%7.3fs to %7.3fs  %s", e.Start.Seconds(), e.End.Seconds(), e.What)
}

// Work counts what clients did.
type Work struct {
	Done, Refused, Unknown, Failed int // changes by their outcome
	Retried                        int // changes with a key whose first attempt had an unknown outcome
	Repeated                       int // changes that were sent again after a definite answer
	OtherBodies                    int // repetitions whose answer has the first status, but another body
	ServerErrors                   int // attempts of changes that were answered with 5xx
	Reads, StaleReads              int // only the first are checked
}

func (w *Work) count(op *operation) {
	switch {
	case op.kind == kindRead:
		w.Reads++
	case op.kind != kindChange:
	case op.outcome == done:
		w.Done++
	case op.outcome == refused:
		w.Refused++
	case op.outcome == repeated:
		w.Repeated++
	case op.outcome == failed:
		w.Failed++
	default:
		w.Unknown++
	}
	if op.kind == kindChange && len(op.attempts) > 1 {
		w.Retried++
	}
}

// history is everything that clients saw. Any goroutine may call its methods.
type history struct {
	began time.Time

	mu         sync.Mutex // guards the following
	operations map[*object][]*operation
	perObject  map[*object]Work
	total      Work
	faults     []Event
	findings   []Finding // answers that are wrong in any order
}

func newHistory() *history {
	return &history{began: time.Now(), operations: map[*object][]*operation{}, perObject: map[*object]Work{}}
}

func (h *history) now() time.Duration { return time.Since(h.began) }

func (h *history) add(op *operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.operations[op.object] = append(h.operations[op.object], op)
	work := h.perObject[op.object]
	work.count(op)
	h.perObject[op.object] = work
	h.total.count(op)
}

func (h *history) addFault(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults = append(h.faults, e)
}

// addFinding records the first violation of each kind for an object.
func (h *history) addFinding(v Violation, op *operation, detail string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.findings {
		if f.Violation == v && f.Object == op.object.name {
			return
		}
	}
	h.findings = append(h.findings, Finding{Violation: v, Object: op.object.name, Detail: fmt.Sprintf("  %v\n  %s\n", op, detail)})
}

// tally updates counters that no operation stands for.
func (h *history) tally(update func(*Work)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	update(&h.total)
}

func (h *history) work() Work {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total
}

func (h *history) workOn(o *object) Work {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.perObject[o]
}

// covers returns an error if an object has too few acknowledged changes or current reads. It skips objects with a finding, because
// these may stay unreadable.
func (h *history) covers(objects []*object, least int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range objects {
		if slices.ContainsFunc(h.findings, func(f Finding) bool { return f.Object == o.name }) {
			continue
		}
		if w := h.perObject[o]; w.Done < least || w.Reads < least {
			return fmt.Errorf("%s has %d acknowledged changes and %d current reads, want %d of each", o.name, w.Done, w.Reads, least)
		}
	}
	return nil
}
