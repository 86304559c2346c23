package admission

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/rootd/rootd/cmd/internal/records"
)

// CallbackPath is where the provider sends people back.
const CallbackPath = "/signin/callback"

// Flow is a sign-in between the way to the provider and the way back. The browser keeps it.
type Flow struct {
	State, Nonce, Verifier string

	Token   string // of the page of a device; "": none
	Name    string // for that device
	Console bool
	Trial   string `json:",omitempty"` // the code of a sign-in that grants nothing; "": it is a real one
}

// NewFlow begins a sign-in.
func NewFlow() *Flow {
	return &Flow{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
}

// relyingParty is this cluster as a client of the provider.
type relyingParty struct {
	*oauth2.Config
	*discovered
	stored *records.Provider
}

func (a *Service) relyingParty(ctx context.Context) (*relyingParty, error) {
	now := a.records.Now()
	stored := records.SignInProvider.Read(now)
	if stored.Provider == nil {
		return nil, errors.New("sign-in was turned off")
	}
	secret, err := records.SignInProvider.Open(a.key, "", stored.Secret)
	if err != nil {
		return nil, err
	}
	found := a.provider.of(ctx, stored.Provider)
	if found.err != nil {
		return nil, found.err
	}
	return &relyingParty{&oauth2.Config{
		ClientID: stored.Provider.ClientID, ClientSecret: string(secret), Endpoint: found.provider.Endpoint(),
		RedirectURL: records.PublicPages.Read(now).URL + CallbackPath,
		Scopes:      append([]string{oidc.ScopeOpenID, "profile", "email"}, stored.Provider.Scopes...),
	}, found, stored}, nil
}

// ProviderURL returns the page of the provider at which a flow begins.
func (a *Service) ProviderURL(ctx context.Context, f *Flow) (string, error) {
	rp, err := a.relyingParty(ctx)
	if err != nil {
		return "", err
	}
	return rp.AuthCodeURL(f.State, oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), nil
}

// Identify exchanges the code of a flow, and verifies what the provider says. It changes nothing: see [Service.Arrive].
func (a *Service) Identify(ctx context.Context, f *Flow, code string) (*Person, error) {
	rp, err := a.relyingParty(ctx)
	if err != nil {
		return nil, err
	}
	ctx = oidc.ClientContext(ctx, rp.client)
	token, err := rp.Exchange(ctx, code, oauth2.VerifierOption(f.Verifier))
	if err != nil {
		return nil, err
	}
	raw, _ := token.Extra("id_token").(string)
	id, err := rp.provider.Verifier(&oidc.Config{ClientID: rp.ClientID, Now: a.now}).Verify(ctx, raw)
	if err != nil {
		return nil, err
	}
	if id.Nonce != f.Nonce {
		return nil, errors.New("the ID token has the nonce of another sign-in")
	}
	all := claims{}
	if err := id.Claims(&all); err != nil {
		return nil, err
	}
	// Some providers refuse UserInfo to everybody. Their people still get what the ID token is enough for.
	userInfoErr := rp.addUserInfo(ctx, token, id.Subject, all)
	who, err := personOf(rp.stored, groupsInUse(a.state()), id.Subject, all, a.now())
	if err == nil && userInfoErr != nil {
		who.notes = append(who.notes, fmt.Sprintf("the UserInfo endpoint has failed: %.200v", userInfoErr))
		who.groupsUnknown = who.groupsUnknown || len(who.sentGroups) == 0
	}
	return who, err
}

// addUserInfo adds the claims that the ID token lacks. The standard lets a provider leave out all but the subject.
func (rp *relyingParty) addUserInfo(ctx context.Context, token *oauth2.Token, subject string, to claims) error {
	complete := to["email"] != nil && to["email_verified"] != nil && to.at(groupsClaim(rp.stored.Provider)) != nil
	if complete || rp.provider.UserInfoEndpoint() == "" {
		return nil
	}
	info, err := rp.provider.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err != nil {
		return err
	}
	if info.Subject != subject {
		return errors.New("it describes another account")
	}
	var more claims
	if err := info.Claims(&more); err != nil {
		return err
	}
	to.add(more)
	return nil
}
