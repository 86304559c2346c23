package guard

import (
	"context"
	"errors"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// ChangeFunc puts a command into a log, and returns once it is applied. Its errors begin with what.
type ChangeFunc func(ctx context.Context, what string, c fsm.Command) (fsm.Response, error)

// Wrapper gives a guard to a log that has none, and whose view is always current. A cluster's log has its own.
type Wrapper struct {
	guard  Guard
	view   *fsm.View
	change ChangeFunc
}

// Around returns the guarded form of a log.
func Around(view *fsm.View, change ChangeFunc) *Wrapper { return &Wrapper{view: view, change: change} }

// Guard implements [Guarded].
func (w *Wrapper) Guard() *Guard { return &w.guard }

// Change is the [ChangeFunc] of the guarded log.
func (w *Wrapper) Change(ctx context.Context, what string, c fsm.Command) (fsm.Response, error) {
	submit := func(v *Verdict) (fsm.Response, error) { return w.change(ctx, what, v.Command) }
	r, err := w.guard.Pass(ctx, Log{View: w.view, Submit: submit}, c)
	if _, explained := errors.AsType[*admin.Error](err); r.Err != nil && !explained {
		return r, admin.Refuse(what, r.Err.Error(), "")
	}
	return r, err
}
