package portal

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/portal/arrivals"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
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
	p.sendToProvider(w, r, f)
}

// beginTrial begins the sign-in of rootctl sign-in test.
func (p *Portal) beginTrial(w http.ResponseWriter, r *http.Request) {
	f := admission.NewFlow()
	f.Trial = r.PathValue("trial")
	if err := p.Admission.CheckTrial(f.Trial); err != nil {
		p.noteGuess(r)
		p.showFailure(w, err)
		return
	}
	p.sendToProvider(w, r, f)
}

func (p *Portal) sendToProvider(w http.ResponseWriter, r *http.Request, f *admission.Flow) {
	providerURL, err := p.Admission.ProviderURL(r.Context(), f)
	if err != nil {
		p.finishFlow(w, r, f, nil, err)
		return
	}
	p.setFlows(w, append(p.openFlows(r), *f))
	http.Redirect(w, r, providerURL, http.StatusSeeOther)
}

// finishSignIn takes the browser back from the provider.
func (p *Portal) finishSignIn(w http.ResponseWriter, r *http.Request) {
	f, query := p.takeFlow(w, r), r.URL.Query()
	switch {
	case f == nil:
		p.noteGuess(r)
		p.showFailure(w, reject(http.StatusBadRequest, "This sign-in was begun in another browser, or too long ago. Begin again."))
	case query.Has("error"):
		p.finishFlow(w, r, f, nil, fmt.Errorf("%q: %q", query.Get("error"), query.Get("error_description")))
	default:
		who, err := p.Admission.Identify(r.Context(), f, query.Get("code"))
		p.finishFlow(w, r, f, who, err)
	}
}

var errNotConfirmed = reject(http.StatusBadGateway, "The provider has not confirmed who you are. Try again; an operator can see the cause.")

// finishFlow does what a sign-in was begun for. failure is why the provider has confirmed nobody, or nil.
func (p *Portal) finishFlow(w http.ResponseWriter, r *http.Request, f *admission.Flow, who *admission.Person, failure error) {
	ctx := r.Context()
	if f.Trial != "" {
		p.finishTrial(w, r, f, who, failure)
		return
	}
	if failure != nil {
		p.Admission.NoteFailure(ctx, failure)
		p.showFailure(w, errNotConfirmed)
		return
	}
	// Operators need the console most when the quorum is lost.
	if err := p.Admission.Arrive(ctx, who); err != nil && !(f.Console && errors.Is(err, admin.ErrUnavailable)) {
		p.showFailure(w, err)
		return
	}
	switch {
	case f.Token != "":
		p.admitByToken(w, r, who, f)
	case f.Console && p.Admission.RightsOf(who) == nil:
		p.Admission.NoteRefusal(ctx, who, "the console")
		p.showFailure(w, noRole(who))
	case f.Console:
		p.setCookie(w, personCookie, who)
		p.o.Cluster.Record(ctx, who.Name, fmt.Sprintf("log in to the console, from %s", sourceOf(r)))
		http.Redirect(w, r, "/", http.StatusSeeOther)
	case len(p.Admission.NetworksFor(who)) == 0:
		p.Admission.NoteRefusal(ctx, who, "any network")
		p.showFailure(w, noNetwork(who))
	default:
		p.setCookie(w, personCookie, who)
		http.Redirect(w, r, "/signin", http.StatusSeeOther)
	}
}

func noRole(who *admission.Person) error {
	return reject(http.StatusForbidden, who.Name+" is in no group that has a role in the console.")
}

func noNetwork(who *admission.Person) error {
	return reject(http.StatusForbidden, who.Name+" may join no network. Ask an operator.")
}

func (p *Portal) finishTrial(w http.ResponseWriter, r *http.Request, f *admission.Flow, who *admission.Person, failure error) {
	if err := p.Admission.FinishTrial(r.Context(), f.Trial, who, failure); err != nil {
		p.showFailure(w, err)
		return
	}
	p.show(w, http.StatusOK, "message.html", message{"The test is over", "rootctl shows its result. Nobody was let in.", ""})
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
	if !p.readCookie(r, personCookie, who) {
		return nil
	}
	return p.Admission.Resume(who)
}

// accessOf tells its owner until when a device is in.
func accessOf(d *network.Device) string {
	switch {
	case !d.Authorized:
		return "not signed in"
	case d.Until == 0:
		return "active"
	}
	return "active until " + time.UnixMilli(d.Until).UTC().Format(admission.TimeFormat)
}

// showPhoneSignIn is for the apps, which cannot show the page of their device. It also renews a device before its access ends.
func (p *Portal) showPhoneSignIn(w http.ResponseWriter, r *http.Request) { p.showPhoneFor(w, r, nil) }

func (p *Portal) showPhoneFor(w http.ResponseWriter, r *http.Request, failure error) {
	who := p.signedIn(r)
	if who == nil || p.now().Sub(who.At) > phoneWithin {
		p.show(w, http.StatusUnauthorized, "begin.html", beginPage{For: "phone"})
		return
	}
	open := p.Admission.NetworksFor(who)
	if len(open) == 0 {
		p.dropCookie(w, personCookie)
		p.showFailure(w, noNetwork(who))
		return
	}
	steps := p.phoneSteps(r, admin.Device{Owner: who.Name}, open...)
	steps.Page, steps.Action, steps.Person = "/signin", "/signin/phone", who.Name
	for _, d := range p.Admission.DevicesOf(who, open) {
		steps.Own = append(steps.Own, ownDevice{p.named(d.Network), d, accessOf(d)})
	}
	p.showPhone(w, steps, failure)
}

func (p *Portal) admitPhone(w http.ResponseWriter, r *http.Request) {
	who := p.signedIn(r)
	id, _ := vl2.ParseNetworkID(r.PostFormValue("network")) // network 0 has no policy
	a, err := deviceOf(r)
	if who != nil && p.now().Sub(who.At) <= phoneWithin && err == nil {
		device := arrivals.Device{Network: id, Address: a}
		isRenewal := p.hasAccess(device)
		switch err = p.admitFor(r, who, id, a, r.PostFormValue("name")); {
		case err == nil && isRenewal:
			p.showSuccess(w, p.welcome(r.Context(), id, a))
			return
		case err == nil:
			p.showArrival(w, r, device, progress{Again: "/signin" + p.progressQuery(follower{Network: id, Device: a}, r)})
			return
		}
	}
	p.showPhoneFor(w, r, err)
}

// admitFor lets a device in for a person.
func (p *Portal) admitFor(r *http.Request, who *admission.Person, id vl2.NetworkID, a vl1.Address, name string) error {
	return p.Admission.SignIn(r.Context(), who, id, admission.Applicant{Address: a, Name: name, From: sourceOf(r), Patience: typedWithin})
}
