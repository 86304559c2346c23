package console

import (
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// ServeAs serves a person who has signed in elsewhere, or a login by an API token. rights returns what they may do now, or nil. If the context has an
// [admin.Caller], its credential stays.
func (s *Server) ServeAs(w http.ResponseWriter, r *http.Request, name string, rights func() *admin.Rights) {
	if s.answeredWithoutLogin(w, r) {
		return
	}
	granted := rights()
	if granted == nil {
		LoginPage{Next: NextPage(r)}.Send(w)
		return
	}
	caller, _ := admin.CallerOf(r.Context())
	s.serveSession(w, r, &session{
		user: name, rights: granted, parent: caller.Credential, notice: s.logins.noticeOf(name),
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

// permit returns why a session may not use a button that needs a role, or nil.
func (s *session) permit(needs role) error { return s.rights.PermitRole(needs.String(), "this change") }

// permitPage returns why a session may not open a page, or nil. One that is limited to some networks has only their pages, and those that
// leave out the other networks.
func (s *session) permitPage(r *http.Request, p *page) error {
	if r.Pattern == "GET /networks" || p.narrows {
		return nil
	}
	var id vl2.NetworkID
	if strings.Contains(r.Pattern, " /networks/{id}") {
		id, _ = vl2.ParseNetworkID(r.PathValue("id")) // no rights are limited to 0
	}
	return s.rights.PermitNetwork(id)
}

// guarded keeps sessions from the pages that they do not reach.
func (s *Server) guarded(p *page, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := s.request(r)
		if err := q.session.permitPage(r, p); err != nil {
			s.explain(w, q, err)
			return
		}
		serve(w, r)
	}
}
