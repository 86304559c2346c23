package console

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// peopleData is one page of the people.
type peopleData struct {
	People  []admin.Person
	Search  string
	Matches int
	Next    int // the number of people before the next page; 0: this is the last
	SignIn  *admin.SignInStatus
}

// peopleList is the page with those who have signed in, own a device, or are shut out.
func peopleList() *page {
	return &page{
		path: "/people", template: "people.html", title: "People", tab: "/people", show: showPeople,
		manual: "sign-in.md",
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

// personData is a person, with their devices and what they have made.
type personData struct {
	admin.Person
	Rows *deviceRows
	Made madeData
}

// Title returns the name of the person.
func (d *personData) Title() string { return d.Name }

// personDetails is the page to shut a person out.
func personDetails() *page {
	return &page{
		path: "/people/{name}", template: "person.html", tab: "/people", show: showPerson,
		manual: "sign-in.md",
		do: map[string]action{
			"shut-out": {everything, barPerson(true)}, "readmit": {everything, barPerson(false)},
			"revoke-made": {everything, revokeMade(admin.CredentialPerson)},
		},
	}
}

func showPerson(q *request) (any, error) {
	source, err := optional[admin.SignIn](q)
	if err != nil {
		return nil, err
	}
	all, err := source.People(q.Context())
	if err != nil {
		return nil, err
	}
	name := q.PathValue("name")
	at := slices.IndexFunc(all, func(p admin.Person) bool { return p.Name == name })
	if at < 0 {
		return nil, &admin.Error{Status: http.StatusNotFound, Why: "nobody is called " + name}
	}
	d := &personData{Person: all[at], Made: q.madeBy(admin.CredentialPerson)}
	d.Rows, err = q.searchDevices(admin.DeviceSearch{Owner: name})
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
		case !barred:
			q.next = "/people" // a person without an account or a device has no page any more
			return p.Name + " may sign in. Devices that were blocked stay blocked until you authorize them", nil
		}
		done := p.Name + " is blocked, with " + plural(p.Devices, "device", "devices")
		if p.Subject == "" {
			const warning = "no account has this name, so the person could sign in under another. Disable them at the provider"
			done = withWarnings(done, []string{warning})
		}
		return done, nil
	}
}
