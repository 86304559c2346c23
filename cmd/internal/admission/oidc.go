package admission

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/sync/singleflight"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

const (
	// CallbackPath is where the provider sends people back.
	CallbackPath   = "/signin/callback"
	providerWithin = 10 * time.Second
	discoveryLasts = time.Hour

	subjectPrefix = "id:" // of a person without a verified address
	maxPerson     = 254   // bytes
)

func withProviderClient(ctx context.Context) context.Context {
	return oidc.ClientContext(ctx, &http.Client{Timeout: providerWithin})
}

func discover(ctx context.Context, issuer string) (*oidc.Provider, error) {
	return oidc.NewProvider(withProviderClient(ctx), issuer)
}

// discovery remembers the endpoints and keys of the provider, so that strangers cannot make a member flood it.
type discovery struct {
	asking singleflight.Group
	last   atomic.Pointer[discovered]
}

type discovered struct {
	issuer   string
	until    time.Time
	provider *oidc.Provider
	err      error
}

func (d *discovery) of(ctx context.Context, issuer string) (*oidc.Provider, error) {
	if last := d.last.Load(); last != nil && last.issuer == issuer && time.Now().Before(last.until) {
		return last.provider, last.err
	}
	found, _, _ := d.asking.Do(issuer, func() (any, error) {
		next := &discovered{issuer: issuer, until: time.Now().Add(discoveryLasts)}
		if next.provider, next.err = discover(context.WithoutCancel(ctx), issuer); next.err != nil {
			next.until = time.Now().Add(time.Second)
		}
		d.last.Store(next)
		return next, nil
	})
	return found.(*discovered).provider, found.(*discovered).err
}

// Flow is a sign-in between the way to the provider and the way back. The browser keeps it.
type Flow struct {
	State, Nonce, Verifier string

	Token   string // of the page of a device; "": none
	Name    string // for that device
	Console bool
}

// NewFlow begins a sign-in.
func NewFlow() *Flow {
	return &Flow{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
}

// Person is somebody who has signed in.
type Person struct {
	Issuer string
	Name   string
	Email  string   // verified; "": none
	Groups []string // only those that the settings mention, because a cookie is small
	At     time.Time
}

func (who *Person) isIn(group string) bool { return slices.Contains(who.Groups, group) }

// relyingParty is this cluster as a client of the provider.
type relyingParty struct {
	*oauth2.Config
	provider *oidc.Provider
	settings *admin.Provider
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
	provider, err := a.provider.of(ctx, stored.Provider.Issuer)
	if err != nil {
		return nil, err
	}
	return &relyingParty{&oauth2.Config{
		ClientID: stored.Provider.ClientID, ClientSecret: string(secret), Endpoint: provider.Endpoint(),
		RedirectURL: records.PublicPages.Read(now).URL + CallbackPath,
		Scopes:      append([]string{oidc.ScopeOpenID, "profile", "email"}, stored.Provider.Scopes...),
	}, provider, stored.Provider}, nil
}

// ProviderURL returns the page of the provider at which a flow begins.
func (a *Service) ProviderURL(ctx context.Context, f *Flow) (string, error) {
	rp, err := a.relyingParty(ctx)
	if err != nil {
		return "", err
	}
	return rp.AuthCodeURL(f.State, oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), nil
}

// Identify exchanges the code of a flow, and verifies what the provider says.
func (a *Service) Identify(ctx context.Context, f *Flow, code string) (*Person, error) {
	rp, err := a.relyingParty(ctx)
	if err != nil {
		return nil, err
	}
	ctx = withProviderClient(ctx)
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
	claims := map[string]any{}
	if err := id.Claims(&claims); err != nil {
		return nil, err
	}
	if claims["email"] == nil { // some providers put nothing but the subject into the token
		var more map[string]any
		if info, err := rp.provider.UserInfo(ctx, oauth2.StaticTokenSource(token)); err == nil && info.Subject == id.Subject && info.Claims(&more) == nil {
			maps.Copy(claims, more)
		}
	}
	return personOf(rp.settings, groupsInUse(a.records.Now()), id.Subject, claims, a.now())
}

func personOf(provider *admin.Provider, inUse map[string]bool, subject string, claims map[string]any, now time.Time) (*Person, error) {
	who := &Person{Issuer: provider.Issuer, Name: subjectPrefix + subject, At: now}
	email, _ := claims["email"].(string)
	verified := fmt.Sprint(claims["email_verified"]) == "true" // some providers send a string
	// Lower case outside ASCII could turn an address into that of somebody else.
	isPlain := !strings.ContainsFunc(email, func(r rune) bool { return r > '~' }) && !strings.HasPrefix(strings.ToLower(email), subjectPrefix)
	if strings.Contains(email, "@") && isPlain && (verified || provider.TrustEmails) {
		who.Email = strings.ToLower(email)
		who.Name = who.Email
	}
	if subject == "" || !isPrintable(who.Name, maxPerson) {
		return nil, fmt.Errorf("%.100q cannot be the name of a person", who.Name)
	}
	claim := claims[cmp.Or(provider.GroupsClaim, "groups")]
	groups, isList := claim.([]any)
	if !isList {
		groups = []any{claim}
	}
	for _, g := range groups {
		if name, ok := g.(string); ok && inUse[name] {
			who.Groups = append(who.Groups, name)
		}
	}
	return who, nil
}
