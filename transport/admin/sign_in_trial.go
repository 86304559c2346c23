package admin

import (
	"context"
	"time"

	"github.com/rootd/rootd/transport/vl2"
)

// SignInTrials is implemented by a [Source] at which an operator can try a sign-in that grants nothing.
type SignInTrials interface {
	// BeginSignInTrial returns a link to open in a browser. It replaces an earlier trial.
	BeginSignInTrial(ctx context.Context) (*SignInTrial, error)
	SignInTrial(ctx context.Context, id string) (*SignInTrial, error)
}

// SignInTrial is a sign-in that only shows what would happen.
type SignInTrial struct {
	ID      string        `json:"id"`
	Link    string        `json:"link,omitempty"` // a secret, only at the beginning
	Expires time.Time     `json:"expires"`
	Report  *SignInReport `json:"report,omitempty"` // nil: nobody has signed in yet
}

// SignInReport is what the provider has said about a person, and what the rules make of it.
type SignInReport struct {
	Failure  string          `json:"failure,omitempty"` // why the provider has not confirmed anybody
	Claims   map[string]any  `json:"claims,omitempty"`  // of the ID token and of UserInfo
	Person   string          `json:"person,omitempty"`
	Groups   []string        `json:"groups,omitempty"`
	Notes    []string        `json:"notes,omitempty"` // what is missing in the claims, and what to do
	Verdicts []SignInVerdict `json:"verdicts,omitempty"`
}

// SignInVerdict is what one rule makes of a person.
type SignInVerdict struct {
	Network vl2.NetworkID `json:"network,omitzero"` // zero: the rule is for the console
	Rule    string        `json:"rule"`
	Matches bool          `json:"matches"`
	Admits  bool          `json:"admits"`        // it matches, and lets the person in; a rule for a tag does not
	Why     string        `json:"why,omitempty"` // if it does not match
}

var (
	beginSignInTrial = plain("POST /v1/sign-in/test", "test sign-in", "Make a link for a sign-in that grants nothing",
		SignInTrials.BeginSignInTrial)
	signInTrial = value("GET /v1/sign-in/test/{test}", "test sign-in", "Its claims, and what each rule makes of them", SignInTrials.SignInTrial)

	_ SignInTrials = (*Client)(nil)
)

// BeginSignInTrial implements [SignInTrials].
func (c *Client) BeginSignInTrial(ctx context.Context) (*SignInTrial, error) {
	return beginSignInTrial.do(ctx, c, &none{})
}

// SignInTrial implements [SignInTrials].
func (c *Client) SignInTrial(ctx context.Context, id string) (*SignInTrial, error) {
	return signInTrial.do(ctx, c, &id)
}
