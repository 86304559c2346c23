package admission

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

var errNotTheirs = &Rejection{http.StatusForbidden, "This device belongs to another person, or is in the network without a sign-in."}

// policyFor returns the policy of a network if it lets a person in.
func policyFor(from records.Source, id vl2.NetworkID, who *Person) (*records.Policy, error) {
	policy := records.SignInPolicies.Get(from, id.String())
	if policy != nil && providerIn(from) != nil && allows(policy, who) && barredAs(from, who) == "" {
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

// DevicesOf returns the devices that a person can renew, in some networks.
func (a *Service) DevicesOf(who *Person, among []vl2.NetworkID) (own []*network.Device) {
	nets := a.state().Networks
	for _, id := range among {
		for d := range nets.Devices(id) {
			if d.Owner != "" && who.owns(d) && !d.Barred() {
				own = append(own, d)
			}
		}
	}
	return own
}

// SignIn lets a device in for a person, or renews the access of one that is theirs.
func (a *Service) SignIn(ctx context.Context, who *Person, id vl2.NetworkID, device Applicant) error {
	place := fmt.Sprintf("network %s", id)
	if _, err := policyFor(a.records.Now(), id, who); err != nil {
		a.NoteRefusal(ctx, who, place)
		return err
	}
	err := a.o.Log.Confirm(ctx, "let a device in")
	if d, known := a.state().Networks.Device(id, device.Address); err == nil && (!known || !who.owns(d)) { // their own may be switched off
		err = a.awaitAsking(ctx, id, device)
	}
	if err != nil {
		return err
	}
	what := fmt.Sprintf("device %s signed in to network %s, from %s", device.Address, id, device.From)
	err = a.letIn(admin.WithAttempt(ctx, &admin.Attempt{By: who.Name, What: what}), guard.SignIn, "sign in", func(tx *records.Tx) error {
		return a.signIn(tx, latest(tx, who), id, device)
	})
	switch {
	case err == nil:
		a.Admitted.Add(1)
	case errors.Is(err, errNotTheirs):
		a.noteRefusal(ctx, who, place, fmt.Sprintf("device %s is not theirs; see rootctl network device give", device.Address))
	case errors.Is(err, errBarred):
		a.noteRefusal(ctx, who, place, fmt.Sprintf("device %s is blocked", device.Address))
	}
	return err
}

func (a *Service) signIn(tx *records.Tx, who *Person, id vl2.NetworkID, device Applicant) error {
	policy, err := policyFor(tx, id, who)
	if err != nil {
		return err
	}
	d, err := admissible(tx.State, id, device.Address, a.now())
	switch isIn := errors.Is(err, ErrIsIn); {
	case d == nil:
		return err
	case !who.owns(d) && (d.Owner != "" || isIn):
		return errNotTheirs
	case isIn && d.Until == 0 && !isFinalized(tx.State): // an operator has exempted it, and without grants it would get an end
		return nil
	}
	if n, ok := tx.State.Networks.Network(id); ok { // a login to the console without a quorum has not updated the policy
		if rename := renameOf(tx, who); rename != nil && rename.Check(n.Network) != nil {
			return errExceptionLost
		}
	}
	terms := &netadmin.Admission{Kind: network.FromSignIn, Name: CleanName(device.Name), For: seconds(policy.ForSeconds), Owner: who.Name}
	terms.Tags, terms.Untag = tagsOf(policy, who)
	if isFinalized(tx.State) {
		terms.Owner, terms.Account = titleOf(&who.Profile), accountKey(&who.Profile)
		terms.From, terms.Groups = terms.Account, groupsOf(tx, who)
		terms.RuleAuthor = ruleAuthorFor(tx, policy, who)
	}
	a.admit(tx, d, terms)
	return nil
}

// ruleAuthorFor returns who is responsible for the sign-in of a person, or "" if that is not recorded. If the entries of several authors
// admit the person, each is a sufficient reason. The author of "anybody" then comes last.
func ruleAuthorFor(from records.Source, policy *records.Policy, who *Person) (author string) {
	byAuthor := records.RuleAuthorsOf(from, policy.Network)
	for _, name := range slices.Sorted(maps.Keys(byAuthor)) {
		entries := byAuthor[name]
		admits, admitsAnybody := allowsBy(policy, &entries, who), entries.Anybody
		if admits && (author == "" || !admitsAnybody) {
			author = name
		}
	}
	return author
}

// allowsBy reports whether some entries of a rule admit a person. An entry for a domain depends on the other domains of the whole rule.
func allowsBy(policy, entries *records.Policy, who *Person) bool {
	isAt := func(domain string) bool { return who.whyNotAt(domain, policy.Domains) == "" }
	return allows(entries, who) || slices.ContainsFunc(entries.Domains, isAt)
}

// HasConsole reports whether anybody can sign in to the console.
func (a *Service) HasConsole() bool {
	return records.ConsoleRoles.Any(a.state()) && a.Provider() != nil
}

// RightsOf returns what a person may do in the console, or nil. who may be nil.
func (a *Service) RightsOf(who *Person) *admin.Rights { return rightsOf(a.records.Now(), who) }
