package portal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

var (
	errUnknownCode = &rejection{http.StatusNotFound, "There is no such invitation. Was all of it copied, without a mistake?"}
	errUsed        = &rejection{http.StatusGone, "This invitation is used up: ask for a new one."}
)

// codeOf returns the code in a request. Mail programs add punctuation to links.
func codeOf(r *http.Request) string {
	return strings.ToLower(strings.Trim(r.PathValue("code"), ".,;)> "))
}

// usable returns the index of an invitation that has neither expired nor been revoked. It may be used up: its devices can run it again.
func (p *Portal) usable(s *fsm.State, all []invitation, hash string) (int, error) {
	i := slices.IndexFunc(all, func(v invitation) bool { return v.Hash == hash })
	switch {
	case i < 0:
		return 0, errUnknownCode
	case all[i].Revoked:
		return 0, &rejection{http.StatusGone, "This invitation was revoked."}
	case !p.now().Before(all[i].Expires):
		return 0, &rejection{http.StatusGone, fmt.Sprintf("This invitation expired at %s: ask for a new one.", all[i].Expires.Format(timeFormat))}
	case !all[i].Network.existsIn(s):
		return 0, &rejection{http.StatusGone, "The network of this invitation was deleted."}
	}
	return i, nil
}

// invitationOf returns the invitation of a request.
func (p *Portal) invitationOf(r *http.Request) (*invitation, error) {
	current, s, hash := p.sync(r), p.state(), hashOf(codeOf(r))
	all := *p.shardOf(hash).In(s)
	i, err := p.usable(s, all, hash)
	if errors.Is(err, errUnknownCode) {
		if p.noteGuess(r); !current { // it may be newer than what this member has
			return nil, errUnavailable
		}
	}
	if err != nil {
		return nil, err
	}
	return &all[i], nil
}

// check returns why an invitation will not let the device of a request in, or [errIsIn].
func (p *Portal) check(r *http.Request) (*invitation, vl1.Address, error) {
	v, err := p.invitationOf(r)
	if err != nil {
		return nil, 0, err
	}
	a, err := deviceOf(r)
	if err == nil {
		_, err = p.admissible(p.state(), v.Network.ID, a)
	}
	if err == nil && v.Used >= v.Uses {
		err = errUsed
	}
	return v, a, err
}

// redeem lets the device of a request in, and returns a sentence about it. A device that is in already uses nothing up, so a request whose
// answer was lost can be repeated.
func (p *Portal) redeem(r *http.Request, name string, patience time.Duration) (string, error) {
	v, a, err := p.check(r)
	if errors.Is(err, errIsIn) { // by this member's view; the others may have shut it out
		if err := p.o.Cluster.Confirm(r.Context(), "let a device in"); err != nil {
			return "", err
		}
		v, a, err = p.check(r)
	}
	if errors.Is(err, errIsIn) && v.Used >= v.Uses && v.Last != a { // whoever has a spent invitation learns no more
		return "This device is in the network already.", nil
	}
	if err == nil {
		err = p.awaitAsking(r.Context(), v.Network.ID, a, patience)
	}
	if err == nil {
		attempt := &admin.Attempt{By: "invitation " + v.id(), What: fmt.Sprintf("device %s let into network %s, from %s", a, v.Network.ID, sourceOf(r))}
		err = p.shardOf(v.Hash).Edit(admin.WithAttempt(r.Context(), attempt), "redeem invitation "+v.id(), p.use(v.Hash, a, cleanName(name)))
		if err == nil {
			p.Admitted.Add(1)
		}
	}
	if err != nil && !errors.Is(err, errIsIn) {
		return "", err
	}
	return p.welcome(r.Context(), v.Network.ID, a), nil
}

// use returns the edit that counts a use of an invitation, and admits its device.
func (p *Portal) use(hash string, a vl1.Address, name string) func(*fsm.State, *[]invitation) ([]fsm.Command, error) {
	return func(s *fsm.State, all *[]invitation) ([]fsm.Command, error) {
		i, err := p.usable(s, *all, hash)
		if err != nil {
			return nil, err
		}
		v := &(*all)[i]
		d, err := p.admissible(s, v.Network.ID, a)
		if err != nil {
			return nil, err
		}
		if v.Used++; v.Used > v.Uses {
			return nil, errUsed
		}
		v.Last = a
		terms := &controller.Admission{Name: cmp.Or(v.Name, name), Tags: v.Tags, For: seconds(v.ForSeconds), Ephemeral: v.Ephemeral}
		return []fsm.Command{p.o.Networks.Admit(s, d, terms)}, nil
	}
}

func (p *Portal) answerScript(w http.ResponseWriter, text string, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err != nil && !errors.Is(err, errIsIn) {
		why := p.public(err)
		w.WriteHeader(why.status)
		text = why.text
	}
	_, _ = io.WriteString(w, text) // the device may have disconnected
}

func (p *Portal) checkForScript(w http.ResponseWriter, r *http.Request) {
	_, _, err := p.check(r)
	p.answerScript(w, "ok", err)
}

func (p *Portal) redeemForScript(w http.ResponseWriter, r *http.Request) {
	host, _, _ := strings.Cut(r.PostFormValue("host"), ".")
	text, err := p.redeem(r, host, askingWithin)
	p.answerScript(w, text, err)
}

// sendScript sends a refusal as a script, too, and with status 200: otherwise curl would hide the cause.
func (p *Portal) sendScript(w http.ResponseWriter, r *http.Request) {
	accept, refuse := (*install.Invitation).Shell, install.RefusingShell
	if form := r.PathValue("form"); form == "ps1" {
		accept, refuse = (*install.Invitation).PowerShell, install.RefusingPowerShell
	} else if form != "sh" {
		http.NotFound(w, r)
		return
	}
	v, err := p.invitationOf(r)
	var script *install.Invitation
	if err == nil {
		script, err = p.scriptOf(r, v)
	}
	if err != nil {
		p.answerScript(w, refuse(p.public(err).text), nil)
		return
	}
	p.answerScript(w, accept(script), nil)
}

func (p *Portal) scriptOf(r *http.Request, v *invitation) (*install.Invitation, error) {
	s := p.state()
	n, err := p.o.Networks.ShowNetwork(r.Context(), v.Network.ID)
	if err != nil || s.Planet == nil {
		return nil, errUnavailable
	}
	script := &install.Invitation{Planet: install.Planet{World: s.Planet.World}, Network: n.ID, Names: names.Setup(n)}
	script.ForeignRoots = p.o.ForeignRoots()
	if at := p.o.Listens(); at.Addr().Is4() {
		script.TCP = at
	}
	for _, root := range s.Planet.World.Roots {
		script.Controllers = append(script.Controllers, root.Identity.Address)
	}
	for _, c := range s.Networks.Controllers() {
		script.Controllers = append(script.Controllers, c.Identity.Address)
	}
	script.Links, err = p.links("/i/" + codeOf(r))
	return script, err
}

// showInvitation leads a phone through its steps.
func (p *Portal) showInvitation(w http.ResponseWriter, r *http.Request) { p.showSteps(w, r, nil) }

// showSteps shows the page of an invitation. failure is that of its form, or nil.
func (p *Portal) showSteps(w http.ResponseWriter, r *http.Request, failure error) {
	v, err := p.invitationOf(r)
	if err == nil && v.Used >= v.Uses {
		err = errUsed
	}
	var links []install.Link
	if err == nil {
		links, err = p.links("/i/" + codeOf(r))
	}
	if err != nil {
		p.showFailure(w, err)
		return
	}
	steps := p.phoneSteps(r, v.Network.ID)
	steps.AsksName, steps.Link = v.Name == "", &links[0]
	p.showPhone(w, steps, failure)
}

func (p *Portal) redeemByForm(w http.ResponseWriter, r *http.Request) {
	text, err := p.redeem(r, r.PostFormValue("name"), typedWithin)
	switch {
	case errors.Is(err, errUnknownCode):
		p.showFailure(w, err)
	case err != nil:
		p.showSteps(w, r, err)
	default:
		p.showSuccess(w, text)
	}
}
