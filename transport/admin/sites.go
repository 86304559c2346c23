package admin

import (
	"context"
	"fmt"
	"strings"
)

// Site is a group of members that fail together.
type Site struct {
	Name    string   `json:"name"`  // as an operator has named it, or else that of its first member
	Named   bool     `json:"named"` // by an operator; false: the round trips have shown it
	Members []string `json:"members"`
	Fatal   bool     `json:"fatal"` // its loss would end the quorum
}

func (s *Site) describe() string {
	members := strings.Join(s.Members, ", ")
	if s.Named {
		return fmt.Sprintf("site %s (%s)", s.Name, members)
	}
	return "the site of " + members
}

// DescribeSites says in one line which loss of a site would end the quorum. It returns "" for a single member.
//
// Deprecated: Use [Redundancy.Describe], which also considers whether devices reach the members.
func DescribeSites(all []Site) string {
	if len(all) == 0 || (len(all) == 1 && len(all[0].Members) == 1) {
		return ""
	}
	var fatal []string
	for _, s := range all {
		if s.Fatal {
			fatal = append(fatal, s.describe())
		}
	}
	if len(fatal) == 0 {
		return fmt.Sprintf("%d; a quorum is left after the loss of any one", len(all))
	}
	return fmt.Sprintf("%d; the quorum would end with the loss of %s", len(all), strings.Join(fatal, " or of "))
}

// SiteNamer is implemented by a [Source] that can name the sites of members.
type SiteNamer interface {
	// SetSite names the site of a member. With "", the round trips decide again.
	SetSite(ctx context.Context, member, site string) (*Member, error)
}

type siteChange struct {
	Member string `path:"member"`
	Site   string `query:"site"`
}

var setSite = declare("PUT /v1/members/{member}/site", "set the site of server {member}",
	"Name the site of a server; without a name, the round trips decide",
	func(s SiteNamer, ctx context.Context, q *siteChange) (*Member, error) {
		return s.SetSite(ctx, q.Member, q.Site)
	})

// SetSite implements [SiteNamer].
func (c *Client) SetSite(ctx context.Context, member, site string) (*Member, error) {
	return setSite.do(ctx, c, &siteChange{member, site})
}
