package admin

import (
	"context"

	"github.com/rootd/rootd/transport/vl2"
)

// Credential is what a caller from another machine has shown. It is the parent of the logins, invitations, join tokens and webhooks that
// the caller makes. The zero value stands for the unix socket, which cannot be revoked.
type Credential struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	ID   string `json:"id"` // differs between two credentials that had the same name
}

// Kinds of a [Credential].
const (
	CredentialAPIToken = "api-token"
	CredentialOperator = "operator"
	CredentialPerson   = "person"
)

// Author returns the name of the caller in the record of changes, and in the grants of the devices that it authorizes.
func (c Credential) Author() string {
	if c.Kind == CredentialAPIToken {
		return "token " + c.Name
	}
	return c.Name
}

// String returns kind and name, or "" for the zero value.
func (c Credential) String() string {
	if c.Kind == "" {
		return ""
	}
	return c.Kind + " " + c.Name
}

// Credentials is implemented by a [Source] that knows what each credential has made.
type Credentials interface {
	// Children returns what the credentials with a name have made, and what still works. They may have been revoked.
	Children(ctx context.Context, q *CredentialName) ([]Child, error)
	// RevokeChildren revokes them as far as it can, and returns all.
	RevokeChildren(ctx context.Context, q *CredentialName) ([]Child, error)
}

// CredentialName names a credential.
type CredentialName struct {
	Kind string `path:"kind"`
	Name string `path:"name"`
}

// Child is something that a credential has made.
type Child struct {
	Kind    string        `json:"kind"`
	ID      string        `json:"id"`
	Network vl2.NetworkID `json:"network,omitzero"`
	Detail  string        `json:"detail"` // for people
	Revoked bool          `json:"revoked"`
	// Command takes back or shows what revoking the child cannot end, such as devices or a member.
	Command string `json:"command,omitempty"`
}

// Kinds of a [Child].
const (
	ChildInvitation     = "invitation"
	ChildJoinToken      = "join-token"
	ChildWebhook        = "webhook"
	ChildDevices        = "devices"        // that an invitation has let in; they are never revoked with their parent
	ChildAuthorizations = "authorizations" // that it has given to the devices of a network; they are never revoked with their parent
	ChildMember         = "member"         // that has joined with a token; it is never removed with its parent
	ChildPublicNetwork  = "public-network" // that it has made public; revoking makes it private
	ChildSignInRule     = "sign-in-rule"   // the people that it has added to the rule of a network; revoking removes them from it
	ChildSignIns        = "sign-ins"       // the devices that these people have signed in; they are never revoked with their parent
	ChildChanges        = "changes"        // its lines in the audit log, such as of a policy; they are never undone with their parent
)

var (
	children = declare("GET /v1/credentials/{kind}/{name}/children", "list what {kind} {name} has made",
		"What an `api-token`, an `operator` or a `person` has made, and still works", Credentials.Children).in("children")
	revokeChildren = declare("DELETE /v1/credentials/{kind}/{name}/children", "revoke what {kind} {name} has made",
		"Revoke those that have no `command`", Credentials.RevokeChildren).in("children")

	_ Credentials = (*Client)(nil)
)

// Children implements [Credentials].
func (c *Client) Children(ctx context.Context, q *CredentialName) ([]Child, error) {
	return children.do(ctx, c, q)
}

// RevokeChildren implements [Credentials].
func (c *Client) RevokeChildren(ctx context.Context, q *CredentialName) ([]Child, error) {
	return revokeChildren.do(ctx, c, q)
}
