package controller

import (
	"context"
	"net/http"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

var _ admin.Previews = (*Controller)(nil)

// decider makes a change, or only tries it: [Controller.decide] or [Controller.rehearse].
type decider func(ctx context.Context, what string, plan plan, outdated func(fsm.Response) bool) (fsm.Response, error)

// try is the dry run of [Controller.decide]. It applies the same commands with the same code, to a copy of the current state.
func (c *Controller) try(ctx context.Context, what string, plan plan) (_ fsm.Response, err error) {
	defer func() { err = withoutOtherNetworks(ctx, err) }()
	if c.cluster != nil {
		if err := c.cluster.Confirm(ctx, what); err != nil {
			return fsm.Response{}, err
		}
	}
	state := c.view.State()
	r := fsm.Response{Before: state, After: state}
	commands, err := c.permitted(ctx, plan)(state)
	if err != nil {
		return r, refusal(what, err)
	}
	if len(commands) == 0 {
		return r, nil
	}
	if err := state.CheckCommand(new(fsm.Network)); err != nil { // the cluster's feature level has no networks
		return r, refusal(what, err)
	}
	after, err := state.Try(&fsm.Batch{Commands: commands}, time.Now())
	if r.Err = err; err != nil {
		return r, refusal(what, err)
	}
	r.After = after
	return r, nil
}

// rehearse is [Controller.try] as a [decider]. No other change can come between its plan and its commands.
func (c *Controller) rehearse(ctx context.Context, what string, plan plan, _ func(fsm.Response) bool) (fsm.Response, error) {
	return c.try(ctx, what, plan)
}

// PreviewChange implements [admin.Previews].
func (c *Controller) PreviewChange(ctx context.Context, p *admin.Proposal) (*admin.ChangePreview, error) {
	given := 0
	for _, set := range []bool{p.Create != nil, p.Change != nil, p.Delete != 0, p.Devices != nil} {
		if set {
			given++
		}
	}
	var o *outcome
	var err error
	switch {
	case given != 1:
		return nil, &admin.Error{Status: http.StatusBadRequest, Why: "set exactly one of create, change, delete and devices"}
	case p.Create != nil:
		o, err = c.create(ctx, c.rehearse, p.Create, fromOperator)
	case p.Change != nil:
		o, err = c.change(ctx, c.rehearse, p.Change, fromOperator)
	case p.Delete != 0:
		o, err = c.delete(ctx, c.rehearse, p.Delete)
	default:
		o, err = c.applyToDevices(ctx, c.rehearse, p.Devices, fromOperator)
	}
	if err != nil {
		return nil, err
	}
	preview := &admin.ChangePreview{Effects: orEmpty(o.effects())}
	preview.Before, _ = c.networkIn(o.before, o.id) // nil for a new network
	preview.After, _ = c.networkIn(o.after, o.id)   // nil for a deleted one
	if p.Devices != nil {
		preview.Devices = c.describeChanged(o, p.Devices, nil)
	}
	return preview, nil
}
