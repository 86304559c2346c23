package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// Until an upgrade to feature level 4 is finalized, the log takes no requests, batches or instructions. This file comes as close to them
// as the older entries allow.

// changeWithoutRequests is [Log.Change] below feature level 4. The view was confirmed a moment ago.
func (l *Log) changeWithoutRequests(ctx context.Context, what string, c fsm.Command, attempt *admin.Attempt) (fsm.Response, error) {
	batch, isBatch := c.(*fsm.Batch)
	if !isBatch {
		before := l.view.State()
		r, err := l.proposeOld(ctx, c)
		attempt.Made = attempt.Made || err == nil
		r.Before, r.After = before, l.view.State()
		return r, err
	}
	if slices.ContainsFunc(batch.Commands, merges) {
		select {
		case l.merging <- struct{}{}:
			defer func() { <-l.merging }()
		case <-ctx.Done():
			return fsm.Response{}, ctx.Err()
		}
	}
	for {
		before := l.view.State()
		if _, err := before.Try(batch, time.Now()); err != nil {
			return fsm.Response{Err: err}, err
		}
		r, entries, err := l.proposeInTurn(ctx, before, batch)
		r.Before, r.After = before, l.view.State()
		switch {
		case err == nil:
			attempt.Made = true
		case entries > 0:
			why := fmt.Errorf("it stopped half way, which rootctl upgrade finalize prevents from then on: %w", err)
			return fsm.Response{}, admin.Unknown(what, why)
		case r.Err != nil && r.After.Networks != before.Networks:
			continue // another change came between: decide again
		}
		return r, err
	}
}

// merges reports whether the downgraded command overwrites a whole field that it should change in part.
func merges(c fsm.Command) bool {
	switch c := c.(type) {
	case *fsm.Network:
		return c.Level() > c.Kind().Level()
	case fsm.Devices:
		return c.PatchesExtra()
	}
	return false
}

// proposeInTurn proposes each command of a batch as an entry of its own, and returns how many were applied.
func (l *Log) proposeInTurn(ctx context.Context, state *fsm.State, batch *fsm.Batch) (r fsm.Response, applied int, err error) {
	plain := make([]fsm.Command, len(batch.Commands))
	for i, c := range batch.Commands {
		switch c := c.(type) {
		case *fsm.Network:
			plain[i] = &fsm.Network{Change: state.Networks.Downgrade(&c.Change)}
		case fsm.Devices:
			plain[i] = fsm.Devices{DeviceChanges: state.Networks.DowngradeDevices(c.DeviceChanges)}
		default:
			plain[i] = c
		}
		if _, err := fsm.Encode(plain[i]); err != nil {
			return fsm.Response{Err: err}, 0, err
		}
	}
	for _, c := range plain {
		if r, err = l.proposeOld(ctx, c); err != nil {
			break
		}
		applied++
	}
	return r, applied, err
}

// proposeOld proposes one entry. It sends it twice only if it is a step of an upgrade or a restore: these must survive elections, and
// nothing else changes members or peers meanwhile.
func (l *Log) proposeOld(ctx context.Context, c fsm.Command) (fsm.Response, error) {
	propose := l.replica.ProposeAtMostOnce
	switch c.Kind() {
	case fsm.KindOperate, fsm.KindRestore, fsm.KindRestoreNetworks:
		propose = l.replica.Propose
	case fsm.KindMemberSet:
		if l.view.State().Operation.Running() {
			propose = l.replica.Propose
		}
	}
	r, err := propose(ctx, c)
	if r.Err != nil {
		l.CatchUp(ctx)
	}
	return r, err
}
