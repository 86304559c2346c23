package admission

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/sync/singleflight"

	"github.com/rootd/rootd/transport/admin"
)

const (
	providerWithin = 10 * time.Second
	discoveryLasts = time.Hour
)

// discovery remembers the endpoints and keys of the provider, so that strangers cannot make a member flood it.
type discovery struct {
	asking singleflight.Group
	last   atomic.Pointer[discovered]
}

type discovered struct {
	issuer, ca string
	until      time.Time
	client     *http.Client
	provider   *oidc.Provider
	err        error
}

func (d *discovery) of(ctx context.Context, p *admin.Provider) *discovered {
	if last := d.last.Load(); last != nil && last.issuer == p.Issuer && last.ca == p.CA && time.Now().Before(last.until) {
		return last
	}
	found, _, _ := d.asking.Do(p.Issuer+p.CA, func() (any, error) {
		next := discover(context.WithoutCancel(ctx), p)
		d.last.Store(next)
		return next, nil
	})
	return found.(*discovered)
}

func discover(ctx context.Context, p *admin.Provider) *discovered {
	found := &discovered{issuer: p.Issuer, ca: p.CA, until: time.Now().Add(time.Second)}
	if found.client, found.err = clientFor(p); found.err == nil {
		found.provider, found.err = oidc.NewProvider(oidc.ClientContext(ctx, found.client), p.Issuer)
	}
	if found.err == nil {
		found.until = time.Now().Add(discoveryLasts)
	}
	return found
}

var errNoCertificate = errors.New("the file of the CA has no certificate in PEM")

func clientFor(p *admin.Provider) (*http.Client, error) {
	client := &http.Client{Timeout: providerWithin}
	if p.CA == "" {
		return client, nil
	}
	trusted, err := x509.SystemCertPool() // its keys or its UserInfo may be on another host
	if err != nil {
		trusted = x509.NewCertPool()
	}
	if !trusted.AppendCertsFromPEM([]byte(p.CA)) {
		return nil, errNoCertificate
	}
	secure := &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}
	client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: secure}
	return client, nil
}

// examine returns why nobody could sign in at a provider, or nil.
func examine(ctx context.Context, p *admin.Provider, callback string) error {
	found := discover(ctx, p)
	switch _, untrusted := errors.AsType[x509.UnknownAuthorityError](found.err); {
	case errors.Is(found.err, errNoCertificate):
		return admin.Refuse("", found.err.Error(), "it must have a line -----BEGIN CERTIFICATE-----")
	case untrusted:
		return admin.Refuse("", fmt.Sprintf("the certificate of %s is from an authority that this server does not trust", p.Issuer),
			"if it is your own, give its certificate with --ca-file")
	case found.err != nil:
		return admin.Refuse("", fmt.Sprintf("%s is not an OIDC provider: %.300v", p.Issuer, found.err),
			"the issuer is the address before /.well-known/openid-configuration, exactly as that document has it")
	}
	var document struct {
		Algorithms []string `json:"id_token_signing_alg_values_supported"`
	}
	_ = found.provider.Claims(&document) // the library has read the same field
	hasPublicKey := func(algorithm string) bool { return !strings.HasPrefix(algorithm, "HS") && algorithm != "none" }
	if len(document.Algorithms) > 0 && !slices.ContainsFunc(document.Algorithms, hasPublicKey) {
		return admin.Refuse("", fmt.Sprintf("the provider signs only with %.100q, and rootd needs a public key", document.Algorithms),
			"choose a signing key for the application at the provider, such as RS256")
	}
	if found.refusesClient(ctx, p, callback) {
		return admin.Refuse("", "the provider does not accept this client ID with this secret",
			"copy both again from the application at the provider; the secret goes into --client-secret-file")
	}
	return nil
}

// refusesClient exchanges a code that cannot be valid. A provider checks the client first, so its error tells whether it knows the secret.
// It may take the secret in only one of two ways.
func (d *discovered) refusesClient(ctx context.Context, p *admin.Provider, callback string) bool {
	for _, style := range []oauth2.AuthStyle{oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams} {
		c := oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Endpoint: d.provider.Endpoint(), RedirectURL: callback}
		c.Endpoint.AuthStyle = style
		_, err := c.Exchange(oidc.ClientContext(ctx, d.client), "rootd-checks-its-secret", oauth2.VerifierOption(oauth2.GenerateVerifier()))
		refusal, answered := errors.AsType[*oauth2.RetrieveError](err)
		if !answered {
			return false
		}
		unauthorized := refusal.ErrorCode == "" && refusal.Response.StatusCode == http.StatusUnauthorized
		if !unauthorized && refusal.ErrorCode != "invalid_client" && refusal.ErrorCode != "unauthorized_client" {
			return false
		}
	}
	return true
}
