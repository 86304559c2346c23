package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// role is what a user may do. Each role includes the previous one.
type role int

const (
	_ role = iota // look
	networks
	everything
)

var roles = admin.Roles()

func (r role) String() string { return roles[r] }

const (
	linkTTL     = 10 * time.Minute
	maxLinks    = 100
	maxSessions = 1000
)

// Logins holds login links, and the sessions that they have begun. A restart ends the links, and the sessions too unless
// [Options.Directory] is set. Any goroutine may use it.
type Logins struct {
	o   Options
	log *slog.Logger
	// load reads the stored sessions. It waits for their first use, because during an upgrade the former process still changes them.
	load func()

	mu       sync.Mutex // guards the following fields
	links    map[[32]byte]*session
	sessions map[[32]byte]*session

	notices      map[string]*notice // see [Logins.noticeOf]
	noticesSince time.Time
}

// session is a login, or a login link that has not been used yet.
type session struct {
	user    string
	rights  *admin.Rights
	parent  admin.Credential // with which it ends
	expires time.Time
	lasts   func() bool // the login has not ended
	*notice
}

type notice struct {
	mu   sync.Mutex // guards done
	done string     // confirmation of the last change, for the next page
}

var _ admin.Console = (*Logins)(nil)

// NewLogins returns the logins of a member.
func NewLogins(o Options, log *slog.Logger) *Logins {
	l := &Logins{o: o, log: log, links: map[[32]byte]*session{}}
	l.load = sync.OnceFunc(func() { l.sessions = l.readStored() })
	return l
}

// OpenConsole implements [admin.Console].
func (l *Logins) OpenConsole(ctx context.Context, q admin.ConsoleRequest) (*admin.ConsoleLink, error) {
	const what = "open console"
	if l.o.Missing != "" {
		return nil, admin.Refuse(what, "this server does not serve the web console: "+l.o.Missing, "correct [console] in the configuration, and restart rootd")
	}
	if !l.o.Address.IsValid() {
		return nil, admin.Refuse(what, "this server does not serve the web console", "set console.listen, and restart rootd")
	}
	if q.Role == "" {
		q.Role = admin.ConsoleEverything
	}
	s := &session{user: q.Name, expires: time.Now().Add(linkTTL)}
	if c, remote := admin.CallerOf(ctx); remote {
		s.user, s.parent = c.Name, c.Credential
	}
	switch {
	case !slices.Contains(roles, q.Role):
		return nil, admin.Refuse(what, fmt.Sprintf("there is no role %q", q.Role), "choose one of "+strings.Join(roles, ", "))
	case s.user == "":
		s.user = "operator"
	}
	s.rights = &admin.Rights{Role: q.Role}
	key := rand.Text()
	l.mu.Lock()
	defer l.mu.Unlock()
	expire(l.links)
	if len(l.links) >= maxLinks {
		return nil, admin.Refuse(what, fmt.Sprintf("%d links are waiting to be used", len(l.links)), "wait ten minutes until they expire")
	}
	l.links[sha256.Sum256([]byte(key))] = s
	return &admin.ConsoleLink{
		URL: l.o.url() + "/login?key=" + key, Expires: s.expires.UTC(), Name: s.user, Role: q.Role,
		Port: l.o.Address.Port(), Loopback: l.o.Address.Addr().IsLoopback(), Fingerprint: l.o.Fingerprint,
	}, nil
}

// expire removes what has expired, and returns its keys.
func expire(all map[[32]byte]*session) (expired [][32]byte) {
	now := time.Now()
	for key, s := range all {
		if !now.Before(s.expires) {
			delete(all, key)
			expired = append(expired, key)
		}
	}
	return expired
}

// login exchanges the key of a link for that of a session. A link works once.
func (l *Logins) login(key string) (cookie string, s *session) {
	l.load()
	linkKey, cookie := sha256.Sum256([]byte(key)), rand.Text()
	sessionKey := sha256.Sum256([]byte(cookie))

	l.mu.Lock()
	expire(l.links)
	expired := expire(l.sessions)
	if link := l.links[linkKey]; link != nil && l.isValid(link) && len(l.sessions) < maxSessions {
		delete(l.links, linkKey)
		s = l.newSession(sessionKey, link, time.Now().Add(l.o.Session))
		l.sessions[sessionKey] = s
	}
	l.mu.Unlock()

	for _, key := range expired {
		_ = l.removeStored(key) // it logs nobody in, and the next start tries again
	}
	if s == nil {
		return "", nil
	}
	l.store(sessionKey, s)
	return cookie, s
}

// newSession returns a session with the user and the rights of a link.
func (l *Logins) newSession(key [32]byte, link *session, expires time.Time) *session {
	return &session{
		user: link.user, rights: link.rights, parent: link.parent, expires: expires, notice: new(notice),
		lasts: func() bool { return l.find(key) != nil },
	}
}

// of returns the session of a request, nil if there is none.
func (l *Logins) of(r *http.Request) *session {
	for _, c := range r.CookiesNamed(l.o.cookie()) {
		if s := l.find(sha256.Sum256([]byte(c.Value))); s != nil {
			return s
		}
	}
	return nil
}

func (l *Logins) find(key [32]byte) *session {
	l.load()
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sessions[key]; s != nil && l.isValid(s) {
		return s
	}
	return nil
}

// isValid reports whether neither a session nor its parent has ended.
func (l *Logins) isValid(s *session) bool {
	return time.Now().Before(s.expires) && (s.parent.Kind == "" || l.o.IsValid == nil || l.o.IsValid(s.parent))
}

// logout ends the session of a request. After an error, the session returns with the next restart.
func (l *Logins) logout(r *http.Request) (err error) {
	l.load()
	for _, c := range r.CookiesNamed(l.o.cookie()) {
		key := sha256.Sum256([]byte(c.Value))
		l.mu.Lock()
		delete(l.sessions, key)
		l.mu.Unlock()
		err = errors.Join(err, l.removeStored(key))
	}
	return err
}

func (s *notice) setNotice(done string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = done
}

// takeNotice returns and clears the confirmation of the last change.
func (s *notice) takeNotice() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	done := s.done
	s.done = ""
	return done
}
