package cluster

import (
	"cmp"
	"context"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

var _ admin.SiteNamer = (*Cluster)(nil)

// SetSite implements [admin.SiteNamer]. Names are stored in lower case, so that one site never counts as two.
func (m *Membership) SetSite(ctx context.Context, name, site string) (*admin.Member, error) {
	const what = "set the site of a server"
	if site != "" && !join.ValidName(site) {
		return nil, admin.Refuse(what, "the name of a site has only letters, digits, dots and dashes", "")
	}
	_, o, err := m.Find(what, name)
	if err != nil {
		return nil, err
	}
	if site = strings.ToLower(site); o.Site != site {
		if _, err := m.log.Change(ctx, what, &fsm.MemberSet{ID: o.ID, SetSite: true, Site: site}); err != nil {
			return nil, err
		}
	}
	return m.get(o.ID)
}

// DescribeSites returns the sites of a state for the admin API.
func DescribeSites(state *fsm.State) (all []admin.Site) {
	for _, s := range replica.Sites(state) {
		site := admin.Site{Name: cmp.Or(s.Name, state.MemberName(s.Members[0])), Named: s.Name != "", Fatal: s.Fatal}
		for _, id := range s.Members {
			site.Members = append(site.Members, state.MemberName(id))
		}
		all = append(all, site)
	}
	return all
}
