package pki

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// RenewerOptions are the options of a [Renewer]. All are required.
type RenewerOptions struct {
	Keychain *Keychain
	// Ask sends a request (DER) to a member that can sign. It returns the chain (PEM) and the current bundle.
	Ask func(ctx context.Context, request []byte) (chain []byte, bundle *Bundle, err error)
	// Save stores the new keys before they are used.
	Save   func(Keys) error
	Logger *slog.Logger
}

// Renewer replaces the certificate in a keychain before it expires.
type Renewer struct{ o RenewerOptions }

// Times of a Renewer. Each varies by up to a tenth, so that members do not renew at the same time.
const (
	renewTimeout  = 30 * time.Second
	renewRetryMin = 30 * time.Second
	renewRetryMax = time.Hour
	renewExpired  = 5 * time.Second // pause between tries after the expiry, when other members refuse this one
)

// NewRenewer returns a renewer. It does nothing before Run.
func NewRenewer(o RenewerOptions) (*Renewer, error) {
	if o.Keychain == nil || o.Ask == nil || o.Save == nil || o.Logger == nil {
		return nil, errors.New("renewer without keychain, ask, save or logger")
	}
	return &Renewer{o}, nil
}

// Run renews until the context ends, and returns nil then. After a failure it waits longer each time, unless the certificate has expired.
func (r *Renewer) Run(ctx context.Context) error {
	retry := time.Duration(0)
	var logged time.Time // time of the last logged failure
	for {
		old := r.o.Keychain.Load().Credential
		pause := retry
		if retry == 0 {
			pause = max(0, time.Until(old.RenewAt()))
		}
		pause += rand.N(pause/10 + 1)
		if retry > 0 { // no later than the expiry
			pause = min(pause, max(time.Until(old.self.NotAfter), renewExpired))
		}
		if !wait.For(ctx, pause) {
			return nil
		}
		old = r.o.Keychain.Load().Credential // a rotation of the CA may have replaced it
		err := r.renew(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			if time.Since(logged) < retry {
				continue
			}
			retry, logged = min(max(2*retry, renewRetryMin), renewRetryMax), time.Now()
			r.o.Logger.Warn("certificate not renewed", "error", err, "expires", old.self.NotAfter)
		default:
			retry = 0
			c := r.o.Keychain.Load().Credential
			r.o.Logger.Info("certificate renewed", "expires", c.self.NotAfter, "ca", c.self.CA.Short())
			if !time.Now().Before(c.RenewAt()) { // due again at once: the signer's clock is far behind, or its CA expires soon
				retry = renewRetryMax
			}
		}
	}
}

func (r *Renewer) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	old := r.o.Keychain.Load().Credential
	request, err := NewRequest(old.key)
	if err != nil {
		return err
	}
	chain, bundle, err := r.o.Ask(ctx, request)
	if err != nil {
		return err
	}
	c, err := NewCredential(old.key, chain)
	if err != nil {
		return err
	}
	if c.self.Cluster != old.self.Cluster || c.self.ID != old.self.ID {
		return &Error{Err: ErrBroken, Why: fmt.Sprintf("new certificate is for %v of cluster %v, this is %v", c.self, c.self.Cluster, old.self)}
	}
	k := Keys{Credential: c, Bundle: bundle}
	if err := k.check(); err != nil {
		return err
	}
	if err := r.o.Save(k); err != nil {
		return fmt.Errorf("store new certificate: %w", err)
	}
	return r.o.Keychain.Swap(k)
}
