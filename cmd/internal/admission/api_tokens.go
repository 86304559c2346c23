package admission

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

// TokenPrefix begins each API token, so that scanners of repositories find it.
const TokenPrefix = "rootd-api-"

const defaultTokenTTL = 90 * 24 * time.Hour

var (
	_ admin.APITokens      = (*Service)(nil)
	_ admin.APITokenOwners = (*Service)(nil)
)

// APITokens implements [admin.APITokens].
func (a *Service) APITokens(context.Context) ([]admin.APIToken, error) {
	all := []admin.APIToken{}
	for t := range records.APITokens.All(a.records.Now()) {
		all = append(all, t.APIToken)
	}
	slices.SortFunc(all, func(x, y admin.APIToken) int { return cmp.Compare(x.Name, y.Name) })
	return all, nil
}

// CreateAPIToken implements [admin.APITokens].
func (a *Service) CreateAPIToken(ctx context.Context, q *admin.APITokenRequest) (*admin.NewAPIToken, error) {
	links, err := a.o.Pages.Links("/v1")
	if err := cmp.Or(OnlyLocal(ctx), q.Check(), err); err != nil {
		return nil, err
	}
	if !join.ValidName(q.Name) {
		return nil, admin.Refuse("", "the name of a token has letters, digits, dots and dashes", "")
	}
	made := &admin.NewAPIToken{
		Token: TokenPrefix + rand.Text(), URL: links[0].URL, Pin: links[0].Pin,
		Name: q.Name, Expires: a.now().Add(cmp.Or(seconds(q.TTLSeconds), defaultTokenTTL)).Round(time.Second), Rights: q.Rights,
	}
	return made, a.records.Edit(ctx, "create API token", func(tx *records.Tx) (err error) {
		made.Owner, err = findTokenOwner(tx, q.Owner)
		if err != nil {
			return err
		}
		admin.Expect(ctx, made)
		for t := range records.APITokens.All(tx) {
			if !a.now().Before(t.Expires) {
				deleteToken(tx, t)
			} else if t.Name == q.Name {
				return admin.Refuse("", "there is a token with this name", "choose another name, or revoke it first")
			}
		}
		records.APITokens.Put(tx, &records.APIToken{Key: hashOf(made.Token), APIToken: made.APIToken})
		return requireNetworks(tx, &q.Rights)
	})
}

// RevokeAPIToken implements [admin.APITokens].
func (a *Service) RevokeAPIToken(ctx context.Context, name string) (revoked *admin.APIToken, err error) {
	err = a.records.Edit(ctx, "revoke API token "+name, func(tx *records.Tx) error {
		for t := range records.APITokens.All(tx) {
			if t.Name == name {
				revoked = &t.APIToken
				admin.Expect(ctx, revoked)
				deleteToken(tx, t)
				return nil
			}
		}
		return errNoToken()
	})
	return revoked, err
}

func errNoToken() error {
	return &admin.Error{Status: http.StatusNotFound, Why: "there is no such token", Hint: "rootctl api-token list shows them"}
}

// GiveAPIToken implements [admin.APITokenOwners]. A token must not be able to give itself away, because it would then outlast its owner.
func (a *Service) GiveAPIToken(ctx context.Context, q *admin.APITokenOwner) (given *admin.APIToken, err error) {
	if err := OnlyLocal(ctx); err != nil {
		return nil, err
	}
	err = a.records.Edit(ctx, "give API token "+q.Name, func(tx *records.Tx) (err error) {
		for t := range records.APITokens.All(tx) {
			if t.Name != q.Name {
				continue
			}
			t.Owner, err = findTokenOwner(tx, q.Owner)
			if err != nil {
				return err
			}
			given = &t.APIToken
			records.APITokens.Put(tx, t)
			return nil
		}
		return errNoToken()
	})
	return given, err
}

// findTokenOwner returns the name of the person who is to get a token. The transaction fails if they are blocked meanwhile.
func findTokenOwner(tx *records.Tx, typed string) (string, error) {
	if typed == "" {
		return "", nil
	}
	if err := checkOwnersLevel(tx.State, "a token with an owner"); err != nil {
		return "", err
	}
	to, err := findOwner(tx, typed, nil)
	return to.name, err
}

// deleteToken removes a token, and notes it for its owner: a later block must still find what the token has made.
func deleteToken(tx *records.Tx, t *records.APIToken) {
	const mostKept = 100
	records.APITokens.Delete(tx, t.Key)
	if t.Owner == "" {
		return
	}
	history := records.HistoryOf(tx, t.Owner)
	history.Tokens = append(history.Tokens[max(0, len(history.Tokens)-mostKept+1):], t.Credential())
	records.PersonHistories.Put(tx, history)
}

// HasTokens reports whether there is an API token, even an expired one: its owner must get to the page that says so.
func (a *Service) HasTokens() bool { return records.APITokens.Any(a.state()) }

// TokenOf returns the token with a secret, or nil if there is none that is valid.
func (a *Service) TokenOf(secret string) *records.APIToken {
	if t := records.APITokens.Get(a.records.Now(), hashOf(secret)); t != nil && a.now().Before(t.Expires) {
		return t
	}
	return nil
}
