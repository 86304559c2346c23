package portal

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// phoneWithin is how long after a sign-in a person can add phones. The provider may have disabled them since.
const phoneWithin = 30 * time.Minute

// cameByName reports whether a request is for the name of the pages. A proxy serves nothing else, whatever it says.
func (p *Portal) cameByName(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	return r.TLS == nil || p.isNamed(host)
}

// ifSignIn hides a page unless sign-in is on.
func (p *Portal) ifSignIn(page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if p.sync(r); p.Admission.Provider() == nil || !p.cameByName(r) {
			http.NotFound(w, r)
			return
		}
		page(w, r)
	}
}

// showDevice asks for a confirmation. Whoever gets a person to open the link of his own device gets in under their name.
func (p *Portal) showDevice(w http.ResponseWriter, r *http.Request) {
	s := p.state()
	id, a, err := p.Admission.DeviceOfToken(s, r.PathValue("token"))
	if err != nil {
		p.noteGuess(r)
		p.showFailure(w, err)
		return
	}
	var peer table.Record
	s.Peer(a, &peer)
	d, _ := s.Networks.Device(id, a)
	browser := sourceOf(r).Unmap()
	from := cmp.Or(peer.V4.Addr(), peer.V6.Addr())
	if browser.Is6() {
		from = cmp.Or(peer.V6.Addr(), from)
	}
	p.show(w, http.StatusOK, "device.html", struct {
		Network namedNetwork
		Device  *network.Device
		From    netip.Addr
		Here    bool
	}{p.named(id), d, from, from == browser})
}

// beginSignIn sends the browser to the provider.
func (p *Portal) beginSignIn(w http.ResponseWriter, r *http.Request) {
	f := admission.NewFlow()
	f.Token, f.Name, f.Console = r.PathValue("token"), admission.CleanName(r.PostFormValue("name")), r.PostFormValue("for") == "console"
	if _, _, err := p.Admission.DeviceOfToken(p.state(), f.Token); f.Token != "" && err != nil {
		p.noteGuess(r)
		p.showFailure(w, err)
		return
	}
	providerURL, err := p.Admission.ProviderURL(r.Context(), f)
	if err != nil {
		p.showProviderFailure(w, err)
		return
	}
	p.setCookie(w, flowCookie, f)
	http.Redirect(w, r, providerURL, http.StatusSeeOther)
}

func (p *Portal) showProviderFailure(w http.ResponseWriter, err error) {
	p.o.Logger.Warn("a sign-in has failed at the provider", "error", fmt.Sprintf("%.300v", err))
	p.showFailure(w, reject(http.StatusBadGateway, "The provider has not confirmed who you are. Try again; the log of the server has the cause."))
}

// finishSignIn takes the browser back from the provider.
func (p *Portal) finishSignIn(w http.ResponseWriter, r *http.Request) {
	f, query := new(admission.Flow), r.URL.Query()
	if !p.readCookie(r, flowCookie, f) || query.Get("state") != f.State {
		p.noteGuess(r)
		p.showFailure(w, reject(http.StatusBadRequest, "This sign-in was begun in another browser, or too long ago. Begin again."))
		return
	}
	p.dropCookie(w, flowCookie)
	var who *admission.Person
	var err error
	if query.Has("error") {
		err = fmt.Errorf("%q: %q", query.Get("error"), query.Get("error_description"))
	} else {
		who, err = p.Admission.Identify(r.Context(), f, query.Get("code"))
	}
	switch {
	case err != nil:
		p.showProviderFailure(w, err)
	case f.Token != "":
		p.admitByToken(w, r, who, f)
	case f.Console:
		p.setCookie(w, personCookie, who)
		p.o.Logger.Info("login to the console", "name", who.Name, "source", sourceOf(r).String())
		http.Redirect(w, r, "/", http.StatusSeeOther)
	default:
		p.setCookie(w, personCookie, who)
		http.Redirect(w, r, "/signin", http.StatusSeeOther)
	}
}

func (p *Portal) admitByToken(w http.ResponseWriter, r *http.Request, who *admission.Person, f *admission.Flow) {
	id, a, err := p.Admission.DeviceOfToken(p.state(), f.Token)
	if err == nil {
		err = p.admitFor(r, who, id, a, f.Name)
	}
	if err != nil {
		p.showFailure(w, err)
		return
	}
	p.showSuccess(w, p.welcome(r.Context(), id, a))
}

// signedIn returns the person of a request, or nil.
func (p *Portal) signedIn(r *http.Request) *admission.Person {
	who := new(admission.Person)
	if provider := p.Admission.Provider(); provider == nil || !p.readCookie(r, personCookie, who) || who.Issuer != provider.Issuer {
		return nil
	}
	return who
}

// showPhoneSignIn is for the apps, which cannot show the page of their device.
func (p *Portal) showPhoneSignIn(w http.ResponseWriter, r *http.Request) { p.showPhoneFor(w, r, nil) }

func (p *Portal) showPhoneFor(w http.ResponseWriter, r *http.Request, failure error) {
	who := p.signedIn(r)
	if who == nil || p.now().Sub(who.At) > phoneWithin {
		p.show(w, http.StatusUnauthorized, "begin.html", "phone")
		return
	}
	open := p.Admission.NetworksFor(who)
	if len(open) == 0 {
		p.dropCookie(w, personCookie)
		p.showFailure(w, reject(http.StatusForbidden, who.Name+" may join no network. Ask an operator."))
		return
	}
	steps := p.phoneSteps(r, open...)
	steps.Action, steps.Person = "/signin/phone", who.Name
	p.showPhone(w, steps, failure)
}

func (p *Portal) admitPhone(w http.ResponseWriter, r *http.Request) {
	who := p.signedIn(r)
	id, _ := vl2.ParseNetworkID(r.PostFormValue("network")) // network 0 has no policy
	a, err := deviceOf(r)
	if who != nil && p.now().Sub(who.At) <= phoneWithin && err == nil {
		if err = p.admitFor(r, who, id, a, r.PostFormValue("name")); err == nil {
			p.showSuccess(w, p.welcome(r.Context(), id, a))
			return
		}
	}
	p.showPhoneFor(w, r, err)
}

// admitFor lets a device in for a person.
func (p *Portal) admitFor(r *http.Request, who *admission.Person, id vl2.NetworkID, a vl1.Address, name string) error {
	return p.Admission.SignIn(r.Context(), who, id, admission.Applicant{Address: a, Name: name, From: sourceOf(r), Patience: typedWithin})
}
