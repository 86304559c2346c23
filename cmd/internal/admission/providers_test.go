package admission

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// fakeProvider behaves as the documents of a real one say. It has a private CA, and takes the secret only in a header.
type fakeProvider struct {
	*httptest.Server
	token, userInfo string // claims in JSON; userInfo "": that endpoint fails
	algorithm       string
}

const clientID, clientSecret = "rootd", "right"

func newFakeProvider(t *testing.T) *fakeProvider {
	t.Helper()
	p, mux := &fakeProvider{algorithm: "EdDSA"}, http.NewServeMux()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	handle := func(path string, answer func(*http.Request) (status int, body any)) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			status, body := answer(r)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(body)
		})
	}
	withClaims := func(text string, more claims) claims {
		all := claims{"sub": "7"}
		must(0, json.Unmarshal([]byte(text), &all))
		maps.Copy(all, more)
		return all
	}
	handle("/.well-known/openid-configuration", func(*http.Request) (int, any) {
		return http.StatusOK, claims{
			"issuer": p.URL, "authorization_endpoint": p.URL + "/auth", "token_endpoint": p.URL + "/token", "jwks_uri": p.URL + "/keys",
			"userinfo_endpoint": p.URL + "/userinfo", "id_token_signing_alg_values_supported": []string{p.algorithm},
		}
	})
	handle("/keys", func(*http.Request) (int, any) {
		public := base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
		return http.StatusOK, claims{"keys": []claims{{"kty": "OKP", "crv": "Ed25519", "x": public}}}
	})
	handle("/token", func(r *http.Request) (int, any) {
		if id, secret, _ := r.BasicAuth(); id != clientID || secret != clientSecret {
			return http.StatusUnauthorized, claims{"error": "invalid_client"}
		}
		nonce, isCode := strings.CutPrefix(r.FormValue("code"), "for ")
		if !isCode {
			return http.StatusBadRequest, claims{"error": "invalid_grant"}
		}
		all := withClaims(p.token, claims{"iss": p.URL, "aud": clientID, "exp": time.Now().Add(time.Hour).Unix(), "nonce": nonce})
		signed := must(jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims(all)).SignedString(key))
		return http.StatusOK, claims{"access_token": "a", "token_type": "Bearer", "id_token": signed}
	})
	handle("/userinfo", func(*http.Request) (int, any) {
		if p.userInfo == "" {
			return http.StatusUnauthorized, nil
		}
		return http.StatusOK, withClaims(p.userInfo, nil)
	})
	p.Server = httptest.NewTLSServer(mux)
	t.Cleanup(p.Close)
	return p
}

// settings completes the settings for this provider.
func (p *fakeProvider) settings(s admin.Provider) *admin.Provider {
	s.Issuer, s.ClientID, s.ClientSecret = p.URL, clientID, clientSecret
	s.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}))
	return &s
}

func newSiteRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t, fsm.RecordsLevel)
	r.must(records.PublicPages.Set(t.Context(), r.records, "test", &records.Pages{URL: "https://zt.example.net"}))
	return r
}

// arrive signs in whomever the provider describes.
func (r *rig) arrive() *Person {
	r.tb.Helper()
	f := NewFlow()
	who, err := r.Identify(r.tb.Context(), f, "for "+f.Nonce)
	r.must(err)
	r.must(r.Arrive(r.tb.Context(), who))
	return who
}

func TestProviders(t *testing.T) {
	const (
		ann      = `"email":"ann@example.net"`
		verified = ann + `,"email_verified":true`
	)
	byDomain, byGroup := admin.SignInPolicy{Domains: []string{"example.net"}}, admin.SignInPolicy{Groups: []string{"staff"}}
	for name, c := range map[string]struct {
		settings        admin.Provider
		policy          admin.SignInPolicy
		earlier         string // the token of another account, which has signed in before
		token, userInfo string
		owner, refusal  string // one is expected
	}{
		"Okta: verified only at UserInfo": {policy: byDomain, token: ann, userInfo: verified, owner: "ann@example.net"},
		"Okta, GitLab: groups only at UserInfo": {
			policy: byGroup, token: verified, userInfo: `"groups":["staff"]`, owner: "ann@example.net",
		},
		"UserInfo verifies another address": {
			policy: byDomain, token: ann, userInfo: `"email":"eve@example.org","email_verified":true`, refusal: "does not call ann@example.net verified",
		},
		"UserInfo is about another account": {policy: byGroup, token: verified, userInfo: `"sub":"8","groups":["staff"]`, refusal: "another account"},
		"UserInfo fails, and is needed":     {policy: byGroup, token: verified, refusal: "the UserInfo endpoint has failed"},
		"UserInfo fails, and is not needed": {policy: byDomain, token: verified, owner: "ann@example.net"},

		"Google: an account of the company": {policy: byDomain, token: verified + `,"hd":"example.net"`, owner: "ann@example.net"},
		"Google: one of another company":    {policy: byDomain, token: verified + `,"hd":"example.org"`, refusal: "its organization is example.org"},
		"Google: a private account": {
			policy: byDomain, earlier: `"sub":"1","email":"bo@example.net","email_verified":true,"hd":"example.net"`, token: verified,
			refusal: "no claim hd",
		},
		"Google: a private account that is named": {
			settings: admin.Provider{DomainClaim: "hd"}, policy: admin.SignInPolicy{Emails: []string{"ann@example.net"}}, token: verified,
			owner: "ann@example.net",
		},
		"Google: the claim is turned off": {
			settings: admin.Provider{DomainClaim: "none"}, policy: byDomain, token: verified + `,"hd":"example.org"`, owner: "ann@example.net",
		},

		"Entra ID: only a login": {policy: byGroup, token: `"preferred_username":"Ann@example.net","groups":["staff"]`, owner: "id:7 (Ann@example.net)"},
		"Entra ID: a login is no address": {
			policy: byDomain, token: `"preferred_username":"ann@example.net"`, refusal: "no usable e-mail address",
		},
		"Entra ID: a trusted login": {
			settings: admin.Provider{TrustEmails: true}, policy: byDomain, token: `"preferred_username":"Ann@example.net"`, owner: "ann@example.net",
		},
		"Entra ID: a verified domain": {policy: byDomain, token: ann + `,"xms_edov":true`, owner: "ann@example.net"},
		"Entra ID: too many groups": {
			policy: byGroup, token: verified + `,"_claim_names":{"groups":"a"},"_claim_sources":{"a":{"endpoint":"https://graph.invalid"}}`,
			refusal: "too many groups",
		},

		"Keycloak: roles": {
			settings: admin.Provider{GroupsClaim: "realm_access.roles"}, policy: byGroup, token: verified + `,"realm_access":{"roles":["staff"]}`,
			owner: "ann@example.net",
		},
		"Keycloak: a group at the top": {policy: byGroup, token: verified + `,"groups":["/staff"]`, owner: "ann@example.net"},
		"Keycloak: a whole path": {
			policy: admin.SignInPolicy{Groups: []string{"/company/staff"}}, token: verified + `,"groups":["/company/staff"]`, owner: "ann@example.net",
		},
		"Keycloak: a group in another one": {policy: byGroup, token: verified + `,"groups":["/guests/staff"]`, refusal: "its groups are /guests/staff"},
		"Zitadel: roles are keys": {
			settings: admin.Provider{GroupsClaim: "urn:zitadel:iam:org:project:roles"}, policy: byGroup,
			token: verified + `,"urn:zitadel:iam:org:project:roles":{"staff":{"1":"example.net"}}`, owner: "ann@example.net",
		},
		"a claim whose name is a URL": {
			settings: admin.Provider{GroupsClaim: "https://example.net/groups"}, policy: byGroup,
			token: verified + `,"https://example.net/groups":["staff"]`, owner: "ann@example.net",
		},
	} {
		t.Run(name, func(t *testing.T) {
			const device = 5
			r, p := newSiteRig(t), newFakeProvider(t)
			must(r.SetProvider(t.Context(), p.settings(c.settings)))
			c.policy.Network = home
			r.allow(c.policy)
			if p.token = "{" + c.earlier + "}"; c.earlier != "" {
				r.arrive()
			}
			if p.token = "{" + c.token + "}"; c.userInfo != "" {
				p.userInfo = "{" + c.userInfo + "}"
			}
			err := r.SignIn(t.Context(), r.arrive(), home, Applicant{Address: device})
			owner := ""
			if d, known := r.state().Networks.Device(home, device); known {
				owner = d.Owner
			}
			refusals := fmt.Sprint(must(r.SignInStatus(t.Context())).Refusals)
			if owner != c.owner || (err == nil) != (c.owner != "") || !strings.Contains(refusals, cmp.Or(c.refusal, "[]")) {
				t.Errorf("got %v, the owner %q and the refusals %s; want %q and %q", err, owner, refusals, c.owner, c.refusal)
			}
		})
	}
}

func TestGoogleNeedsItsClaimFromTheStart(t *testing.T) {
	google := &records.Provider{Provider: &admin.Provider{Issuer: googleIssuer}}
	for domain, in := range map[string]bool{"example.net": false, "gmail.com": true} {
		who := must(personOf(google, nil, "7", claims{"email": "ann@" + domain, "email_verified": true}, time.Now()))
		if got := allows(&records.Policy{Domains: []string{domain}}, who); got != in {
			t.Errorf("a private account at %s is let in: %v", domain, got)
		}
	}
}

func TestProviderIsExamined(t *testing.T) {
	for want, spoil := range map[string]func(*fakeProvider, *admin.Provider){
		"an authority that this server does not trust": func(_ *fakeProvider, s *admin.Provider) { s.CA = "" },
		"has no certificate in PEM":                    func(_ *fakeProvider, s *admin.Provider) { s.CA = "x" },
		"does not accept this client ID":               func(_ *fakeProvider, s *admin.Provider) { s.ClientSecret = "wrong" },
		"needs a public key":                           func(p *fakeProvider, _ *admin.Provider) { p.algorithm = "HS256" },
	} {
		r, p := newSiteRig(t), newFakeProvider(t)
		settings := p.settings(admin.Provider{})
		spoil(p, settings)
		if _, err := r.SetProvider(t.Context(), settings); err == nil || !strings.Contains(err.Error(), want) || r.Provider().Issuer == p.URL {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}

// A provider that cannot name the groups for a moment must not cost a person the access of all their devices.
func TestUnknownGroupsTakeNothing(t *testing.T) {
	const device = 5
	r, p := newSiteRig(t), newFakeProvider(t)
	must(r.SetProvider(t.Context(), p.settings(admin.Provider{})))
	r.allow(admin.SignInPolicy{Network: home, Groups: []string{"staff"}})
	p.token, p.userInfo = "{}", `{"groups":["staff"]}`
	r.must(r.SignIn(t.Context(), r.arrive(), home, Applicant{Address: device}))
	for _, step := range []struct {
		userInfo string
		in       bool
	}{{"", true}, {"{}", false}} {
		p.userInfo = step.userInfo
		if r.arrive(); r.isIn(device) != step.in {
			t.Errorf("after a sign-in with the UserInfo %q, the device is in: %v", step.userInfo, !step.in)
		}
	}
}
