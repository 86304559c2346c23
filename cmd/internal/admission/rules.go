package admission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
)

// judge returns what each rule of a policy makes of a person. All decisions and all explanations come from here, so they cannot disagree.
func judge(p *records.Policy, who *Person) (all []admin.SignInVerdict) {
	add := func(rule, whyNot string) {
		all = append(all, admin.SignInVerdict{Network: p.Network, Rule: rule, Matches: whyNot == "", Admits: whyNot == "", Why: whyNot})
	}
	if p.Anybody {
		add("anybody", "")
	}
	if len(p.Emails) > 0 {
		add("address in the list", who.whyNotListed(p.Emails))
	}
	for _, domain := range p.Domains {
		add("domain "+domain, who.whyNotAt(domain, p.Domains))
	}
	for _, group := range p.Groups {
		add("group "+group, who.whyNotIn(group))
	}
	return all
}

const noAddress = "no verified address"

func (who *Person) whyNotListed(addresses []string) string {
	switch {
	case who.Email == "":
		return noAddress
	case !slices.Contains(addresses, who.Email):
		return "the address is " + who.Email
	}
	return ""
}

// whyNotAt takes any domain of the policy as the organization, because a company can have several.
func (who *Person) whyNotAt(domain string, organizations []string) string {
	switch {
	case who.Email == "":
		return noAddress
	case who.Email[strings.LastIndex(who.Email, "@")+1:] != domain:
		return "the address is " + who.Email
	case who.NeedsOrganization && !slices.Contains(organizations, who.Organization):
		return "the organization of the account is " + cmp.Or(who.Organization, "none")
	}
	return ""
}

func (who *Person) whyNotIn(group string) string {
	if who.isIn(group) {
		return ""
	}
	return "not in this group"
}

func allows(p *records.Policy, who *Person) bool {
	return slices.ContainsFunc(judge(p, who), func(v admin.SignInVerdict) bool { return v.Admits })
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

// rightsOf returns what a person may do in the console, or nil. It takes the groups with the highest role.
func rightsOf(from records.Source, who *Person) (rights *admin.Rights) {
	if who == nil || barredAs(from, who) != "" {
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

func hasAnyRight(from records.Source, who *Person) bool {
	for policy := range records.SignInPolicies.All(from) {
		if allows(policy, who) {
			return true
		}
	}
	return rightsOf(from, who) != nil
}

// groupsInUse returns the groups that make any difference.
func groupsInUse(s *fsm.State) map[string]bool {
	from, groups := records.In(s), map[string]bool{}
	for n := range s.Networks.Networks() {
		for _, group := range netadmin.GroupsIn(n.Network) {
			groups[group] = true
		}
	}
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

// report returns what the provider has just said about a person, and what each rule makes of it.
func report(from records.Source, who *Person) *admin.SignInReport {
	r := &admin.SignInReport{Claims: who.claims, Person: titleOf(&who.Profile), Groups: who.sentGroups, Notes: who.notes}
	for policy := range records.SignInPolicies.All(from) {
		r.Verdicts = append(r.Verdicts, judge(policy, who)...)
		given, _ := tagsOf(policy, who)
		for _, t := range policy.Tags {
			v := admin.SignInVerdict{Network: policy.Network, Rule: fmt.Sprintf("tag %d=%d for group %s", t.ID, t.Value, t.Group)}
			if v.Why = who.whyNotIn(t.Group); v.Why == "" && !slices.Contains(given, t.DeviceTag) {
				v.Why = "an earlier rule sets this tag"
			}
			v.Matches = v.Why == ""
			r.Verdicts = append(r.Verdicts, v)
		}
	}
	for role := range records.ConsoleRoles.All(from) {
		rule, isIn := fmt.Sprintf("role %s for group %s", role.Role, role.Group), who.isIn(role.Group)
		r.Verdicts = append(r.Verdicts, admin.SignInVerdict{Rule: rule, Matches: isIn, Admits: isIn, Why: who.whyNotIn(role.Group)})
	}
	if name := barredAs(from, who); name != "" {
		for i, v := range r.Verdicts {
			r.Verdicts[i] = admin.SignInVerdict{Network: v.Network, Rule: v.Rule, Why: "blocked as " + name}
		}
	}
	return r
}
