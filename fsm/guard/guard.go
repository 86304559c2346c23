// Package guard stands between every change of networks and devices and the log. It tries the change on a copy of the state, and shows
// both states to one [Judge], whose rules may refuse the change, amend it, or have something to tell its author. A preview takes the same
// steps without the last one.
//
// The rules run at the member that takes the request, and not in the state machine: all versions must apply the log alike, and rules
// change.
package guard

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Change is what a [Judge] sees.
type Change struct {
	Request       *Request
	Rights        *admin.Rights
	Commands      []fsm.Command // of the author, without amendments; none for a restore
	Before, After *fsm.State
	Delta         *network.Delta // between their networks
	Amended       []admin.Effect // what the amendments so far have to tell
	// Settled is true if no rule has anything more to amend. The judge is then asked what the author must be told.
	Settled bool
}

// Finding is what one rule says about a change.
type Finding struct {
	Rule      string
	Refusal   error
	Amendment []fsm.Command // applies after the commands of the change, in the same entry
	Effects   []admin.Effect
}

// Judge returns the findings of all rules. A rule must be content once its amendment is applied.
type Judge func(*Change) []Finding

// Guard has the judge of one log. Without a judge, it lets everything pass. Any goroutine may use it.
type Guard struct{ judge atomic.Pointer[Judge] }

// SetJudge sets the judge. Call it before the first change.
func (g *Guard) SetJudge(j Judge) { g.judge.Store(&j) }

// Judge returns the judge, or nil.
func (g *Guard) Judge() Judge {
	if j := g.judge.Load(); j != nil {
		return *j
	}
	return nil
}

// Guarded is a log whose changes pass a guard.
type Guarded interface{ Guard() *Guard }

// Concerns reports whether a command must pass the guard. The report of a device that asks for a network need not: the state machine
// alone decides what follows from it.
func (g *Guard) Concerns(c fsm.Command) bool {
	switch c := c.(type) {
	case *fsm.Network, fsm.Devices:
		return g.Judge() != nil
	case *fsm.Batch:
		return slices.ContainsFunc(c.Commands, g.Concerns)
	}
	return false
}

// Verdict is a change that may go to the log.
type Verdict struct {
	Command fsm.Command // with its amendments
	// The states, and what differs in their networks. They are nil if the guard is not concerned.
	Before, After *fsm.State
	Delta         *network.Delta
}

// CameTrue reports whether the log has certainly done what the verdict predicts, whatever else has changed meanwhile. The difference then
// need not be derived again. It tells only for changes of devices.
func (v *Verdict) CameTrue(r fsm.Response) bool {
	batch, isBatch := v.Command.(*fsm.Batch)
	if !isBatch || v.After == nil || r.Before == r.After {
		return false
	}
	for _, command := range batch.Commands {
		devices, isDevices := command.(fsm.Devices)
		if !isDevices {
			return false
		}
		for i := range devices.DeviceChanges {
			if d := &devices.DeviceChanges[i].To; !v.cameTrueFor(r, d.Network, d.Address) {
				return false
			}
		}
	}
	return true
}

// cameTrueFor compares what the result for a device depends on: its record, its network, the addresses of the others, and the time.
func (v *Verdict) cameTrueFor(r fsm.Response, id vl2.NetworkID, a vl1.Address) bool {
	type sample struct {
		network *network.Network
		device  *network.Device
	}
	read := func(s *fsm.State) (x sample) {
		if n, ok := s.Networks.Network(id); ok {
			x.network = n.Network
		}
		x.device, _ = s.Networks.Device(id, a)
		return x
	}
	was, predicted, actual := read(v.Before), read(v.After), read(r.After)
	if was != read(r.Before) || predicted.network != was.network || actual.network != was.network {
		return false
	}
	if predicted.device == nil || actual.device == nil {
		return predicted.device == actual.device
	}
	return slices.Equal(predicted.device.Addresses, actual.device.Addresses) &&
		reflect.DeepEqual(predicted.device.Grants, actual.device.Grants)
}

// maxAmendments ends the attempts of rules that undo each other's amendments.
const maxAmendments = 16

var errUnsettled = errors.New("the rules for changes contradict each other, which is a fault of rootd: make the change in smaller steps")

// Try returns what some commands would do to a state, or why the log or a rule would refuse them.
func (g *Guard) Try(ctx context.Context, state *fsm.State, commands []fsm.Command, now time.Time) (*Verdict, error) {
	author, batch := admin.AuthorOf(ctx), &fsm.Batch{Commands: slices.Clip(commands)}
	after, err := state.TryAs(author, batch, now)
	if err != nil {
		return nil, err
	}
	c := &Change{Commands: commands, Before: state, After: after}
	err = g.settle(ctx, c, func(amendment []fsm.Command) (*fsm.State, error) {
		batch.Commands = append(batch.Commands, amendment...)
		return state.TryAs(author, batch, now)
	})
	if err != nil {
		return nil, err
	}
	return &Verdict{Command: batch, Before: state, After: c.After, Delta: c.Delta}, nil
}

// settle asks the judge until a rule refuses the change, or none amends it. amend returns the state after a further amendment.
func (g *Guard) settle(ctx context.Context, c *Change, amend func([]fsm.Command) (*fsm.State, error)) (err error) {
	q := requestOf(ctx)
	q.judge, q.passed, q.Refusal = g.Judge(), nil, nil
	if q.judge == nil {
		return nil
	}
	c.Request, c.Rights = q, admin.RightsOf(ctx)
	for range maxAmendments {
		c.Delta = c.Before.Networks.DeltaTo(c.After.Networks)
		findings := q.judge(c)
		if i := slices.IndexFunc(findings, func(f Finding) bool { return f.Refusal != nil }); i >= 0 {
			q.Refusal = findings[i].Refusal
			return q.Refusal
		}
		i := slices.IndexFunc(findings, func(f Finding) bool { return len(f.Amendment) > 0 })
		if i < 0 {
			return q.pass(c)
		}
		c.Amended = append(c.Amended, findings[i].Effects...)
		c.After, err = amend(findings[i].Amendment)
		if err != nil {
			return fmt.Errorf("keep the rule %q: %w", findings[i].Rule, err)
		}
	}
	return errUnsettled
}

// pass accepts a settled change, unless its author has confirmed other effects.
func (q *Request) pass(c *Change) error {
	if q.Plan != "" {
		_, q.Refusal = report(q.judge, c)
	}
	if q.Refusal == nil {
		q.passed = c
	}
	return q.Refusal
}

// Log is what [Guard.Pass] needs of a log.
type Log struct {
	View *fsm.View
	// Confirm returns when the view has all changes. It is nil if the view always has.
	Confirm func() error
	// Submit puts a change into the log, and returns once it is applied in the view.
	Submit func(*Verdict) (fsm.Response, error)
}

// Pass judges a command, and submits it with its amendments. A refusal counts only for a view that is known to be current, and is
// returned like one of the log. If another change overtakes the verdict, Pass judges again.
func (g *Guard) Pass(ctx context.Context, log Log, c fsm.Command) (fsm.Response, error) {
	if !g.Concerns(c) {
		return log.Submit(&Verdict{Command: c})
	}
	commands := []fsm.Command{c}
	if batch, isBatch := c.(*fsm.Batch); isBatch {
		commands = batch.Commands
	}
	for isCurrent := log.Confirm == nil; ; isCurrent = true {
		state := log.View.State()
		v, err := g.Try(ctx, state, keepingOut(state.Networks, commands), log.View.Clock().Now())
		if err != nil && isCurrent {
			return fsm.Response{Err: err, Before: state, After: state}, err
		}
		if err != nil {
			if err := log.Confirm(); err != nil {
				return fsm.Response{}, err
			}
			continue
		}
		r, err := log.Submit(v)
		if errors.Is(r.Err, network.ErrChanged) && log.View.State().Networks != state.Networks {
			continue
		}
		requestOf(ctx).noteResult(v, r, err)
		return r, err
	}
}

// noteResult replaces the predicted states by those of the log.
func (q *Request) noteResult(v *Verdict, r fsm.Response, err error) {
	switch {
	case err != nil:
		q.passed = nil
	case q.passed == nil, r.Before == r.After: // the result came without the states
	case !v.CameTrue(r):
		q.passed.Before, q.passed.After, q.passed.Delta = r.Before, r.After, nil
	}
}

// keepingOut returns commands that the log refuses if a device that they authorize was shut out after a state. No rule has seen that.
func keepingOut(set *network.Set, commands []fsm.Command) []fsm.Command {
	bound := slices.Clone(commands)
	for i, command := range commands {
		devices, isDevices := command.(fsm.Devices)
		needsBond := func(c network.DeviceChange) bool {
			const bonds = network.DeviceKeepOut | network.DeviceRevision
			if c.Set&network.DeviceAuthorized == 0 || !c.To.Authorized || c.Set&bonds != 0 {
				return false
			}
			d, known := set.Device(c.To.Network, c.To.Address)
			return !known || !d.ShutOut()
		}
		if !isDevices || !slices.ContainsFunc(devices.DeviceChanges, needsBond) {
			continue
		}
		changes := slices.Clone(devices.DeviceChanges)
		for j := range changes {
			if needsBond(changes[j]) {
				changes[j].Set |= network.DeviceKeepOut
			}
		}
		bound[i] = fsm.Devices{DeviceChanges: changes}
	}
	return bound
}
