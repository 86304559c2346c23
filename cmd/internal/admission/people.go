package admission

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/internal/human"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// ownedDevices yields the devices that have an owner.
func ownedDevices(s *fsm.State) iter.Seq[*network.Device] {
	return func(yield func(*network.Device) bool) {
		for n := range s.Networks.Networks() {
			for d := range s.Networks.Devices(n.ID) {
				if d.Owner != "" && !yield(d) {
					return
				}
			}
		}
	}
}

func countDevice(who *admin.Person, d *network.Device) {
	who.Devices++
	if d.Authorized {
		who.Authorized++
	}
}

func describeAccount(account *records.Account) *admin.Person {
	return &admin.Person{
		Name: titleOf(&account.Profile), Barred: account.BarredAs != "",
		Issuer: account.Issuer, Subject: account.Subject, SignedIn: account.SignedIn.Truncate(time.Second),
	}
}

// People implements [admin.SignIn].
func (a *Service) People(context.Context) ([]admin.Person, error) {
	s := a.state()
	people := map[string]*admin.Person{} // by the key of their account, or else by their name
	bound := map[string]bool{}           // names that were barred with an account
	for account := range records.Accounts.All(records.In(s)) {
		people[account.Key], bound[account.BarredAs] = describeAccount(account), true
	}
	for barred := range records.BarredPeople.All(records.In(s)) {
		if !bound[barred.Key] {
			people[barred.Key] = &admin.Person{Name: barred.Key, Barred: true}
		}
	}
	for d := range ownedDevices(s) {
		key := cmp.Or(d.Account, d.Owner)
		if people[key] == nil {
			people[key] = &admin.Person{Name: d.Owner, Barred: bound[d.Owner]}
		}
		countDevice(people[key], d)
	}
	all := []admin.Person{}
	for who := range maps.Values(people) {
		all = append(all, *who)
	}
	slices.SortFunc(all, func(x, y admin.Person) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Subject, y.Subject))
	})
	return all, nil
}

// named is whom an operator means by a name. Two accounts can have had one address.
type named struct {
	name     string
	accounts []*records.Account
	byLogin  []*records.Account // people choose their logins, so these are meant only if something is taken away
	renamed  *records.Account   // one that had the name earlier; may be nil
}

// lookUp finds the accounts with a name as an operator has typed it, or copied it from a list.
func lookUp(s *fsm.State, typed string) (*named, error) {
	typed = strings.TrimSpace(typed)
	n := &named{name: normalName(typed)}
	for account := range records.Accounts.All(records.In(s)) {
		switch {
		case slices.Contains([]string{account.Name, titleOf(&account.Profile), subjectPrefix + account.Subject}, n.name),
			n.name != "" && account.BarredAs == n.name:
			n.accounts = append(n.accounts, account)
		case typed != "" && strings.EqualFold(account.Login, typed):
			n.byLogin = append(n.byLogin, account)
		case slices.Contains(account.FormerNames, n.name):
			n.renamed = account
		}
	}
	if err := checkName(s, n.name); err != nil && len(n.accounts) == 0 {
		return nil, err
	}
	return n, nil
}

// normalName returns the name of a person as it is stored. The case matters only in a subject.
func normalName(typed string) string {
	name := strings.TrimSpace(typed)
	if strings.HasPrefix(name, subjectPrefix) {
		return name
	}
	return strings.ToLower(name)
}

// checkName returns an error if a text cannot be the name of a person. Without sign-in, any name will do. With it, a name that is not an
// e-mail address is probably a mistake, unless it owns a device from the time before.
func checkName(s *fsm.State, name string) error {
	isName := canSignInAs(name) || name != "" && providerIn(records.In(s)) == nil
	if !isPrintable(name, maxPerson) || !isName && !ownsAnyDevice(s, name) {
		return admin.Refuse("", "a person is named by their e-mail address", "rootctl person list shows the names")
	}
	return nil
}

func canSignInAs(name string) bool {
	return strings.Contains(name, "@") || strings.HasPrefix(name, subjectPrefix)
}

func ownsAnyDevice(s *fsm.State, name string) bool {
	for d := range ownedDevices(s) {
		if d.Owner == name {
			return true
		}
	}
	return false
}

// ownsDeviceWithin reports whether the person has signed in, and owns a device that the rights cover.
func (n *named) ownsDeviceWithin(s *fsm.State, rights *admin.Rights) bool {
	for _, id := range rights.Networks {
		for d := range s.Networks.Devices(id) {
			if d.Account != "" && n.owns(d) {
				return true
			}
		}
	}
	return false
}

func (n *named) owns(d *network.Device) bool {
	return d.Owner == n.name || slices.ContainsFunc(n.accounts, func(account *records.Account) bool {
		return (&Person{Profile: account.Profile}).owns(d)
	})
}

func (n *named) describe(s *fsm.State) *admin.Person {
	who := &admin.Person{Name: n.name, Barred: records.BarredPeople.Has(records.In(s), n.name)}
	for _, account := range n.accounts {
		who = describeAccount(cmp.Or(records.Accounts.Get(records.In(s), account.Key), account))
	}
	for d := range ownedDevices(s) {
		if n.owns(d) {
			countDevice(who, d)
		}
	}
	return who
}

// isKnown reports whether an account, a device or a sign-in rule has the name.
func (n *named) isKnown(s *fsm.State) bool {
	if len(n.accounts) > 0 || n.describe(s).Devices > 0 {
		return true
	}
	for policy := range records.SignInPolicies.All(records.In(s)) {
		if slices.Contains(policy.Emails, n.name) {
			return true
		}
	}
	return false
}

// peopleWithoutAddress returns the names of the people who may sign in and have no verified address.
func peopleWithoutAddress(s *fsm.State) (names []string) {
	from := records.In(s)
	for account := range records.Accounts.All(from) {
		if account.Email == "" && account.BarredAs == "" {
			names = append(names, titleOf(&account.Profile))
		}
	}
	for d := range ownedDevices(s) { // people who signed in below feature level 5 have no account
		if d.Account == "" && strings.HasPrefix(d.Owner, subjectPrefix) && !records.BarredPeople.Has(from, d.Owner) {
			names = append(names, d.Owner)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkNoAccountRemains returns an error if the person behind an unknown address may have an account that is still allowed to sign in.
func (n *named) checkNoAccountRemains(s *fsm.State) error {
	const mostListed = 3
	candidates := peopleWithoutAddress(s)
	if len(candidates) == 0 || strings.HasPrefix(n.name, subjectPrefix) {
		return nil
	}
	listed := human.List(candidates, mostListed)
	why := fmt.Sprintf("%s is refused from now on, but this person may have an account without a verified address: %s", n.name, listed)
	return admin.Refuse("", why, "find that account with rootctl person list, and block it; if there is none, add --in-advance")
}

// BarPerson implements [admin.SignIn].
func (a *Service) BarPerson(ctx context.Context, q *admin.PersonChange) (*admin.Person, error) {
	who, err := lookUp(a.state(), q.Name)
	if err != nil {
		return nil, err
	}
	if q.Barred && len(who.accounts) == 0 {
		who.accounts = who.byLogin
	}
	if q.Barred && !canSignInAs(who.name) && !who.isKnown(a.state()) { // nobody could be meant but an owner
		return nil, admin.Refuse("", "no device belongs to "+who.name, "rootctl person list shows the names")
	}
	mayMissAccount := q.Barred && !q.InAdvance && !who.isKnown(a.state())
	if mayMissAccount && who.renamed != nil && !who.describe(a.state()).Barred {
		why := fmt.Sprintf("%s is now called %s; nobody was blocked", who.name, who.renamed.Name)
		return nil, &admin.Error{Status: http.StatusNotFound, Why: why, Hint: "run the command again with that name"}
	}
	change := func(tx *records.Tx) error {
		if again, err := lookUp(tx.State, q.Name); err == nil { // an account that is renamed meanwhile stays meant, too
			who.accounts = append(who.accounts, again.accounts...)
		}
		if q.Barred {
			who.bar(tx)
		} else {
			who.readmit(tx)
		}
		return nil
	}
	// A device may sign in while the first change is on its way. None can after it, so the second one finds them all.
	what := "readmit " + who.name
	if q.Barred {
		what = "blocked " + who.name
	}
	ctx = guard.By(ctx, guard.Revocation)
	first := admin.WithStep(ctx, "change person: "+q.Detail())
	err = a.records.Edit(first, what, change)
	if attempt := admin.AttemptOf(ctx); attempt != nil {
		attempt.Recorded = admin.AttemptOf(first).Recorded // the second change then has a record only if it finds a device
	}
	if err == nil {
		err = a.records.Edit(ctx, what, change)
	}
	if err == nil && mayMissAccount {
		err = who.checkNoAccountRemains(a.state())
	}
	return who.describe(a.state()), err
}

// bar refuses the accounts, and their address too: the person may make a new account with it.
func (n *named) bar(tx *records.Tx) {
	if len(n.accounts) == 0 || !strings.HasPrefix(n.name, subjectPrefix) {
		records.BarredPeople.Put(tx, &records.Barred{Row: records.Row{Key: n.name}})
	}
	for _, found := range n.accounts {
		if account := records.Accounts.Get(tx, found.Key); account != nil && account.BarredAs == "" {
			if account.BarredAs = n.name; strings.HasPrefix(n.name, subjectPrefix) {
				account.BarredAs = account.Name
			}
			account.Generation++
			records.Accounts.Put(tx, account)
			records.BarredPeople.Put(tx, &records.Barred{Row: records.Row{Key: account.BarredAs}})
		}
	}
	for d := range ownedDevices(tx.State) {
		if n.owns(d) && !d.Barred() {
			shutOut(tx, d)
		}
	}
}

func (n *named) readmit(tx *records.Tx) {
	records.BarredPeople.Delete(tx, n.name)
	for _, found := range n.accounts {
		if account := records.Accounts.Get(tx, found.Key); account != nil && account.BarredAs != "" {
			records.BarredPeople.Delete(tx, account.BarredAs)
			account.BarredAs = ""
			account.Generation++ // for a sign-in that was refused meanwhile
			records.Accounts.Put(tx, account)
		}
	}
}

func shutOut(tx *records.Tx, d *network.Device) {
	device := network.Device{Network: d.Network, Address: d.Address}
	addDeviceChange(tx, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceRefuse, To: device})
}

// Run ends the rights that have lost their reason, until ctx ends. A restore can bring back the devices of people who are shut out, such
// as with a deleted network. A restore or an older version can remove a network without ending the rights for it.
func (a *Service) Run(ctx context.Context, isLeader func() bool) {
	type occasion struct {
		restored int64
		level    uint16
	}
	var checked occasion // no cluster has level 0
	for wait.Tick(ctx, time.Second) {
		switch now := (occasion{a.state().Cluster.Restored, a.state().Feature()}); {
		case !isLeader():
			checked = occasion{}
		case now != checked && a.keepOut(ctx) == nil && a.endOrphanedRights(ctx) == nil:
			checked = now
		}
	}
}

// keepOut shuts out the devices of barred accounts, unless an operator has let them in again.
func (a *Service) keepOut(ctx context.Context) error {
	ctx = admin.WithAttempt(ctx, &admin.Attempt{By: "the cluster", What: "block the restored devices of blocked people"})
	return a.records.EditIfNeeded(guard.By(ctx, guard.Timer), "keep people out", func(tx *records.Tx) error {
		for _, d := range devicesOfBarred(tx.State) {
			shutOut(tx, d)
		}
		return nil
	})
}

func devicesOfBarred(s *fsm.State) (found []*network.Device) {
	for d := range ownedDevices(s) {
		byOperator := slices.ContainsFunc(d.Grants, func(g network.Grant) bool { return g.Kind == network.FromOperator })
		if !d.Authorized || byOperator || len(d.Grants) == 0 {
			continue
		}
		if account := records.Accounts.Get(records.In(s), d.Account); account != nil && account.BarredAs != "" {
			found = append(found, d)
		}
	}
	return found
}
