package admin

import (
	"cmp"
	"context"
	"time"
)

// APITokens is implemented by a [Source] that lets scripts use the admin API over HTTPS.
type APITokens interface {
	APITokens(ctx context.Context) ([]APIToken, error)
	CreateAPIToken(ctx context.Context, q *APITokenRequest) (*NewAPIToken, error)
	RevokeAPIToken(ctx context.Context, name string) (*APIToken, error)
}

// APITokenOwners is implemented by a [Source] whose API tokens can belong to people.
type APITokenOwners interface {
	GiveAPIToken(ctx context.Context, q *APITokenOwner) (*APIToken, error)
}

// APITokenOwner is a token and its owner.
type APITokenOwner struct {
	Name  string `json:"name"`
	Owner string `json:"owner" limit:"256"` // "": nobody
}

// APIToken is the login of a script or a person.
type APIToken struct {
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
	Owner   string    `json:"owner,omitempty"` // blocking this person revokes the token
	Rights
}

// APITokenRequest describes the token to make.
type APITokenRequest struct {
	Name       string `json:"name"`
	TTLSeconds uint32 `json:"ttl_seconds,omitempty"`       // 0: 90 days
	Owner      string `json:"owner,omitempty" limit:"256"` // it needs feature level 7
	Rights
}

// NewAPIToken has the secret of a token. The cluster cannot show it again.
type NewAPIToken struct {
	APIToken
	Token string `json:"token"`
	URL   string `json:"url"`           // of the API
	Pin   string `json:"pin,omitempty"` // for curl's --pinnedpubkey, if the pages have no name
}

var (
	apiTokens      = plain("GET /v1/api-tokens", "list API tokens", "The tokens of scripts, without their secrets", APITokens.APITokens).in("tokens")
	createAPIToken = declare("POST /v1/api-tokens", "create API token", "Make a token; only on the unix socket", APITokens.CreateAPIToken)
	revokeAPIToken = value("DELETE /v1/api-tokens/{name}", "revoke API token {name}", "Revoke a token", APITokens.RevokeAPIToken)
	giveAPIToken   = declare("PUT /v1/api-tokens/owner", "give API token", "Set the owner of a token; only on the unix socket",
		APITokenOwners.GiveAPIToken)

	_ APITokens      = (*Client)(nil)
	_ APITokenOwners = (*Client)(nil)
)

// APITokens implements [APITokens].
func (c *Client) APITokens(ctx context.Context) ([]APIToken, error) {
	return apiTokens.do(ctx, c, &none{})
}

// CreateAPIToken implements [APITokens].
func (c *Client) CreateAPIToken(ctx context.Context, q *APITokenRequest) (*NewAPIToken, error) {
	return createAPIToken.do(ctx, c, q)
}

// RevokeAPIToken implements [APITokens].
func (c *Client) RevokeAPIToken(ctx context.Context, name string) (*APIToken, error) {
	return revokeAPIToken.do(ctx, c, &name)
}

// Detail describes the request for the record of changes.
func (q *APITokenRequest) Detail() string { return q.Name + ", role " + q.Role }

// GiveAPIToken implements [APITokenOwners].
func (c *Client) GiveAPIToken(ctx context.Context, q *APITokenOwner) (*APIToken, error) {
	return giveAPIToken.do(ctx, c, q)
}

// Detail describes the request for the audit log.
func (q *APITokenOwner) Detail() string { return q.Name + ", to " + cmp.Or(q.Owner, "nobody") }
