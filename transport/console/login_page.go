package console

import (
	"html/template"
	"net/http"
	"net/url"
	"strings"
)

// LoginPage is the page for a browser that is not logged in.
type LoginPage struct {
	Why  string // the last attempt has failed; "": there was none
	Next string // the page to open after the login; see [NextPage]
}

var loginTemplate = template.Must(template.ParseFS(files, "pages/login.html"))

// Send answers a request with the page. Its form posts the fields "token" and "next" to /login.
func (p LoginPage) Send(w http.ResponseWriter) {
	protect(w.Header())
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(http.StatusUnauthorized)
	_ = loginTemplate.Execute(w, p) // the browser may have disconnected
}

// NextPage returns the page to open after a login: the one that the request has asked for, or that its login form names. It is always a
// path of this site.
func NextPage(r *http.Request) string {
	next := r.URL.RequestURI()
	switch {
	case r.URL.Path == "/login":
		next = r.PostForm.Get("next")
	case r.Method != http.MethodGet:
		return "/"
	}
	// Browsers read //host and /\host as another site.
	u, err := url.ParseRequestURI(next)
	if err != nil || !strings.HasPrefix(next, "/") || strings.Contains(u.Path, "//") || strings.Contains(next, `\`) {
		return "/"
	}
	return next
}

// ServeLogin serves a browser that is not logged in: it gets the static files, and otherwise the login page.
func (s *Server) ServeLogin(w http.ResponseWriter, r *http.Request) {
	if !s.answeredWithoutLogin(w, r) {
		LoginPage{Next: NextPage(r)}.Send(w)
	}
}
