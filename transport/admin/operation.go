package admin

import (
	"context"
	"strings"
	"time"
)

// Operations is implemented by a [Source] that records upgrades and other operations on the whole cluster in the log.
type Operations interface {
	Operation(ctx context.Context) (*Operation, error)
	// Operate records a step. It fails with status 409 during another operation.
	Operate(ctx context.Context, s OperationStep) (*Operation, error)
	// Active counts the attached peers of each member that is up, by its name. Peers that are silent do not count.
	Active(ctx context.Context) (map[string]int, error)
}

// Operation is the last operation on the whole cluster, with the history of all operations.
type Operation struct {
	ID       string          `json:"id"` // 16 hexadecimal digits; "" = there was none yet
	Kind     string          `json:"kind,omitempty"`
	By       string          `json:"by,omitempty"`
	Began    time.Time       `json:"began,omitzero"`
	Last     time.Time       `json:"last,omitzero"`       // time of the last step
	Running  bool            `json:"running"`             // it has not ended; its tool may have been killed
	History  []OperationLine `json:"history"`             // of all operations, the oldest first
	ByLeader bool            `json:"by_leader,omitempty"` // the cluster performs it itself, without a tool
}

// OperationLine is one recorded step.
type OperationLine struct {
	ID   string    `json:"id"`
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// Prefixes of the lines that the driver of an operation writes for its successor, and not for people.
const (
	OperationDriver  = "driver "
	OperationOptions = "options "
)

// IsBookkeeping reports whether a line is left out when the steps are shown to people.
func (l OperationLine) IsBookkeeping() bool {
	return strings.HasPrefix(l.Text, OperationDriver) || strings.HasPrefix(l.Text, OperationOptions)
}

// OperationStep is one step to record.
type OperationStep struct {
	ID    string `json:"id"`
	Phase string `json:"phase"` // "begin", "step", "end"
	Kind  string `json:"kind,omitempty"`
	By    string `json:"by,omitempty"`
	Text  string `json:"text" limit:"4096,lines"`
}

// Phases of an operation.
const (
	PhaseBegin = "begin"
	PhaseStep  = "step"
	PhaseEnd   = "end"
)

var (
	operation = plain("GET /v1/operation", "operation", "The last operation on the whole cluster, and the history", Operations.Operation)
	operate   = value("POST /v1/operation", "take a step of an operation", "Record a step of an operation", Operations.Operate)
	active    = plain("GET /v1/active", "count active devices", "Active devices of each server that is up, by its name", Operations.Active)
)

func (c *Client) Operation(ctx context.Context) (*Operation, error) {
	return operation.do(ctx, c, &none{})
}

func (c *Client) Operate(ctx context.Context, s OperationStep) (*Operation, error) {
	return operate.do(ctx, c, &s)
}

func (c *Client) Active(ctx context.Context) (map[string]int, error) {
	return active.do(ctx, c, &none{})
}
