package admission

import (
	"context"
	"net/http"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

// logoutsLevel is the feature level from which the log counts the logouts of a token.
const logoutsLevel = 6

// TokenLogin is the cookie of a login to the console by an API token.
type TokenLogin struct {
	// Secret is the token itself, not its hash. A removed member knows the hash and the key of the cookies, and could forge a login from them.
	Secret  string
	Logouts uint64 `json:",omitempty"` // see [records.APIToken]
	Epoch   string // of the cluster: one that was restored has forgotten the logouts
}

// LogInByToken returns a login for the secret of a token, or nil if there is no such valid token.
func (a *Service) LogInByToken(secret string) (*TokenLogin, *records.APIToken) {
	token := a.TokenOf(secret)
	if token == nil {
		return nil, nil
	}
	return &TokenLogin{Secret: secret, Logouts: token.Logouts, Epoch: a.state().Cluster.Epoch.String()}, token
}

// ResumeToken returns the token of a login with its present rights, or nil if the login has ended.
func (a *Service) ResumeToken(login *TokenLogin) *records.APIToken {
	current, token := a.LogInByToken(login.Secret)
	if current == nil || *current != *login {
		return nil
	}
	return token
}

// logoutNeedsFinalize is the error of a logout that the log cannot store. remedy is what ends the other logins at once.
func logoutNeedsFinalize(remedy string) error {
	text := "This browser is logged out, but your other logins still work, because the upgrade of the servers is not finalized. " +
		"To end them, an operator must run rootctl upgrade finalize before you log in and out again, or " + remedy + "."
	return &Rejection{Status: http.StatusConflict, Text: text}
}

// LogOutToken ends all logins of a token, in every browser and at every member. The token stays valid. Below feature level 6,
// the log cannot store that, and the error is a [Rejection] that tells the user what to do.
func (a *Service) LogOutToken(ctx context.Context, token *records.APIToken) error {
	if a.state().Feature() < logoutsLevel {
		return logoutNeedsFinalize("revoke the token with rootctl api-token revoke " + token.Name)
	}
	ctx = admin.WithAttempt(ctx, &admin.Attempt{By: token.Credential().Author(), What: "log out"})
	return a.records.EditIfNeeded(ctx, "log out", func(tx *records.Tx) error {
		if stored := records.APITokens.Get(tx, token.Key); stored != nil {
			stored.Logouts++
			records.APITokens.Put(tx, stored)
		}
		return nil
	})
}
