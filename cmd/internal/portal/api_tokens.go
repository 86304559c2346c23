package portal

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

const (
	tokenPrefix     = "rootd-api-" // lets scanners of repositories find it
	defaultTokenTTL = 90 * 24 * time.Hour
)

// apiToken is a token in the log.
type apiToken struct {
	Hash string `json:"hash"`
	admin.APIToken
}

// APITokens implements [admin.APITokens].
func (p *Portal) APITokens(context.Context) ([]admin.APIToken, error) {
	all := []admin.APIToken{}
	for _, t := range *p.tokens.Now() {
		all = append(all, t.APIToken)
	}
	return all, nil
}

// CreateAPIToken implements [admin.APITokens].
func (p *Portal) CreateAPIToken(ctx context.Context, q *admin.APITokenRequest) (*admin.NewAPIToken, error) {
	links, err := p.links("/v1")
	if err := cmp.Or(onlyLocal(ctx), q.Check(), err); err != nil {
		return nil, err
	}
	if !join.ValidName(q.Name) {
		return nil, admin.Refuse("", "the name of a token has letters, digits, dots and dashes", "")
	}
	made := &admin.NewAPIToken{Token: tokenPrefix + rand.Text(), URL: links[0].URL, Pin: links[0].Pin, APIToken: admin.APIToken{
		Name: q.Name, Expires: p.now().Add(cmp.Or(seconds(q.TTLSeconds), defaultTokenTTL)).Round(time.Second), Rights: q.Rights,
	}}
	admin.Expect(ctx, made)
	return made, p.tokens.Update(ctx, "create API token", func(all *[]apiToken) error {
		*all = slices.DeleteFunc(*all, func(t apiToken) bool { return !p.now().Before(t.Expires) })
		if slices.ContainsFunc(*all, func(t apiToken) bool { return t.Name == q.Name }) {
			return admin.Refuse("", "there is a token with this name", "choose another name, or revoke it first")
		}
		*all = append(*all, apiToken{hashOf(made.Token), made.APIToken})
		return nil
	})
}

// RevokeAPIToken implements [admin.APITokens].
func (p *Portal) RevokeAPIToken(ctx context.Context, name string) (revoked *admin.APIToken, err error) {
	err = p.tokens.Update(ctx, "revoke API token "+name, func(all *[]apiToken) error {
		i := slices.IndexFunc(*all, func(t apiToken) bool { return t.Name == name })
		if i < 0 {
			return &admin.Error{Status: http.StatusNotFound, Why: "there is no such token", Hint: "rootctl api-token list shows them"}
		}
		revoked = new((*all)[i].APIToken)
		admin.Expect(ctx, revoked)
		*all = slices.Delete(*all, i, i+1)
		return nil
	})
	return revoked, err
}

func (p *Portal) serveAPI(w http.ResponseWriter, r *http.Request) {
	secret, given := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !given {
		http.NotFound(w, r)
		return
	}
	p.sync(r)
	all, hash := *p.tokens.Now(), hashOf(strings.TrimSpace(secret))
	i := slices.IndexFunc(all, func(t apiToken) bool { return t.Hash == hash && p.now().Before(t.Expires) })
	if i < 0 {
		p.noteGuess(r)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusUnauthorized)
		_ = json.NewEncoder(w).Encode(admin.Error{Status: http.StatusUnauthorized, Why: "the token is unknown, has expired, or was revoked"})
		return
	}
	// The limits for strangers are too short for a large import or list.
	connection, end := http.NewResponseController(w), time.Now().Add(10*time.Minute)
	_, _ = connection.SetReadDeadline(end), connection.SetWriteDeadline(end)
	p.operators.API.ServeAs(w, r, "token "+all[i].Name, &all[i].Rights)
}
