package admin

import (
	"context"
	"time"
)

// Drains is implemented by a [Source] whose members hand off their peers before maintenance.
type Drains interface {
	// Drain returns the progress of a drain. With plan it also computes where each peer would go, which takes longer.
	Drain(ctx context.Context, member string, plan bool) (*Drain, error)
	// SetDrain starts or ends a drain. It succeeds if there is nothing to change.
	SetDrain(ctx context.Context, member string, on bool, o DrainOptions) (*Drain, error)
}

// DrainOptions apply to the start of a drain.
type DrainOptions struct {
	Operation string `query:"operation"` // ID of the [Operation] that it belongs to; without it, a drain is refused during an operation
	Alone     bool   `query:"alone"`     // even if no other root of the planet can serve the clients, or an operation is under way
}

// States of a drain.
const (
	DrainNone     = ""
	DrainDraining = "draining" // until an operator ends it
	DrainStopping = "stopping" // until the member is up again
)

// Drain is the progress of the drain of a member.
type Drain struct {
	Member   string    `json:"member"`
	ID       uint16    `json:"id"`
	State    string    `json:"state"`
	Since    time.Time `json:"since,omitzero"`
	Attached int       `json:"attached"` // peers attached to it in the log; above 100,000 in all, an estimate while some are active
	Active   int       `json:"active"`   // attached peers that still send to it; -1 = the member does not answer
	// Open lists the members that can take its peers.
	Open []string     `json:"open"`
	Plan []DrainShare `json:"plan,omitzero"`
	// Stranded are the devices that may not find the root while it is stopped. Only a plan has them, and a drain that is complete.
	Stranded *Stranded `json:"stranded,omitempty"`
}

// DrainShare counts the peers that would go to one other member. A peer counts once for each address family.
type DrainShare struct {
	Target    string  `json:"target"` // "" = they stay: no member can take them
	Peers     int     `json:"peers"`
	Known     int     `json:"known"` // peers with a known latency
	BeforeMS  float64 `json:"before_ms"`
	AfterMS   float64 `json:"after_ms"`
	LongestMS float64 `json:"longest_ms"`
}

type drainQuery struct {
	Member string `path:"member"`
	Plan   bool   `query:"plan"`
}

type drainRequest struct {
	Member string `path:"member"`
	DrainOptions
}

var (
	drain = declare("GET /v1/members/{member}/drain", "drain of server {member}", "Progress of a drain; with plan, where the devices would go",
		func(s Drains, ctx context.Context, q *drainQuery) (*Drain, error) {
			return s.Drain(ctx, q.Member, q.Plan)
		})
	drainOn = declare("PUT /v1/members/{member}/drain", "drain of server {member}", "Start to hand off all devices of a server",
		func(s Drains, ctx context.Context, q *drainRequest) (*Drain, error) {
			return s.SetDrain(ctx, q.Member, true, q.DrainOptions)
		})
	drainOff = declare("DELETE /v1/members/{member}/drain", "end drain of server {member}", "End a drain",
		func(s Drains, ctx context.Context, q *drainRequest) (*Drain, error) {
			return s.SetDrain(ctx, q.Member, false, q.DrainOptions)
		})
)

func (c *Client) Drain(ctx context.Context, member string, plan bool) (*Drain, error) {
	return drain.do(ctx, c, &drainQuery{member, plan})
}

func (c *Client) SetDrain(ctx context.Context, member string, on bool, o DrainOptions) (*Drain, error) {
	if on {
		return drainOn.do(ctx, c, &drainRequest{member, o})
	}
	return drainOff.do(ctx, c, &drainRequest{member, o})
}
