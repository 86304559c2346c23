package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// AccessEditor shows and changes who may use the root. The log has the rules, and the packet path of each member follows them.
type AccessEditor struct {
	self
	incarnation *Incarnation
	relaying    func() []vl1.Address // devices that relay through this member; see [PacketPath]
}

var _ admin.AccessEditor = (*AccessEditor)(nil)

const (
	// callRelaying asks a member for the devices to which it relayed something in the last minute: 5 bytes each.
	callRelaying Call[None, []byte] = "relaying/1"

	relayingWithin = 3 * time.Second
	whatAccess     = "change access"
)

func (e *AccessEditor) handleCalls() {
	callRelaying.Handle(e.calls, func(context.Context, pki.Peer, None) ([]byte, error) {
		var b []byte
		for _, a := range e.relaying() {
			b = a.Append(b)
		}
		return b, nil
	})
}

// Access implements [admin.AccessEditor].
func (e *AccessEditor) Access(context.Context) (*admin.Access, error) {
	if err := e.incarnation.CaughtUp("show access"); err != nil {
		return nil, err
	}
	now := &e.view.State().Access
	a := &admin.Access{Mode: now.Mode.String(), Rules: make([]admin.AccessRule, len(now.Rules))}
	for i, r := range now.Rules {
		a.Rules[i] = admin.AccessRule{Address: r.Address, Verdict: r.Verdict.String(), Note: r.Note, Since: millis(r.Since)}
	}
	return a, nil
}

// ChangeAccess implements [admin.AccessEditor].
func (e *AccessEditor) ChangeAccess(ctx context.Context, change *admin.AccessChange) (*admin.AccessEffect, error) {
	if err := e.incarnation.CaughtUp(whatAccess); err != nil {
		return nil, err
	}
	c, err := readAccess(change)
	if err != nil {
		return nil, admin.Refuse(whatAccess, err.Error(), "")
	}
	before := e.view.State()
	for i := range c.Rules {
		r := &c.Rules[i]
		if is, ok := before.Access.Rule(r.Address); ok && is.Verdict == r.Verdict && is.Note == r.Note {
			r.Since = is.Since
		}
	}
	after, err := before.WithAccess(c)
	if err != nil {
		return nil, admin.Refuse(whatAccess, err.Error(), "rootctl access lists them")
	}
	done := &admin.AccessEffect{Mode: after.Access.Mode.String(), Rules: len(after.Access.Rules), Refused: []vl1.Address{}}
	if after.Access.Equal(&before.Access) {
		return done, nil
	}
	if after.Restricts() {
		var relaying []vl1.Address
		relaying, done.Unasked = e.allRelaying(ctx, before)
		for _, a := range relaying {
			if after.Refuses(a) && !before.Refuses(a) {
				done.Refused = append(done.Refused, a)
			}
		}
	}
	if change.DryRun {
		return done, nil
	}
	done.Changed = true
	admin.Expect(ctx, done)
	r, err := e.log.Change(ctx, whatAccess, accessBatch(c))
	if err != nil {
		return nil, err
	}
	done.Mode, done.Rules = r.After.Access.Mode.String(), len(r.After.Access.Rules)
	return done, nil
}

// accessBatch splits a change into commands of the largest size. Removals come first, so that they make room in a full list. The mode
// comes last, for clusters that cannot apply a batch at once: a list is complete before it takes effect.
func accessBatch(c *fsm.SetAccess) *fsm.Batch {
	if len(c.Rules) <= fsm.MaxAccessEntry {
		return &fsm.Batch{Commands: []fsm.Command{c}}
	}
	batch := new(fsm.Batch)
	for _, removals := range []bool{true, false} {
		otherKind := func(r fsm.AccessRule) bool { return (r.Verdict == fsm.AccessForget) != removals }
		rules := slices.DeleteFunc(slices.Clone(c.Rules), otherKind)
		for part := range slices.Chunk(rules, fsm.MaxAccessEntry) {
			batch.Commands = append(batch.Commands, &fsm.SetAccess{Rules: part})
		}
	}
	if c.SetMode {
		batch.Commands = append(batch.Commands, &fsm.SetAccess{SetMode: true, Mode: c.Mode})
	}
	return batch
}

// readAccess checks a change and sorts its rules.
func readAccess(change *admin.AccessChange) (*fsm.SetAccess, error) {
	c := &fsm.SetAccess{}
	if change.Mode != "" {
		if c.Mode, c.SetMode = fsm.ParseAccessMode(change.Mode); !c.SetMode {
			return nil, fmt.Errorf("%q is not everybody, networks or list", change.Mode)
		}
	}
	for _, r := range change.Rules {
		v, ok := fsm.ParseAccessVerdict(r.Verdict)
		switch {
		case !ok:
			return nil, fmt.Errorf("%s: %q is not allow, deny or forget", r.Address, r.Verdict)
		case r.Address.Reserved():
			return nil, fmt.Errorf("%s is not the address of a device", r.Address)
		}
		if err := fsm.CheckAccessNote(r.Note); err != nil {
			return nil, fmt.Errorf("note of %s: %w", r.Address, err)
		}
		if v == fsm.AccessForget {
			r.Note = ""
		}
		c.Rules = append(c.Rules, fsm.AccessRule{Address: r.Address, Verdict: v, Note: r.Note})
	}
	slices.SortStableFunc(c.Rules, func(a, b fsm.AccessRule) int { return cmp.Compare(a.Address, b.Address) })
	for i := 1; i < len(c.Rules); i++ {
		if c.Rules[i].Address == c.Rules[i-1].Address {
			return nil, fmt.Errorf("%s is listed twice", c.Rules[i].Address)
		}
	}
	return c, nil
}

// allRelaying returns the devices that relay now through any member, and the members that did not answer.
func (e *AccessEditor) allRelaying(ctx context.Context, state *fsm.State) (all []vl1.Address, unasked []string) {
	ctx, cancel := context.WithTimeout(ctx, relayingWithin)
	defer cancel()
	all = e.relaying()
	for _, r := range callRelaying.askOthers(ctx, e.calls, state, 0, None{}) {
		if r.err != nil {
			e.logger.Debug("member did not report its relaying devices", "member", r.member.Name, "error", r.err)
			unasked = append(unasked, r.member.Name)
		}
		for b := r.answer; len(b) >= vl1.AddressLen; b = b[vl1.AddressLen:] {
			all = append(all, vl1.AddressFrom(b))
		}
	}
	slices.Sort(all)
	slices.Sort(unasked)
	return slices.Compact(all), unasked
}
