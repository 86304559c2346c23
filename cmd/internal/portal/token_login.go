package portal

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
)

// ServeTokenLogin serves the console to a browser that logs in with an API token, or has done so. It reports whether it has answered. The
// portal and the console's own port both use it. plain is set for that port if it has no TLS.
func (p *Portal) ServeTokenLogin(pages *console.Server, w http.ResponseWriter, r *http.Request, plain bool) bool {
	// Browsers share the cookies of localhost among all ports, and so among the tunnels to several clusters.
	kind := cookie{name: "rootd-token-" + p.o.Identity.Address.String(), lasts: p.o.Session, plain: plain}
	if r.URL.Path == "/login" && r.Method == http.MethodPost {
		if isSameSite(w, r) {
			p.logInByToken(w, r, kind)
		}
		return true
	}
	current := func() *records.APIToken {
		var login admission.TokenLogin
		if !p.readCookie(r, kind, &login) {
			return nil
		}
		return p.Admission.ResumeToken(&login)
	}
	if r.URL.Path == "/login" || strings.HasPrefix(r.URL.Path, "/static/") || !p.readCookie(r, kind, new(admission.TokenLogin)) {
		return false
	}
	admin.SyncQuickly(r.Context(), p.o.Cluster, http.Header{}) // the login may just have begun or ended at another member
	token := current()
	switch {
	case token == nil:
		return false
	case r.URL.Path == "/logout" && r.Method == http.MethodPost:
		p.logOut(w, r, kind, token.Credential().Author(), func() error { return p.Admission.LogOutToken(r.Context(), token) })
	default:
		pages.ServeAs(w, withCredential(r, token.Credential()), token.Credential().Author(), func() *admin.Rights {
			if token := current(); token != nil {
				return &token.Rights
			}
			return nil
		})
	}
	return true
}

// logInByToken answers the login form. It works without a quorum, because operators need the console most then.
func (p *Portal) logInByToken(w http.ResponseWriter, r *http.Request, kind cookie) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	secret := strings.TrimSpace(r.PostFormValue("token"))
	p.sync(r)
	login, token := p.Admission.LogInByToken(secret)
	if login == nil {
		p.noteGuess(r)
		why := "This token is unknown, has expired, or was revoked."
		if !strings.HasPrefix(secret, admission.TokenPrefix) {
			why = "This is not an API token. An API token begins with " + admission.TokenPrefix + "."
		}
		console.LoginPage{Why: why, Next: console.NextPage(r)}.Send(w)
		return
	}
	p.setCookie(w, kind, login)
	p.o.Cluster.Record(r.Context(), token.Credential().Author(), fmt.Sprintf("log in to the console, from %s", sourceOf(r)))
	http.Redirect(w, r, console.NextPage(r), http.StatusSeeOther)
}
