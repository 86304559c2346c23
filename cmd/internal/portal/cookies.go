package portal

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// cookie is a kind of sealed cookie. Each member can open it.
type cookie struct {
	name  string
	lasts time.Duration
	plain bool // it is for the console's own port without TLS
}

var (
	flowCookie   = cookie{name: "rootd-flow", lasts: 15 * time.Minute}
	personCookie = cookie{name: "rootd-person", lasts: 12 * time.Hour}
)

type envelope struct {
	Until time.Time
	Value any
}

func (p *Portal) newCookie(kind cookie) *http.Cookie {
	c := &http.Cookie{Name: kind.name, Path: "/", MaxAge: int(kind.lasts.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode}
	c.Secure = !kind.plain && !strings.HasPrefix(p.pages().URL, "http:")
	if c.Secure {
		c.Name = "__Host-" + c.Name // other hosts of the domain cannot set it
	}
	return c
}

func (p *Portal) setCookie(w http.ResponseWriter, kind cookie, value any) {
	text, _ := json.Marshal(envelope{p.now().Add(kind.lasts), value}) // plain data
	c := p.newCookie(kind)
	c.Value = base64.RawURLEncoding.EncodeToString(p.key.Seal(kind.name, text))
	http.SetCookie(w, c)
}

func (p *Portal) dropCookie(w http.ResponseWriter, kind cookie) {
	c := p.newCookie(kind)
	c.MaxAge = -1
	http.SetCookie(w, c)
}

func (p *Portal) readCookie(r *http.Request, kind cookie, value any) bool {
	c, err := r.Cookie(p.newCookie(kind).Name)
	if err != nil {
		return false
	}
	sealed, _ := base64.RawURLEncoding.DecodeString(c.Value) // a part does not open
	text, err := p.key.Open(kind.name, sealed)
	e := envelope{Value: value}
	return err == nil && json.Unmarshal(text, &e) == nil && p.now().Before(e.Until)
}
