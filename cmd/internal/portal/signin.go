package portal

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/controller"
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
		if p.sync(r); p.signIn.Now().Provider == nil || !p.cameByName(r) {
			http.NotFound(w, r)
			return
		}
		page(w, r)
	}
}

// showDevice asks for a confirmation. Whoever gets a person to open the link of his own device gets in under their name.
func (p *Portal) showDevice(w http.ResponseWriter, r *http.Request) {
	s := p.state()
	id, a, err := p.deviceOfToken(s, r.PathValue("token"))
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
	f := newFlow()
	f.Token, f.Name, f.Console = r.PathValue("token"), cleanName(r.PostFormValue("name")), r.PostFormValue("for") == "console"
	if _, _, err := p.deviceOfToken(p.state(), f.Token); f.Token != "" && err != nil {
		p.noteGuess(r)
		p.showFailure(w, err)
		return
	}
	rp, err := p.relyingParty(r.Context())
	if err != nil {
		p.showProviderFailure(w, err)
		return
	}
	p.setCookie(w, flowCookie, f)
	http.Redirect(w, r, rp.url(f), http.StatusSeeOther)
}

func (p *Portal) showProviderFailure(w http.ResponseWriter, err error) {
	p.o.Logger.Warn("a sign-in has failed at the provider", "error", fmt.Sprintf("%.300v", err))
	p.showFailure(w, &rejection{http.StatusBadGateway, "The provider has not confirmed who you are. Try again; the log of the server has the cause."})
}

// finishSignIn takes the browser back from the provider.
func (p *Portal) finishSignIn(w http.ResponseWriter, r *http.Request) {
	f, query := new(flow), r.URL.Query()
	if !p.readCookie(r, flowCookie, f) || query.Get("state") != f.State {
		p.noteGuess(r)
		p.showFailure(w, &rejection{http.StatusBadRequest, "This sign-in was begun in another browser, or too long ago. Begin again."})
		return
	}
	p.dropCookie(w, flowCookie)
	rp, err := p.relyingParty(r.Context())
	var who *person
	if query.Has("error") {
		err = fmt.Errorf("%q: %q", query.Get("error"), query.Get("error_description"))
	} else if err == nil {
		who, err = rp.identify(r.Context(), f, query.Get("code"), p.now())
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

func (p *Portal) admitByToken(w http.ResponseWriter, r *http.Request, who *person, f *flow) {
	id, a, err := p.deviceOfToken(p.state(), f.Token)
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
func (p *Portal) signedIn(r *http.Request) *person {
	who := new(person)
	if provider := p.signIn.Now().Provider; provider == nil || !p.readCookie(r, personCookie, who) || who.Issuer != provider.Issuer {
		return nil
	}
	return who
}

// showPhoneSignIn is for the apps, which cannot show the page of their device.
func (p *Portal) showPhoneSignIn(w http.ResponseWriter, r *http.Request) { p.showPhoneFor(w, r, nil) }

func (p *Portal) showPhoneFor(w http.ResponseWriter, r *http.Request, failure error) {
	who, s := p.signedIn(r), p.state()
	if who == nil || p.now().Sub(who.At) > phoneWithin {
		p.show(w, http.StatusUnauthorized, "begin.html", "phone")
		return
	}
	var open []vl2.NetworkID
	c := p.signIn.In(s)
	for i := range c.Networks {
		if _, err := c.policyFor(s, c.Networks[i].Network, who); err == nil {
			open = append(open, c.Networks[i].Network)
		}
	}
	if len(open) == 0 {
		p.dropCookie(w, personCookie)
		p.showFailure(w, &rejection{http.StatusForbidden, who.Name + " may join no network. Ask an operator."})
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
		if err = p.admitFor(r, who, id, a, cleanName(r.PostFormValue("name"))); err == nil {
			p.showSuccess(w, p.welcome(r.Context(), id, a))
			return
		}
	}
	p.showPhoneFor(w, r, err)
}

// policyFor returns the policy of a network if it lets a person in.
func (c *signInSettings) policyFor(s *fsm.State, id vl2.NetworkID, who *person) (*policy, error) {
	rules := c.policyOf(s, id)
	if rules == nil || !rules.allows(who) || slices.Contains(c.Barred, who.Name) {
		why := who.Name + " may not join this network. Ask an operator."
		if who.Email == "" {
			why += " The provider has not confirmed your e-mail address."
		}
		return nil, &rejection{http.StatusForbidden, why}
	}
	return rules, nil
}

// admitFor lets a device in for a person, or renews the access of one that is theirs.
func (p *Portal) admitFor(r *http.Request, who *person, id vl2.NetworkID, a vl1.Address, name string) error {
	if _, err := p.signIn.Now().policyFor(p.state(), id, who); err != nil {
		return err
	}
	if err := p.awaitAsking(r.Context(), id, a, typedWithin); err != nil {
		return err
	}
	attempt := &admin.Attempt{By: who.Name, What: fmt.Sprintf("device %s signed in to network %s, from %s", a, id, sourceOf(r))}
	err := p.signIn.Edit(admin.WithAttempt(r.Context(), attempt), "sign in", func(s *fsm.State, c *signInSettings) ([]fsm.Command, error) {
		rules, err := c.policyFor(s, id, who)
		if err != nil {
			return nil, err
		}
		d, err := p.admissible(s, id, a)
		switch {
		case d == nil:
			return nil, err
		case d.Owner != who.Name && (d.Owner != "" || errors.Is(err, errIsIn)):
			return nil, &rejection{http.StatusForbidden, "This device belongs to somebody else, or is in the network without a sign-in."}
		case errors.Is(err, errIsIn) && d.Until == 0: // an operator has exempted it
			return nil, nil
		}
		terms := &controller.Admission{Name: name, For: seconds(rules.ForSeconds), Owner: who.Name}
		terms.Tags, terms.Untag = rules.tagsOf(who)
		return []fsm.Command{p.o.Networks.Admit(s, d, terms)}, nil
	})
	if err == nil {
		p.Admitted.Add(1)
	}
	return err
}
