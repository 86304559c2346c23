package guard

import (
	"context"
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// Way is how a change reaches the log. It tells what its author has asked for by name.
type Way uint8

// The ways.
const (
	Undeclared Way = iota // it names nothing, so the strictest rules apply
	Command               // rootctl, the admin API or the console: an operator names the devices, and what they get
	FrontEnd              // the same through the API for front ends
	File                  // a network file, which may be older than the state
	Table                 // a table of devices, which may be, too
	Adoption              // the networks of another controller
	Invitation
	SignIn     // also what follows when the provider reports other groups
	Revocation // of an invitation, a credential or a person
	Timer      // the cluster itself
	Restore

	endOfWays
)

var wayNames = [endOfWays]string{
	"undeclared", "command", "front end", "file", "table", "adoption", "invitation", "sign-in", "revocation", "timer", "restore",
}

func (w Way) String() string { return wayNames[w] }

// Ways returns all declared ways.
func Ways() (all []Way) {
	for w := Command; w < endOfWays; w++ {
		all = append(all, w)
	}
	return all
}

// Request is what the author of a change has asked for. The guard adds what became of it. Only one goroutine may use it.
type Request struct {
	Way Way
	// Readmit lets a file, a table or a restore authorize the devices that are shut out.
	Readmit bool
	// Plan identifies the effects that the author has confirmed; "": any.
	Plan string

	// Refusal is why a rule has refused the last change, or nil.
	Refusal error

	judge  Judge
	passed *Change // the last change that was made or tried; nil: none
}

type requestKey struct{}

// With returns a context for the changes of a request.
func With(ctx context.Context, q *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, q)
}

// By is [With] for a request that has nothing but its way.
func By(ctx context.Context, way Way) context.Context { return With(ctx, &Request{Way: way}) }

func requestOf(ctx context.Context) *Request {
	if q, ok := ctx.Value(requestKey{}).(*Request); ok {
		return q
	}
	return new(Request)
}

// Effects returns what the author must be told of the last change that was made or tried. It can take time for each device of a network,
// so nothing is computed before.
func (q *Request) Effects() []admin.Effect {
	if q.passed == nil {
		return nil
	}
	effects, _ := report(q.judge, q.passed) // only a plan is refused there, and the change has passed that
	return effects
}

// report returns the effects of a change that needs no further amendment.
func report(judge Judge, c *Change) (effects []admin.Effect, refusal error) {
	settled := *c
	settled.Settled = true
	if settled.Delta == nil {
		settled.Delta = c.Before.Networks.DeltaTo(c.After.Networks)
	}
	effects = slices.Clone(c.Amended)
	for _, f := range judge(&settled) {
		effects = append(effects, f.Effects...)
		if refusal == nil {
			refusal = f.Refusal
		}
	}
	return effects, refusal
}
