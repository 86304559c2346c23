package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// AccessEditor is implemented by a [Source] that can refuse devices.
type AccessEditor interface {
	Access(ctx context.Context) (*Access, error)
	ChangeAccess(ctx context.Context, change *AccessChange) (*AccessEffect, error)
}

// Access defines which devices may use the root.
type Access struct {
	Mode  string       `json:"mode"`  // everybody, networks (devices that are authorized in one) or list
	Rules []AccessRule `json:"rules"` // take precedence over the mode; ascending by address
}

// AccessRule is the rule for one device.
type AccessRule struct {
	Address vl1.Address `json:"address" limit:"required"`
	Verdict string      `json:"verdict"` // allow or deny; in a change also forget, which removes the rule
	Note    string      `json:"note,omitempty" limit:"64"`
	Since   time.Time   `json:"since,omitzero"`
}

// AccessChange changes the mode, unless it is "", and the rules of some devices.
type AccessChange struct {
	Mode   string       `json:"mode,omitempty"`
	Rules  []AccessRule `json:"rules,omitempty" limit:"100000"`
	DryRun bool         `json:"dry_run,omitempty"`
}

// AccessEffect is the result of a change.
type AccessEffect struct {
	Mode    string `json:"mode"`    // afterwards
	Rules   int    `json:"rules"`   // afterwards
	Changed bool   `json:"changed"` // false: there was nothing to change, or it was a dry run
	// Refused are the devices that relayed in the last minute and that the change refuses, ascending.
	Refused []vl1.Address `json:"refused"`
	// Unasked lists the members that did not report which devices relay.
	Unasked []string `json:"unasked,omitempty"`
}

// maxAccess is the size limit in bytes of a change.
const maxAccess = 16 << 20

var (
	showAccess   = plain("GET /v1/access", "access", "Who may use the root", AccessEditor.Access)
	changeAccess = declare("PATCH /v1/access", "change access", "Change who may use the root, or preview the change", AccessEditor.ChangeAccess).limit(maxAccess)
)

func (c *Client) Access(ctx context.Context) (*Access, error) { return showAccess.do(ctx, c, &none{}) }

func (c *Client) ChangeAccess(ctx context.Context, change *AccessChange) (*AccessEffect, error) {
	return changeAccess.do(ctx, c, change)
}

func (c *AccessChange) Detail() string {
	const most = 5
	var all []string
	if c.Mode != "" {
		all = append(all, "open to "+cmp.Or(map[string]string{"networks": "devices of networks", "list": "the list"}[c.Mode], c.Mode))
	}
	for i := range c.Rules[:min(most, len(c.Rules))] {
		r := &c.Rules[i]
		all = append(all, strings.TrimSpace(r.Verdict+" "+r.Address.String()+" "+r.Note))
	}
	if more := len(c.Rules) - most; more > 0 {
		all = append(all, fmt.Sprintf("%d more", more))
	}
	return strings.Join(all, "; ")
}
