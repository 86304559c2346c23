package records

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// SignInAuthors record who has added each entry of a sign-in rule: an address, a domain, a group, or "anybody". They are apart from the
// rule, because that is a table of network files. A restore takes them back together with the rule.
var SignInAuthors = declare(GoesBack, Collection[RuleAuthors]{
	Name: "sign-in.authors", Noun: "authors of the sign-in rule", Level: network.AuthorsLevel, PerNetwork: true, Limit: 1,
	Label:    func(*RuleAuthors) string { return "" },
	Describe: func(a *RuleAuthors) string { return some(slices.Sorted(maps.Keys(a.Entries))) },
	Audit:    AuditNothing, // the record of the change has its author
})

// RuleAuthors are the authors of the sign-in rule of a network. Its row is [RowOf].
type RuleAuthors struct {
	Row
	Entries map[string]Policy `json:"entries"` // by author; an entry from before feature level 6 has none
}

// noteRuleAuthor gives the new entries of a rule to an author. An entry that stays keeps its author, whoever saves the rule.
func noteRuleAuthor(tx *Tx, id vl2.NetworkID, before, after *Policy, author string) {
	before, after = cmp.Or(before, &Policy{}), cmp.Or(after, &Policy{})
	next := &RuleAuthors{Row: RowOf(id), Entries: map[string]Policy{}}
	for name, entries := range RuleAuthorsOf(tx, id) {
		next.Entries[name] = *entries.common(after)
	}
	if author != "" {
		own, added := next.Entries[author], after.minus(before)
		next.Entries[author] = Policy{
			Anybody: own.Anybody || added.Anybody, Emails: append(own.Emails, added.Emails...),
			Domains: append(own.Domains, added.Domains...), Groups: append(own.Groups, added.Groups...),
		}
	}
	maps.DeleteFunc(next.Entries, func(_ string, entries Policy) bool { return !entries.MatchesAnybody() })
	if len(next.Entries) == 0 {
		SignInAuthors.Delete(tx, next.Key)
	} else {
		SignInAuthors.Put(tx, next)
	}
}

// common returns the entries that two rules share.
func (p *Policy) common(other *Policy) *Policy { return p.minus(p.minus(other)) }

// RuleAuthorsOf returns the entries of the sign-in rule of a network by their authors.
func RuleAuthorsOf(from Source, id vl2.NetworkID) map[string]Policy {
	if authors := SignInAuthors.Get(from, id.String()); authors != nil {
		return authors.Entries
	}
	return nil
}

// RemoveRuleEntries removes from the sign-in rule of a network the entries that an author has added. The rest of the rule stays.
func RemoveRuleEntries(tx *Tx, id vl2.NetworkID, author string) {
	entries, hasAny := RuleAuthorsOf(tx, id)[author]
	rule := SignInPolicies.Get(tx, id.String())
	if !hasAny || rule == nil {
		return
	}
	rest := rule.minus(&entries)
	rest.Row, rest.ForSeconds, rest.Tags = rule.Row, rule.ForSeconds, rule.Tags
	if !rest.MatchesAnybody() {
		rest = nil
	}
	SignInPolicies.replace(tx, id, rest, "")
}
