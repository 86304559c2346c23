package admission

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func allows(p *records.Policy, who *Person) bool {
	domain := who.Email[strings.LastIndex(who.Email, "@")+1:]
	byAddress := who.Email != "" && (slices.Contains(p.Emails, who.Email) || slices.Contains(p.Domains, domain))
	return p.Anybody || byAddress || slices.ContainsFunc(p.Groups, who.isIn)
}

// tagsOf returns the tags of a person's devices, and the IDs of all tags that depend on groups.
func tagsOf(p *records.Policy, who *Person) (tags []admin.DeviceTag, all []uint32) {
	for _, t := range p.Tags {
		all = append(all, t.ID)
		if who.isIn(t.Group) && !slices.ContainsFunc(tags, func(set admin.DeviceTag) bool { return set.ID == t.ID }) {
			tags = append(tags, t.DeviceTag)
		}
	}
	return tags, all
}

// policyFor returns the policy of a network if it lets a person in.
func policyFor(from records.Source, id vl2.NetworkID, who *Person) (*records.Policy, error) {
	policy := records.SignInPolicies.Get(from, id.String())
	if policy != nil && providerIn(from) != nil && allows(policy, who) && !records.BarredPeople.Has(from, who.Name) {
		return policy, nil
	}
	why := who.Name + " may not join this network. Ask an operator."
	if who.Email == "" {
		why += " The provider has not confirmed your e-mail address."
	}
	return nil, &Rejection{http.StatusForbidden, why}
}

// NetworksFor returns the networks that a person may sign devices in to.
func (a *Service) NetworksFor(who *Person) (open []vl2.NetworkID) {
	now := a.records.Now()
	for policy := range records.SignInPolicies.All(now) {
		if _, err := policyFor(now, policy.Network, who); err == nil {
			open = append(open, policy.Network)
		}
	}
	return open
}

// SignIn lets a device in for a person, or renews the access of one that is theirs.
func (a *Service) SignIn(ctx context.Context, who *Person, id vl2.NetworkID, device Applicant) error {
	if _, err := policyFor(a.records.Now(), id, who); err != nil {
		return err
	}
	if err := a.awaitAsking(ctx, id, device); err != nil {
		return err
	}
	what := fmt.Sprintf("device %s signed in to network %s, from %s", device.Address, id, device.From)
	err := a.records.Edit(admin.WithAttempt(ctx, &admin.Attempt{By: who.Name, What: what}), "sign in", func(tx *records.Tx) error {
		policy, err := policyFor(tx, id, who)
		if err != nil {
			return err
		}
		d, err := admissible(tx.State, id, device.Address, a.now())
		switch isIn := errors.Is(err, ErrIsIn); {
		case d == nil:
			return err
		case d.Owner != who.Name && (d.Owner != "" || isIn):
			return &Rejection{http.StatusForbidden, "This device belongs to somebody else, or is in the network without a sign-in."}
		case isIn && d.Until == 0: // an operator has exempted it
			return nil
		}
		terms := &controller.Admission{Name: CleanName(device.Name), For: seconds(policy.ForSeconds), Owner: who.Name}
		terms.Tags, terms.Untag = tagsOf(policy, who)
		tx.Add(a.o.Networks.Admit(tx.State, d, terms))
		return nil
	})
	if err == nil {
		a.Admitted.Add(1)
	}
	return err
}

// HasConsole reports whether anybody can sign in to the console.
func (a *Service) HasConsole() bool {
	return records.ConsoleRoles.Any(a.state()) && a.Provider() != nil
}

// RightsOf returns what a person may do in the console, or nil. who may be nil.
func (a *Service) RightsOf(who *Person) *admin.Rights { return rightsOf(a.records.Now(), who) }

// rightsOf takes the groups with the highest role.
func rightsOf(from records.Source, who *Person) (rights *admin.Rights) {
	if who == nil || records.BarredPeople.Has(from, who.Name) {
		return nil
	}
	rank := func(r *admin.Rights) int { return slices.Index(admin.Roles(), r.Role) }
	for _, group := range who.Groups {
		switch r := records.ConsoleRoles.Get(from, group); {
		case r == nil:
		case rights == nil || rank(&r.Rights) > rank(rights), rank(&r.Rights) == rank(rights) && len(r.Networks) == 0:
			rights = &r.Rights
		case rank(&r.Rights) == rank(rights) && len(rights.Networks) > 0:
			rights.Networks = append(rights.Networks, r.Networks...)
		}
	}
	return rights
}

// groupsInUse returns the groups that make any difference.
func groupsInUse(from records.Source) map[string]bool {
	groups := map[string]bool{}
	for r := range records.ConsoleRoles.All(from) {
		groups[r.Group] = true
	}
	for p := range records.SignInPolicies.All(from) {
		for _, group := range p.Groups {
			groups[group] = true
		}
		for _, t := range p.Tags {
			groups[t.Group] = true
		}
	}
	return groups
}
