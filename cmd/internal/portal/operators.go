package portal

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"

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
	p.sync(r)
	token := p.Admission.TokenOf(strings.TrimSpace(secret))
	if token == nil {
		p.noteGuess(r)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusUnauthorized)
		_ = json.NewEncoder(w).Encode(admin.Error{Status: http.StatusUnauthorized, Why: "the token is unknown, has expired, or was revoked"})
		return
	}
	// The limits for strangers are too short for a large import or list.
	connection, end := http.NewResponseController(w), time.Now().Add(10*time.Minute)
	_, _ = connection.SetReadDeadline(end), connection.SetWriteDeadline(end)
	p.operators.API.ServeAs(w, r, "token "+token.Name, &token.Rights)
}

// serveConsole decides the role anew for each request, so a change of the settings counts at once.
func (p *Portal) serveConsole(w http.ResponseWriter, r *http.Request) {
	who := p.signedIn(r)
	rights := func() *admin.Rights { return p.Admission.RightsOf(p.signedIn(r)) }
	switch {
	case !p.Admission.HasConsole() || !p.cameByName(r):
		http.NotFound(w, r)
	case who == nil:
		p.show(w, http.StatusUnauthorized, "begin.html", "console")
	case r.URL.Path == "/logout" && r.Method == http.MethodPost:
		p.dropCookie(w, personCookie)
		http.Redirect(w, r, "/", http.StatusSeeOther)
	case rights() == nil:
		p.dropCookie(w, personCookie)
		p.showFailure(w, reject(http.StatusForbidden, who.Name+" is in no group that has a role in the console."))
	default:
		p.operators.Console.ServeAs(w, r, who.Name, rights)
	}
}
