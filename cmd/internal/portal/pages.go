package portal

import (
	"bytes"
	"cmp"
	"embed"
	"encoding/base64"
	"html/template"
	"net/http"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl2"
)

//go:embed pages
var files embed.FS

var templates = template.Must(template.ParseFS(files, "pages/*.html"))

func serveStyle(w http.ResponseWriter, r *http.Request) {
	http.ServeFileFS(w, r, files, "pages/pages.css")
}

func serveScript(w http.ResponseWriter, r *http.Request) {
	http.ServeFileFS(w, r, files, "pages/invitation.js")
}

func (p *Portal) show(w http.ResponseWriter, status int, name string, data any) {
	var page bytes.Buffer
	if err := templates.ExecuteTemplate(&page, name, data); err != nil {
		p.o.Logger.Error("page not shown", "request", name, "error", err)
		http.Error(w, "This page cannot be shown.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = page.WriteTo(w) // the browser may have disconnected
}

type message struct{ Title, Text, Mood string }

func (p *Portal) showFailure(w http.ResponseWriter, err error) {
	why := p.public(err)
	p.show(w, why.Status, "message.html", message{"That did not work", why.Text, "bad"})
}

func (p *Portal) showSuccess(w http.ResponseWriter, text string) {
	p.show(w, http.StatusOK, "message.html", message{"The device is authorized", text, "good"})
}

// typedWithin is how long a form waits for its device, which has joined before its address was typed.
const typedWithin = time.Second

// phoneSteps is the page that leads a phone into a network.
type phoneSteps struct {
	System      system
	Systems     []system
	Page        string // the path of the links to other systems; "": that of the request
	Action      string // of the form
	Networks    []joinedNetwork
	HasUpstream bool   // a device with the default planet finds the networks
	PlanetLink  string // "": the app needs no planet, or takes none
	Planet      string // base64
	Person      string
	Own         []ownDevice // of that person
	Failure     string
	Device      string // as typed
	Name        string
}

// CannotJoin reports whether the app can neither take the planet nor do without it.
func (s *phoneSteps) CannotJoin() bool { return s.System.KeepsPlanet && !s.HasUpstream }

// joinedNetwork is a network that the app is to join.
type joinedNetwork struct {
	namedNetwork
	Link string
	DNS  dnsAdvice
}

// invitationSteps is the page of an invitation, with the steps for one system.
type invitationSteps struct {
	*phoneSteps
	AsksName          bool
	Expires           string
	Shell, PowerShell string // the install commands
	Progress          string // the URL that follows the next use; "": that may be by another person
}

// ownDevice is a device that its owner can renew.
type ownDevice struct {
	In namedNetwork
	*network.Device
	Access string
}

type namedNetwork struct {
	ID   vl2.NetworkID
	Name string
}

func (p *Portal) named(id vl2.NetworkID) namedNetwork {
	name := ""
	if n, ok := p.state().Networks.Network(id); ok {
		name = n.Name
	}
	return namedNetwork{id, cmp.Or(name, id.String())}
}

// phoneSteps returns the steps for a device that gets some rights.
func (p *Portal) phoneSteps(r *http.Request, device admin.Device, networks ...vl2.NetworkID) *phoneSteps {
	steps := &phoneSteps{Action: r.URL.Path, Device: r.PostFormValue("device"), Name: r.PostFormValue("name")}
	steps.System, steps.Systems, steps.HasUpstream = systemOf(r), systems, len(p.o.ForeignRoots()) > 0
	if planet := p.state().Planet; planet != nil && !steps.HasUpstream && !steps.System.KeepsPlanet {
		steps.PlanetLink, steps.Planet = install.PhoneLink(planet.Raw), base64.StdEncoding.EncodeToString(planet.Raw)
	}
	for _, id := range networks {
		joined := joinedNetwork{p.named(id), joinLink(id), dnsNone}
		if n, err := p.o.Networks.Admin().ShowNetwork(r.Context(), id); err == nil {
			joined.DNS = adviseDNS(n, device, p.o.Identity.Address)
		}
		steps.Networks = append(steps.Networks, joined)
	}
	return steps
}

// joinLink returns the link that adds a network in ZeroTier's apps.
func joinLink(id vl2.NetworkID) string {
	return "https://joinzt.com/addnetwork?nwid=" + id.String() + "&v=1"
}

func allowScript(w http.ResponseWriter) {
	w.Header().Set("Content-Security-Policy", contentPolicy+"; script-src 'self'; connect-src 'self'")
}

func (p *Portal) showPhone(w http.ResponseWriter, steps *phoneSteps, failure error) {
	allowScript(w)
	p.show(w, p.noteFailure(steps, failure), "phone.html", steps)
}

// noteFailure adds the failure of a form to its page, and returns the status of that page. failure may be nil.
func (p *Portal) noteFailure(steps *phoneSteps, failure error) int {
	status := http.StatusOK
	if failure != nil {
		why := p.public(failure)
		status, steps.Failure = why.Status, why.Text
	}
	return status
}
