package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync/atomic"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap/zapcore"

	"github.com/rootd/rootd/cmd/internal/retryafter"
)

const (
	askWithin = 30 * time.Second
	// addressProfile is the only profile with which Let's Encrypt issues certificates for IP addresses.
	addressProfile = "shortlived"

	adviceEvery   = 6 * time.Hour // unless the CA names a time
	adviceAtLeast = time.Minute
	adviceAtMost  = 24 * time.Hour
	// retryAfterUpTo keeps a wrong header from stopping the renewals. The longest limits of Let's Encrypt last for a week.
	retryAfterUpTo = 7 * 24 * time.Hour
)

// roots returns the CAs that verify the directory, or nil for those of this machine.
func (o *Order) roots() *x509.CertPool {
	if o.Root == "" {
		return nil
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(o.Root))
	return pool
}

// client returns a client for the questions that need no account.
func (o *Order) client() *protocol.Client {
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: o.roots(), MinVersion: tls.VersionTLS12},
	}
	return &protocol.Client{Directory: o.directory(), UserAgent: "rootd", HTTPClient: &http.Client{Transport: transport, Timeout: askWithin}}
}

// profile returns the profile to order. A CA refuses one that it does not offer.
func (o *Order) profile(ctx context.Context) (string, error) {
	if !o.IsAddress() {
		return "", nil
	}
	directory, err := o.client().GetDirectory(ctx)
	if err != nil || directory.Meta == nil {
		return "", err
	}
	if _, offered := directory.Meta.Profiles[addressProfile]; offered {
		return addressProfile, nil
	}
	return "", nil
}

// advice is the time at which the CA wants a certificate renewed (ARI, RFC 9773). It moves that time forward before a revocation.
type advice struct {
	of       *x509.Certificate
	from     time.Time // the start of the window
	renewAt  time.Time // zero: there is no advice
	askAgain time.Time
}

// update asks the CA if the advice is old, or for another certificate.
func (a *advice) update(ctx context.Context, order *Order, leaf *x509.Certificate, now time.Time) {
	if a.of == nil || !a.of.Equal(leaf) {
		*a = advice{of: leaf}
	}
	if now.Before(a.askAgain) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	a.askAgain = now.Add(adviceEvery)
	info, err := order.client().GetRenewalInfo(ctx, leaf)
	if err != nil {
		return // not every CA has ARI, and the last third of the life still applies
	}
	if !info.SuggestedWindow.Start.Equal(a.from) { // each answer has another random time, and the earliest would win
		a.from, a.renewAt = info.SuggestedWindow.Start, info.SelectedTime
	}
	if info.RetryAfter != nil {
		a.askAgain = now.Add(min(max(time.Until(*info.RetryAfter), adviceAtLeast), adviceAtMost))
	}
}

func (a *advice) isDue(leaf *x509.Certificate, now time.Time) bool {
	return !a.renewAt.IsZero() && a.of.Equal(leaf) && !now.Before(a.renewAt)
}

// refusals notes the header Retry-After of the CA's last refusal. certmagic has no hook for its HTTP client, and its errors lack the
// header. It does log each response, so this is the core of its logger.
type refusals struct{ pause atomic.Int64 }

func (*refusals) Enabled(zapcore.Level) bool          { return true }
func (r *refusals) With([]zapcore.Field) zapcore.Core { return r }
func (*refusals) Sync() error                         { return nil }

func (r *refusals) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, r)
}

func (r *refusals) Write(_ zapcore.Entry, fields []zapcore.Field) error {
	var header http.Header
	var status int64
	for _, f := range fields {
		switch f.Key {
		case "response_headers":
			header, _ = f.Interface.(http.Header)
		case "status_code":
			status = f.Integer
		}
	}
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		r.pause.Store(int64(retryafter.Pause(header, time.Now(), retryAfterUpTo)))
	}
	return nil
}
