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

// RenewerOptions are the options of a [Renewer]. All but Now are required.
type RenewerOptions struct {
	Keychain *Keychain
	// Ask sends a request (DER) to a member that can sign. It returns the chain (PEM) and the current bundle.
	Ask func(ctx context.Context, request []byte) (chain []byte, bundle *Bundle, err error)
	// Save stores the new keys before they are used.
	Save   func(Keys) error
	Logger *slog.Logger
	// Now, if set, is a clock that may be corrected at any time. The renewer then reads it every few seconds.
	Now func() time.Time
}

// Renewer replaces the certificate in a keychain before it expires.
type Renewer struct{ o RenewerOptions }

// Times of a Renewer. Each varies by up to a tenth, so that members do not renew at the same time.
const (
	renewTimeout  = 30 * time.Second
	renewRetryMin = 30 * time.Second
	renewRetryMax = time.Hour
	renewExpired  = 5 * time.Second // pause between tries after the expiry, when other members refuse this one
	renewWatch    = 5 * time.Second // between two readings of [RenewerOptions.Now]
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
		if retry == 0 && !old.Due(r.now()) {
			pause = old.RenewAt().Sub(r.now())
		}
		pause += rand.N(pause/10 + 1)
		if retry > 0 { // no later than the expiry
			pause = min(pause, max(old.self.NotAfter.Sub(r.now()), renewExpired))
		}
		if !r.sleep(ctx, pause) {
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
			retry, logged = wait.Backoff{First: renewRetryMin, Max: renewRetryMax}.Next(retry), time.Now()
			r.o.Logger.Warn("certificate not renewed", "error", err, "expires", old.self.NotAfter)
		default:
			retry = 0
			c := r.o.Keychain.Load().Credential
			r.o.Logger.Info("certificate renewed", "expires", c.self.NotAfter, "ca", c.self.CA.Short())
			if c.Due(r.now()) { // due again at once: the signer's clock is far behind, or its CA expires soon
				retry = renewRetryMax
			}
		}
	}
}

// Due reports whether the certificate should be replaced: it is old, or was signed with a clock that was ahead.
func (c *Credential) Due(now time.Time) bool {
	return !now.Before(c.RenewAt()) || now.Before(c.leaf.NotBefore)
}

func (r *Renewer) now() time.Time {
	if r.o.Now == nil {
		return time.Now()
	}
	return r.o.Now()
}

// sleep waits for d, or until the clock was corrected and the certificate is due. It returns false if ctx has ended.
func (r *Renewer) sleep(ctx context.Context, d time.Duration) bool {
	if r.o.Now == nil {
		return wait.For(ctx, d)
	}
	for ; d > 0; d -= renewWatch {
		expected := r.now().Add(min(d, renewWatch))
		if !wait.For(ctx, min(d, renewWatch)) {
			return false
		}
		if now := r.now(); now.Sub(expected).Abs() > time.Minute && r.o.Keychain.Load().Credential.Due(now) {
			break
		}
	}
	return ctx.Err() == nil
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
