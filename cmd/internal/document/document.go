// Package document keeps a value as JSON in a document of the log.
package document

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// Of is a document with a T. Any goroutine may use it.
type Of[T any] struct {
	name    string
	cluster *cluster.Cluster
	editing chan struct{} // a lock, because edits of one member would only refuse each other
	last    atomic.Pointer[parsed[T]]
}

type parsed[T any] struct {
	text  string
	value *T
}

// New returns the document with a name.
func New[T any](c *cluster.Cluster, name string) *Of[T] {
	return &Of[T]{name: name, cluster: c, editing: make(chan struct{}, 1)}
}

func parse[T any](text string) *T {
	value := new(T)
	_ = json.Unmarshal([]byte(text), value) // zero without the document
	return value
}

// In returns the value in a state. The caller must not change it.
func (d *Of[T]) In(s *fsm.State) *T {
	text, p := s.Document(d.name), d.last.Load()
	if p == nil || p.text != text {
		p = &parsed[T]{text, parse[T](text)}
		d.last.Store(p)
	}
	return p.value
}

// Now returns the value that this member has. The caller must not change it.
func (d *Of[T]) Now() *T { return d.In(d.cluster.View().State()) }

// Edit changes the value, together with the commands that edit returns. It calls edit again if another change of the document or of a
// device came first.
func (d *Of[T]) Edit(ctx context.Context, what string, edit func(*fsm.State, *T) ([]fsm.Command, error)) error {
	select {
	case d.editing <- struct{}{}:
		defer func() { <-d.editing }()
	case <-ctx.Done():
		return fmt.Errorf("%s: %w: %w", what, admin.ErrUnavailable, ctx.Err())
	}
	for {
		state := d.cluster.View().State()
		value := parse[T](state.Document(d.name))
		commands, err := edit(state, value)
		if err != nil {
			return err
		}
		text, _ := json.Marshal(value) // plain data
		if len(text) > fsm.MaxDocument {
			why := fmt.Sprintf("the log has room for %d KiB of %s, and this needs more", fsm.MaxDocument>>10, d.name)
			return admin.Refuse(what, why, "remove what is not needed any more")
		}
		r, err := d.cluster.Change(ctx, what, &fsm.Batch{Commands: append(commands, state.ReplaceDocument(d.name, string(text)))})
		if !errors.Is(r.Err, fsm.ErrDocumentChanged) && !errors.Is(r.Err, network.ErrChanged) {
			return err
		}
	}
}

// Update is [Of.Edit] for the value alone.
func (d *Of[T]) Update(ctx context.Context, what string, edit func(*T) error) error {
	return d.Edit(ctx, what, func(_ *fsm.State, value *T) ([]fsm.Command, error) { return nil, edit(value) })
}
