package console

import (
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// ServeAs serves a person who has signed in elsewhere. rights returns what they may do now, or nil.
func (s *Server) ServeAs(w http.ResponseWriter, r *http.Request, name string, rights func() *admin.Rights) {
	if s.answeredWithoutLogin(w, r) {
		return
	}
	granted := rights()
	if granted == nil {
		s.showLogin(w, "")
		return
	}
	s.serveSession(w, r, &session{
		user: name, role: role(slices.Index(roles, granted.Role)), networks: granted.Networks, notice: s.logins.noticeOf(name),
		lasts: func() bool { return reflect.DeepEqual(rights(), granted) },
	})
}

// noticeOf returns where the confirmations for a person wait, who has no session at this member.
func (l *Logins) noticeOf(name string) *notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.noticesSince) > time.Hour {
		l.notices, l.noticesSince = map[string]*notice{}, time.Now()
	}
	if l.notices[name] == nil {
		l.notices[name] = new(notice)
	}
	return l.notices[name]
}

// covers reports whether a session may see a network.
func (s *session) covers(id vl2.NetworkID) bool {
	return len(s.networks) == 0 || slices.Contains(s.networks, id)
}

// reaches reports whether a session may open a page. One that is limited to some networks has only their pages, and the list of them.
func (s *session) reaches(r *http.Request) bool {
	if len(s.networks) == 0 || r.Pattern == "GET /networks" {
		return true
	}
	id, err := vl2.ParseNetworkID(r.PathValue("id"))
	return strings.Contains(r.Pattern, " /networks/{id}") && err == nil && s.covers(id)
}

var errOtherNetwork = &admin.Error{Status: http.StatusForbidden, Why: "your role is only for some networks"}

// guarded keeps sessions from the pages that they do not reach.
func (s *Server) guarded(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch q := s.request(r); {
		case q.session.reaches(r):
			serve(w, r)
		case r.URL.Path == "/" && r.Method == http.MethodGet:
			http.Redirect(w, r, "/networks", http.StatusSeeOther)
		default:
			s.explain(w, q, errOtherNetwork)
		}
	}
}
