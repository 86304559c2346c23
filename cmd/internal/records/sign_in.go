package records

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// SignInProvider is where people sign in. It stays, because the provider may have revoked an earlier secret.
var SignInProvider = declareSingle(Stays, Collection[Provider]{
	Name: record.SignInProvider, Noun: "sign-in provider", Level: asDocuments, SealedAs: sealedAs("client secret"),
	Describe: func(p *Provider) string {
		if p.Provider == nil {
			return "none"
		}
		return p.Provider.Issuer + ", client " + p.Provider.ClientID
	},
})

// Provider is a provider of OpenID Connect.
type Provider struct {
	Provider *admin.Provider `json:"provider,omitempty"` // without its secret; nil: sign-in is off
	Secret   Sealed          `json:"secret,omitempty"`
	// SendsHostedDomain is set once an account has come with Google's claim hd: see [admin.Provider.DomainClaim].
	SendsHostedDomain bool `json:"sends_hd,omitempty"`
}

// SignInPolicies say who may sign devices in to a network.
var SignInPolicies = declare(GoesBack, Collection[Policy]{
	Name: record.SignInPolicies, Noun: "sign-in rule", Level: asDocuments, PerNetwork: true, Limit: 1,
	Label:    func(*Policy) string { return "" },
	Describe: (*Policy).describe,
	Opens: func(now, next *Policy) string {
		if added := next.beyond(cmp.Or(now, &Policy{})); added.MatchesAnybody() {
			return "may sign in again: " + added.Who()
		}
		return ""
	},
	File: &FileTable[Policy]{Name: "sign_in", Prepare: preparePolicy, NoteAuthor: noteRuleAuthor},
})

// Policy is an [admin.SignInPolicy]. Its key is the ID of its network.
type Policy struct {
	Row
	Anybody    bool             `json:"anybody,omitempty"`
	Emails     []string         `json:"emails,omitempty" limit:"50000"`
	Domains    []string         `json:"domains,omitempty" limit:"50000"`
	Groups     []string         `json:"groups,omitempty" limit:"50000"`
	ForSeconds uint32           `json:"for_seconds,omitempty"`
	Tags       []admin.GroupTag `json:"tags,omitempty" limit:"10000"`
}

// RowOf returns the row of the one record that a network has in a collection.
func RowOf(id vl2.NetworkID) Row { return Row{Key: id.String(), Network: id} }

// MatchesAnybody reports whether anybody at all may sign in.
func (p *Policy) MatchesAnybody() bool {
	return p.Anybody || len(p.Emails)+len(p.Domains)+len(p.Groups) > 0
}

// Who describes in a line who may sign in.
func (p *Policy) Who() string {
	return parts(when(p.Anybody, "anybody"), some(p.Emails), labelled("domain", p.Domains), labelled("group", p.Groups))
}

func (p *Policy) describe() string {
	lasts := time.Duration(p.ForSeconds) * time.Second
	return parts(p.Who(), fmt.Sprintf("for %gh", lasts.Hours()), when(len(p.Tags) > 0, "with tags"))
}

// beyond returns whom p names, and other does not.
func (p *Policy) beyond(other *Policy) *Policy {
	if other.Anybody {
		return &Policy{}
	}
	return p.minus(other)
}

// minus returns the entries of p that other does not have, without the terms of p.
func (p *Policy) minus(other *Policy) *Policy {
	without := func(names, known []string) []string {
		known = slices.Sorted(slices.Values(known))
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			_, found := slices.BinarySearch(known, name)
			return found
		})
	}
	return &Policy{
		Anybody: p.Anybody && !other.Anybody, Emails: without(p.Emails, other.Emails),
		Domains: without(p.Domains, other.Domains), Groups: without(p.Groups, other.Groups),
	}
}

// ErrNoProvider refuses what needs a provider.
var ErrNoProvider = admin.Refuse("", "there is no provider", "see rootctl sign-in provider --help")

const defaultSignInSeconds = 30 * 24 * 3600

// preparePolicy stores no policy that matches nobody.
func preparePolicy(s *fsm.State, n *network.Entry, p *Policy) (stored bool, err error) {
	switch err := p.clean(); {
	case err != nil:
		return false, admin.Refuse("", err.Error(), "")
	case !p.MatchesAnybody():
		return false, nil
	case SignInProvider.Read(In(s)).Provider == nil:
		return false, ErrNoProvider
	case n.Public:
		hint := fmt.Sprintf("make it private first: rootctl network set %s --public=false", n.ID)
		return false, admin.Refuse("", network.ErrPublic.Error(), hint)
	}
	return true, nil
}

func (p *Policy) clean() error {
	for i, email := range p.Emails {
		p.Emails[i] = strings.ToLower(strings.TrimSpace(email))
		if strings.Index(p.Emails[i], "@") < 1 {
			return fmt.Errorf("%q is not an e-mail address", email)
		}
	}
	for i, domain := range p.Domains {
		p.Domains[i] = strings.ToLower(strings.TrimLeft(strings.TrimSpace(domain), "*@"))
		if p.Domains[i] == "" || strings.ContainsAny(p.Domains[i], "@*/ ") {
			return fmt.Errorf("%q is not a domain", domain)
		}
	}
	if slices.Contains(p.Groups, "") || slices.ContainsFunc(p.Tags, func(t admin.GroupTag) bool { return t.Group == "" }) {
		return errors.New("the name of a group is empty")
	}
	p.ForSeconds = cmp.Or(p.ForSeconds, defaultSignInSeconds)
	return nil
}

// ConsoleRoles let groups into the console. A restore lowers a role that was raised later.
var ConsoleRoles = declare(Narrows, Collection[Role]{
	Name: record.ConsoleRoles, Noun: "console role of group", Level: asDocuments, Limit: 1000,
	Describe: func(r *Role) string { return rightsText(&r.Rights) },
	Merge: func(now, then *Role) *Role {
		if includes(&now.Rights, &then.Rights) {
			return then
		}
		return now
	},
})

// Role is the role of a group. Its key is the group.
type Role struct {
	Row
	admin.GroupRole
}

// includes reports whether wide allows all that narrow does.
func includes(wide, narrow *admin.Rights) bool {
	rank := func(r *admin.Rights) int { return slices.Index(admin.Roles(), r.Role) }
	outside := func(id vl2.NetworkID) bool { return !slices.Contains(wide.Networks, id) }
	inItsNetworks := len(wide.Networks) == 0 || len(narrow.Networks) > 0 && !slices.ContainsFunc(narrow.Networks, outside)
	return rank(wide) >= rank(narrow) && inItsNetworks
}

// BarredPeople are the names that are shut out, whichever account has them. There is no limit.
var BarredPeople = declare(Stays, Collection[Barred]{
	Name: record.BarredPeople, Noun: "person", Level: asDocuments,
	Describe: func(*Barred) string { return "blocked" },
})

// Barred is a person who is shut out. Its key is their name.
type Barred struct{ Row }
