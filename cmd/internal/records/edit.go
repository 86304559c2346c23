package records

import (
	"context"
	"errors"
	"fmt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
)

// Tx is a transaction: one log entry that applies only if all records that it has read are still the same. It sees its own changes.
type Tx struct {
	State *fsm.State // on which it is decided

	records  *record.Set
	edit     record.Edit
	read     map[record.Condition]bool // without their versions
	commands []fsm.Command
	err      error
}

// Begin begins a transaction. Most callers want [Editor.Edit].
func Begin(s *fsm.State) *Tx {
	return &Tx{State: s, records: s.Records, read: map[record.Condition]bool{}}
}

func (tx *Tx) set() *record.Set { return tx.records }

func (tx *Tx) noteRead(c record.Condition) {
	if tx.read[c] {
		return
	}
	tx.read[c] = true
	if c.Whole {
		c.Version = tx.State.Records.VersionOf(c.Collection)
	} else {
		c.Version = tx.State.Records.Get(c.Collection, c.Key).Version()
	}
	tx.edit.Conditions = append(tx.edit.Conditions, c)
}

func (tx *Tx) noteUnreadable(err error) {
	tx.fail(admin.Refuse("", err.Error(), "if a newer version of rootd wrote it, use a member that runs that version"))
}

// fail keeps the first error.
func (tx *Tx) fail(err error) {
	if tx.err == nil {
		tx.err = err
	}
}

func (tx *Tx) change(r record.Record) {
	if next := tx.records.With(r); next != tx.records {
		tx.records, tx.edit.Changes = next, append(tx.edit.Changes, r)
	}
}

// Add adds commands, such as the change of a device, that apply together with the records.
func (tx *Tx) Add(commands ...fsm.Command) { tx.commands = append(tx.commands, commands...) }

// Commands returns the commands of the transaction, for one [fsm.Batch].
func (tx *Tx) Commands() ([]fsm.Command, error) {
	if tx.err != nil {
		return nil, tx.err
	}
	commands, err := tx.State.ChangeRecords(&tx.edit)
	switch {
	case errors.Is(err, fsm.ErrDocumentFull):
		return nil, admin.Refuse("", err.Error(), "rootctl upgrade finalize, or remove what is not needed any more")
	case err != nil:
		return nil, admin.Refuse("", err.Error(), "")
	}
	return append(tx.commands, commands...), nil
}

// Log is the log of a cluster, at one member.
type Log interface {
	View() *fsm.View
	Change(ctx context.Context, what string, c fsm.Command) (fsm.Response, error)
}

// Editor reads and changes the records of a cluster. Any goroutine may use it.
type Editor struct {
	log      Log
	retrying chan struct{} // a lock: edits of one record would refuse each other again and again
}

// NewEditor returns an editor.
func NewEditor(log Log) *Editor { return &Editor{log: log, retrying: make(chan struct{}, 1)} }

// State returns the state that this member has.
func (e *Editor) State() *fsm.State { return e.log.View().State() }

// Now returns the records that this member has.
func (e *Editor) Now() Source { return In(e.State()) }

// Edit runs a transaction. It calls decide again if another change of a record or of a device came first.
func (e *Editor) Edit(ctx context.Context, what string, decide func(*Tx) error) error {
	overtaken, err := e.propose(ctx, what, decide)
	if !overtaken {
		return err
	}
	select {
	case e.retrying <- struct{}{}:
		defer func() { <-e.retrying }()
	case <-ctx.Done():
		return fmt.Errorf("%s: %w: %w", what, admin.ErrUnavailable, ctx.Err())
	}
	for overtaken {
		overtaken, err = e.propose(ctx, what, decide)
	}
	return err
}

// errNoChange ends a transaction that would change nothing.
var errNoChange = errors.New("no change")

// EditIfNeeded is [Editor.Edit] without a log entry if the transaction changes nothing. Then nothing confirms what it has read, so it is
// not for the requests of operators.
func (e *Editor) EditIfNeeded(ctx context.Context, what string, decide func(*Tx) error) error {
	err := e.Edit(ctx, what, func(tx *Tx) error {
		if err := decide(tx); err != nil || len(tx.edit.Changes)+len(tx.commands) > 0 {
			return err
		}
		return errNoChange
	})
	if errors.Is(err, errNoChange) {
		return nil
	}
	return err
}

// Try returns why a transaction would fail now. It changes nothing.
func (e *Editor) Try(decide func(*Tx) error) error {
	_, err := e.commandsOf(decide)
	return err
}

// Preview is [Editor.Try] for a transaction that changes devices: the guard of the log judges it, too.
func (e *Editor) Preview(ctx context.Context, what string, decide func(*Tx) error) error {
	commands, err := e.commandsOf(decide)
	log, isGuarded := e.log.(guard.Guarded)
	if err != nil || len(commands) == 0 || !isGuarded {
		return err
	}
	_, err = log.Guard().Try(ctx, e.State(), commands, e.log.View().Clock().Now())
	if _, explained := errors.AsType[*admin.Error](err); err != nil && !explained {
		return admin.Refuse(what, err.Error(), "")
	}
	return err
}

func (e *Editor) commandsOf(decide func(*Tx) error) ([]fsm.Command, error) {
	tx := Begin(e.State())
	if err := decide(tx); err != nil {
		tx.fail(err)
	}
	return tx.Commands()
}

func (e *Editor) propose(ctx context.Context, what string, decide func(*Tx) error) (overtaken bool, err error) {
	commands, err := e.commandsOf(decide)
	if err != nil || len(commands) == 0 {
		return false, err
	}
	r, err := e.log.Change(ctx, what, &fsm.Batch{Commands: commands})
	return errors.Is(r.Err, record.ErrChanged) || errors.Is(r.Err, network.ErrChanged), err
}

// Update runs a transaction that changes the record, or its zero value.
func (s Single[T]) Update(ctx context.Context, e *Editor, what string, change func(*T) error) error {
	return e.Edit(ctx, what, func(tx *Tx) error {
		value := s.Read(tx)
		if err := change(value); err != nil {
			return err
		}
		s.Put(tx, value)
		return nil
	})
}

// Set runs a transaction that replaces the record, or removes it if value is nil.
func (s Single[T]) Set(ctx context.Context, e *Editor, what string, value *T) error {
	return e.Edit(ctx, what, func(tx *Tx) error {
		if value == nil {
			s.Clear(tx)
		} else {
			s.Put(tx, value)
		}
		return nil
	})
}
