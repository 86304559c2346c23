package console

import (
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// tokenList is the page with the API tokens. Only rootctl makes one: a token with all rights yields the secrets of the root.
func tokenList() *page {
	return &page{
		path: "/tokens", template: "tokens.html", title: "API tokens", tab: clusterTab,
		manual: "admin-api.md#api-tokens",
		show:   func(q *request) (any, error) { return q.apiTokens() },
	}
}

func (q *request) apiTokens() ([]admin.APIToken, error) {
	source, err := optional[admin.APITokens](q)
	if err != nil {
		return nil, err
	}
	return source.APITokens(q.Context())
}

// tokenData is an API token, and what it has made.
type tokenData struct {
	Name  string
	Token *admin.APIToken // nil: there is none with the name, but what a revoked one has made may still work
	Made  madeData
}

// tokenDetails is the page to revoke an API token.
func tokenDetails() *page {
	return &page{
		path: "/tokens/{name}", template: "token.html", title: "API tokens", tab: clusterTab,
		manual: "admin-api.md#api-tokens",
		show: func(q *request) (any, error) {
			all, err := q.apiTokens()
			d := &tokenData{Name: q.PathValue("name"), Made: q.madeBy(admin.CredentialAPIToken)}
			if at := slices.IndexFunc(all, func(t admin.APIToken) bool { return t.Name == d.Name }); at >= 0 {
				d.Token = &all[at]
			}
			return d, err
		},
		do: map[string]action{"revoke": {everything, revokeAPIToken}, "revoke-made": {everything, revokeMade(admin.CredentialAPIToken)}},
	}
}

func revokeAPIToken(q *request) (string, error) {
	source, err := optional[admin.APITokens](q)
	if err != nil {
		return "", err
	}
	name := q.PathValue("name")
	done := "API token " + name + " revoked"
	_, err = source.RevokeAPIToken(q.recordedAs("revoke API token "+name), name)
	return withWarnings(done, admin.RevocationWarnings(q.Context(), q.Source)), err
}

// madeData is what a token or a person has made, and what still works.
type madeData struct {
	Children []admin.Child
	Unknown  string // why there is no list, such as the feature level
}

// CanRevoke reports whether the button would revoke anything.
func (d madeData) CanRevoke() bool {
	return slices.ContainsFunc(d.Children, func(c admin.Child) bool { return !c.Revoked && c.Command == "" })
}

// madeBy lists what the credential in the URL has made. A failure must not hide the page, which has the button that revokes it.
func (q *request) madeBy(kind string) (d madeData) {
	source, err := optional[admin.Credentials](q)
	if err == nil {
		d.Children, err = source.Children(q.Context(), &admin.CredentialName{Kind: kind, Name: q.PathValue("name")})
	}
	if err != nil {
		d.Unknown = err.Error()
	}
	return d
}

func revokeMade(kind string) func(*request) (string, error) {
	return func(q *request) (string, error) {
		source, err := optional[admin.Credentials](q)
		if err != nil {
			return "", err
		}
		parent := &admin.CredentialName{Kind: kind, Name: q.PathValue("name")}
		done := "The invitations, join tokens, webhooks and other ways in of " + kind + " " + parent.Name + " are revoked"
		_, err = source.RevokeChildren(q.recordedAs("revoke what "+kind+" "+parent.Name+" has made"), parent)
		return done, err
	}
}
