package portal

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
)

// Operators are the parts of rootd that operators reach through the pages.
type Operators struct {
	Console *console.Server
	API     *admin.Server
}

func (p *Portal) serveAPI(w http.ResponseWriter, r *http.Request) {
	secret, given := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !given {
		http.NotFound(w, r)
		return
	}
	secret, r = strings.TrimSpace(secret), admin.ShareConfirmation(r)
	// A member that is cut off does not learn of a revocation. It goes on showing its old state, but nothing that holds a secret: a
	// snapshot, a link, or the stored answer to an earlier request.
	if !p.sync(r) && !admin.OnlyReads(r) && p.Admission.TokenOf(secret) != nil {
		if err := p.o.Cluster.Confirm(r.Context(), "confirm the token"); err != nil {
			why := "this server cannot confirm that the token is still valid, because it reaches no quorum; this request changed nothing"
			sendError(w, admin.Error{Status: http.StatusServiceUnavailable, Why: why, Hint: "use another server, or rootctl on this one"})
			return
		}
	}
	token := p.Admission.TokenOf(secret)
	if token == nil {
		p.noteGuess(r)
		sendError(w, admin.Error{Status: http.StatusUnauthorized, Why: "the token is unknown, has expired, or was revoked"})
		return
	}
	// The limits for strangers are too short for a large import or list.
	connection, end := http.NewResponseController(w), time.Now().Add(10*time.Minute)
	_, _ = connection.SetReadDeadline(end), connection.SetWriteDeadline(end)
	p.operators.API.ServeAs(w, withCredential(r, token.Credential()), token.Credential().Author(), &token.Rights)
}

func sendError(w http.ResponseWriter, e admin.Error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e) // the client may have disconnected
}

func withCredential(r *http.Request, c admin.Credential) *http.Request {
	return r.WithContext(admin.WithCaller(r.Context(), admin.Caller{Credential: c}))
}

// serveConsole serves the console to those who have logged in with an API token or through the provider.
func (p *Portal) serveConsole(w http.ResponseWriter, r *http.Request) {
	r = admin.ShareConfirmation(r)
	hasTokens, hasSignIn := p.Admission.HasTokens(), p.Admission.HasConsole() && p.cameByName(r)
	if hasTokens && p.ServeTokenLogin(p.operators.Console, w, r, false) {
		return
	}
	isLoginPage := r.URL.Path == "/login" || strings.HasPrefix(r.URL.Path, "/static/")
	switch {
	case hasTokens && (isLoginPage || !hasSignIn):
		p.operators.Console.ServeLogin(w, r)
	case hasSignIn:
		p.servePerson(w, r)
	default:
		http.NotFound(w, r)
	}
}

// servePerson decides the role again for each request, so a change of the settings counts at once.
func (p *Portal) servePerson(w http.ResponseWriter, r *http.Request) {
	if p.signedIn(r) != nil && !strings.HasPrefix(r.URL.Path, "/static/") { // the login may just have ended at another member
		admin.SyncQuickly(r.Context(), p.o.Cluster, http.Header{})
	}
	who := p.signedIn(r)
	rights := func() *admin.Rights { return p.Admission.RightsOf(p.signedIn(r)) }
	switch {
	case who == nil:
		p.show(w, http.StatusUnauthorized, "begin.html", beginPage{For: "console", OffersToken: p.Admission.HasTokens()})
	case r.URL.Path == "/logout" && r.Method == http.MethodPost:
		p.logOut(w, r, personCookie, who.Name, func() error { return p.Admission.LogOut(r.Context(), who) })
	case rights() == nil:
		p.dropCookie(w, personCookie)
		p.showFailure(w, noRole(who))
	default:
		p.operators.Console.ServeAs(w, withCredential(r, who.Credential()), who.Name, rights)
	}
}

// beginPage is the page with the button that leads to the provider.
type beginPage struct {
	For         string // "console" or "phone"
	OffersToken bool
}

// isSameSite reports whether a form comes from the portal itself. If not, it answers with a refusal.
func isSameSite(w http.ResponseWriter, r *http.Request) bool {
	err := http.NewCrossOriginProtection().Check(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
	}
	return err == nil
}

// logOut drops the cookie of a login, and calls endAll to end its copies and the user's other logins.
func (p *Portal) logOut(w http.ResponseWriter, r *http.Request, kind cookie, user string, endAll func() error) {
	if !isSameSite(w, r) {
		return
	}
	p.dropCookie(w, kind)
	if err := endAll(); err != nil {
		p.o.Logger.Warn("a login was not ended", "name", user, "error", err)
		why, explained := errors.AsType[*admission.Rejection](err)
		if !explained {
			why = reject(http.StatusServiceUnavailable, "This browser is logged out, but the servers cannot end your other logins "+
				"at the moment. Log in and out again in a minute.")
		}
		p.showFailure(w, why)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}
