package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// peopleData is one page of the people.
type peopleData struct {
	People  []admin.Person
	Search  string
	Matches int
	Next    int // the number of people before the next page; 0: this is the last
	SignIn  *admin.SignInStatus
}

// peopleList is the page with those who have signed in, have a device or a credential, or are blocked.
func peopleList() *page {
	return &page{
		path: "/people", template: "people.html", title: "People", tab: "/people", show: showPeople,
		manual: "people.md",
	}
}

func showPeople(q *request) (any, error) {
	source, err := optional[admin.SignIn](q)
	if err != nil {
		return nil, err
	}
	all, err := source.People(q.Context())
	if err != nil {
		return nil, err
	}
	d := &peopleData{Search: strings.TrimSpace(q.FormValue("search"))}
	wanted := strings.ToLower(d.Search)
	if name, err := admin.ParsePerson(d.Search); err == nil { // it may have been pasted
		wanted = strings.ToLower(name)
	}
	all = slices.DeleteFunc(all, func(p admin.Person) bool { return !strings.Contains(strings.ToLower(p.Name), wanted) })
	skip, _ := strconv.Atoi(q.FormValue("skip")) // 0 on the first page
	skip = min(max(skip, 0), len(all))
	d.People, d.Matches = all[skip:], len(all)
	if len(d.People) > perPage {
		d.People, d.Next = d.People[:perPage], skip+perPage
	}
	d.SignIn, err = source.SignInStatus(q.Context())
	return d, err
}

// suggestPeople returns the names for the fields of owners. A session for some networks must not learn of the people in others.
func (q *request) suggestPeople() (names []string) {
	const most = 2000
	source, err := optional[admin.SignIn](q)
	if err != nil || q.session.rights.Limited() || !q.session.rights.Includes(admin.ConsoleNetworks) {
		return nil
	}
	all, _ := source.People(q.Context()) // the form works without suggestions
	for i := range all {
		if !all[i].Barred && len(names) < most {
			names = append(names, all[i].Name)
		}
	}
	return slices.Compact(names)
}

// personData is a person, with their devices, their credentials and what they have made.
type personData struct {
	admin.Person
	Rows *deviceRows
	Made madeData
	In   []personInNetwork
}

// personInNetwork is a network to which a person was added, or in which they have a device.
type personInNetwork struct {
	*admin.Network
	held []admin.DeviceTag
}

// TagForm returns the pickers for the tags of the person. sent is a form that was refused or awaits its confirmation, or nil.
func (in personInNetwork) TagForm(sent url.Values) *tagForm {
	f := newTagForm([]admin.Network{*in.Network}, in.held, nil)
	if sent.Get("do") == "save" && sent.Get("network") == in.ID.String() {
		f.choose(sent)
	}
	return f
}

// Title returns the name of the person.
func (d *personData) Title() string { return d.Name }

// Credentials returns the holdings that are not devices.
func (d *personData) Credentials() []admin.Holding {
	return slices.DeleteFunc(slices.Clone(d.Holdings.Items), func(h admin.Holding) bool { return h.Kind == admin.HoldingDevice })
}

// CanBlock reports whether a block would change anything.
func (d *personData) CanBlock() bool {
	return !d.Barred || slices.ContainsFunc(d.Holdings.Items, func(h admin.Holding) bool { return h.State == admin.HoldingActive })
}

// Noun returns the word for a kind of holding.
func (*personData) Noun(kind string) string { return nounOf(kind) }

func nounOf(kind string) string {
	nouns := map[string]string{
		admin.HoldingAPIToken: "API token", admin.HoldingOperator: "operator certificate", admin.HoldingJoinToken: "join token",
	}
	return cmp.Or(nouns[kind], kind)
}

// personDetails is the page to block a person.
func personDetails() *page {
	return &page{
		path: "/people/{name}", template: "person.html", tab: "/people", show: showPerson,
		manual: "people.md#when-somebody-leaves",
		do: map[string]action{
			"shut-out": {everything, barPerson(true)}, "readmit": {everything, barPerson(false)},
			"revoke-made": {everything, revokeMade(admin.CredentialPerson)}, "save": {networks, inChosenNetwork(setPerson)},
		},
	}
}

func showPerson(q *request) (any, error) {
	source, err := optional[admin.PersonFinder](q)
	if err != nil {
		return nil, err
	}
	p, err := source.ShowPerson(q.Context(), q.PathValue("name"))
	if err != nil {
		return nil, err
	}
	d := &personData{Person: *p, Made: q.madeBy(admin.CredentialPerson)}
	d.Made.Children = slices.DeleteFunc(d.Made.Children, func(c admin.Child) bool { // the page has these already
		return slices.ContainsFunc(p.Holdings.Items, func(h admin.Holding) bool { return h.Kind == c.Kind && h.ID == c.ID })
	})
	all, err := q.visibleNetworks()
	if err != nil {
		return nil, err
	}
	for i := range all {
		n := &all[i]
		at := slices.IndexFunc(p.AddedTo(), func(in admin.PersonInNetwork) bool { return in.Network == n.ID })
		if at >= 0 {
			d.In = append(d.In, personInNetwork{n, p.AddedTo()[at].Tags})
		} else if slices.Contains(p.NetworksOfDevices(), n.ID) {
			d.In = append(d.In, personInNetwork{n, nil})
		}
	}
	d.Rows, err = q.searchDevices(admin.DeviceSearch{Owner: p.Name})
	return d, err
}

func barPerson(barred bool) func(*request) (string, error) {
	return func(q *request) (string, error) {
		source, err := optional[admin.SignIn](q)
		if err != nil {
			return "", err
		}
		c := &admin.PersonChange{Name: q.PathValue("name"), Barred: barred}
		if err := q.check(c); err != nil {
			return "", err
		}
		p, err := source.BarPerson(q.recordedAs("change person: "+c.Detail()), c)
		switch {
		case err != nil:
			return "", err
		case barred:
			q.changed = p.NetworksOfDevices()
			return blockedText(q, source, p), nil
		}
		if p.Subject == "" && p.Devices+len(p.AddedTo()) == 0 {
			q.next = "/people" // the person has no page any more
		}
		const done = "%s is unblocked. Authorized devices: %d of %d. Revoked invitations, tokens and logins do not come back"
		effects := cmp.Or(p.Holdings, new(admin.Holdings)).Effects
		return withWarnings(fmt.Sprintf(done, p.Name, p.Authorized, p.Devices), unexpected(admin.Warnings(effects), effects)), nil
	}
}

// blockedText lists what a block has ended.
func blockedText(q *request, source admin.SignIn, p *admin.Person) string {
	const mostNamed = 30
	var ended []string
	for _, h := range cmp.Or(p.Holdings, new(admin.Holdings)).Items {
		text := nounOf(h.Kind) + " " + h.Name
		if (h.Kind == admin.HoldingDevice || h.Kind == admin.HoldingInvitation) && h.Detail != "" {
			text += " (" + h.Detail + ")"
		}
		ended = append(ended, text)
	}
	done := fmt.Sprintf("%s is blocked, with %s. Ended: %s", p.Name, plural(p.Devices, "device", "devices"),
		human.List(append(ended, "all console logins"), mostNamed))
	if status, err := source.SignInStatus(q.Context()); p.Subject == "" && (err != nil || status.Provider != nil) {
		const warning = "no account has this name, so the person could sign in under another. Disable them at the provider"
		done = withWarnings(done, []string{warning})
	}
	return withWarnings(done, admin.RevocationWarnings(q.Context(), q.Source))
}
