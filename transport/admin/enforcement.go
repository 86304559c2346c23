package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Enforcer is implemented by a [Source] that knows what the devices of a network have confirmed. A change returns when it is in the log.
// It holds only when the devices have it, because they enforce the rules.
type Enforcer interface {
	// Enforcement asks all members. A device that has not confirmed its configuration gets it again.
	Enforcement(ctx context.Context, q *EnforcementQuery) (*Enforcement, error)
}

// EnforcementQuery names the changes of a network.
type EnforcementQuery struct {
	Network vl2.NetworkID `path:"id"`
	Index   int           `query:"index"` // of an earlier answer, to leave out the changes after it; 0: all so far
}

// Enforcement is how far the changes of a network have reached its devices. Devices that are offline get them when they return.
type Enforcement struct {
	Index int `json:"index"` // identifies the changes
	// Settled is true if waiting longer would not help.
	Settled bool `json:"settled"`
	// Holds is true if all devices that are online have confirmed the changes, and all servers were asked.
	Holds     bool `json:"holds"`
	Online    int  `json:"online"`    // devices, including blocked ones
	Waiting   int  `json:"waiting"`   // of those, the changes are on their way to so many
	Unreached int  `json:"unreached"` // and so many do not confirm them
	// Exposed counts the unreached devices that are not blocked themselves. They may still allow what the changes forbid.
	Exposed int `json:"exposed"`
	// Devices are the first of the unreached ones.
	Devices []UnreachedDevice `json:"devices"`
	// Unchecked says of each server that could not be asked, why not.
	Unchecked []string `json:"unchecked"`
	// Revoking is true while some blocked devices are kept out only by revocations, and those are still being sent.
	Revoking bool `json:"revoking"`
}

// UnreachedDevice is a device that is online, and does not confirm a change.
type UnreachedDevice struct {
	Address vl1.Address `json:"address"`
	Name    string      `json:"name,omitempty"`
	Lacks   string      `json:"lacks"` // configuration; revocation; block: it is blocked itself; server: its server was not asked
}

// Values of [UnreachedDevice.Lacks].
const (
	LacksConfiguration = "configuration"
	LacksRevocation    = "revocation"
	LacksBlock         = "block"
	LacksServer        = "server"
)

// MaxUnreachedListed limits [Enforcement.Devices].
const MaxUnreachedListed = 100

// HasGaps reports whether a device that is online may still allow what the changes forbid. A blocked device that does not confirm its
// block is no gap, once the others refuse it. Nor is a server of an older version, which cannot tell.
func (e *Enforcement) HasGaps() bool {
	return !e.Settled || e.Exposed > 0 || (e.Revoking && e.Unreached > 0)
}

// Summary returns one sentence about the devices, or "" if none is online.
func (e *Enforcement) Summary() string {
	confirmed := e.Online - e.Waiting - e.Unreached
	switch {
	case e.Online == 0:
		return ""
	case e.Holds && e.Online == 1:
		return "the change holds at the one device that is online"
	case e.Holds:
		return fmt.Sprintf("the change holds at all %d devices that are online", e.Online)
	}
	return fmt.Sprintf("the change holds at %d of %d devices that are online", confirmed, e.Online)
}

// Warnings returns a sentence for each reason why a change may not hold everywhere.
func (e *Enforcement) Warnings() (all []string) {
	const mostNamed = 10
	for _, kind := range [...]struct{ lacks, text string }{
		{LacksConfiguration, "not confirmed by %s: the former rules may still apply there"},
		{LacksRevocation, "no answer from %s: a blocked device may still be accepted there"},
		{LacksBlock, "the block is not confirmed by %s: only the other devices keep it out"},
		{LacksServer, "not checked at %s: no server that answers has contact"},
	} {
		var names []string
		for _, d := range e.Devices {
			if d.Lacks == kind.lacks {
				names = append(names, cmp.Or(d.Name, d.Address.String()))
			}
		}
		if len(names) > 0 {
			all = append(all, fmt.Sprintf(kind.text, human.ListOf(names[:min(len(names), mostNamed)], len(names))))
		}
	}
	if more := e.Unreached - len(e.Devices); more > 0 && len(e.Devices) == MaxUnreachedListed {
		all = append(all, fmt.Sprintf("not confirmed by %d further devices", more))
	}
	for _, why := range e.Unchecked {
		all = append(all, why+", so its devices were not checked")
	}
	if e.Revoking {
		all = append(all, "a manipulated client among the blocked ones may keep its access for some time: "+
			"not all of them fit into the rules of each device, and the devices get about 1,000 revocations a minute")
	}
	return all
}

// AwaitEnforcement asks until the changes of a network have settled. After each other answer it calls goOn, which may end the wait.
func AwaitEnforcement(ctx context.Context, source Enforcer, id vl2.NetworkID, goOn func(*Enforcement) bool) (*Enforcement, error) {
	const firstPause, longestPause = 20 * time.Millisecond, 250 * time.Millisecond
	q := &EnforcementQuery{Network: id}
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		e, err := source.Enforcement(ctx, q)
		if err != nil || e.Settled || !goOn(e) {
			return e, err
		}
		q.Index = e.Index
		if !wait.For(ctx, pause) {
			return e, ctx.Err()
		}
	}
}

var enforcement = declare("GET /v1/networks/{id}/enforcement", "check the devices of network {id}",
	"Which devices have confirmed the changes of a network", Enforcer.Enforcement)

// Enforcement implements [Enforcer].
func (c *Client) Enforcement(ctx context.Context, q *EnforcementQuery) (*Enforcement, error) {
	e, err := enforcement.do(ctx, c, q)
	if isNoRoute(err) {
		return &Enforcement{Settled: true, Unchecked: []string{"this rootd runs an older version"}}, nil
	}
	return e, err
}
