package portal

import (
	"net/http"
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
)

// Operators are the parts of rootd that operators reach through the pages.
type Operators struct {
	Console *console.Server
	API     *admin.Server
}

// rightsOf returns what a person may do in the console, or nil. Of several groups, those with the highest role count.
func (c *signInSettings) rightsOf(who *person) (rights *admin.Rights) {
	if who == nil || slices.Contains(c.Barred, who.Name) {
		return nil
	}
	rank := func(r *admin.Rights) int { return slices.Index(admin.Roles(), r.Role) }
	for _, r := range c.Roles {
		switch {
		case !who.isIn(r.Group):
		case rights == nil || rank(&r.Rights) > rank(rights), rank(&r.Rights) == rank(rights) && len(r.Networks) == 0:
			rights = new(r.Rights)
		case rank(&r.Rights) == rank(rights) && len(rights.Networks) > 0:
			rights.Networks = slices.Concat(rights.Networks, r.Networks)
		}
	}
	return rights
}

// serveConsole decides the role anew for each request, so a change of the settings counts at once.
func (p *Portal) serveConsole(w http.ResponseWriter, r *http.Request) {
	c, who := p.signIn.Now(), p.signedIn(r)
	rights := func() *admin.Rights { return p.signIn.Now().rightsOf(p.signedIn(r)) }
	switch {
	case len(c.Roles) == 0 || c.Provider == nil || !p.cameByName(r):
		http.NotFound(w, r)
	case who == nil:
		p.show(w, http.StatusUnauthorized, "begin.html", "console")
	case r.URL.Path == "/logout" && r.Method == http.MethodPost:
		p.dropCookie(w, personCookie)
		http.Redirect(w, r, "/", http.StatusSeeOther)
	case rights() == nil:
		p.dropCookie(w, personCookie)
		p.showFailure(w, &rejection{http.StatusForbidden, who.Name + " is in no group that has a role in the console."})
	default:
		p.operators.Console.ServeAs(w, r, who.Name, rights)
	}
}
