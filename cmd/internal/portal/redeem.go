package portal

import (
	"errors"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

// codeOf returns the code in a request. Mail programs add punctuation to links.
func codeOf(r *http.Request) string {
	return strings.ToLower(strings.Trim(r.PathValue("code"), ".,;)> "))
}

// invitationOf returns the invitation of a request.
func (p *Portal) invitationOf(r *http.Request) (*records.Invitation, error) {
	current := p.sync(r)
	v, err := p.Admission.Invitation(codeOf(r))
	if errors.Is(err, admission.ErrUnknownCode) {
		if p.noteGuess(r); !current { // it may be newer than what this member has
			return nil, errUnavailable
		}
	}
	return v, err
}

// applicationOf returns the invitation and the device of a request.
func (p *Portal) applicationOf(r *http.Request) (*records.Invitation, vl1.Address, error) {
	v, err := p.invitationOf(r)
	if err != nil {
		return nil, 0, err
	}
	a, err := deviceOf(r)
	return v, a, err
}

// subnetsOf returns the subnets that the line of a gateway reports. They are optional, so it skips what it cannot read.
func subnetsOf(r *http.Request) (subnets []netip.Prefix) {
	for text := range strings.SplitSeq(r.PostFormValue("subnets"), ",") {
		if p, err := netip.ParsePrefix(text); err == nil && !p.IsSingleIP() {
			subnets = append(subnets, p.Masked())
		}
	}
	return subnets
}

const alsoInvited = "This device was in the network already. It now also has what this invitation gives."

// redeem lets the device of a request in, and returns a sentence about it.
func (p *Portal) redeem(r *http.Request, name string, patience time.Duration) (string, error) {
	v, a, err := p.applicationOf(r)
	if err == nil {
		who := admission.Applicant{Address: a, Name: name, From: sourceOf(r), Patience: patience, Subnets: subnetsOf(r)}
		err = p.Admission.Redeem(r.Context(), codeOf(r), who)
	}
	switch {
	case errors.Is(err, admission.ErrIsIn):
		return "This device is in the network already.", nil
	case err != nil:
		return "", err
	case !p.Admission.IsInOnlyBy(v, a):
		return alsoInvited, nil
	}
	return p.welcome(r.Context(), v.Network, a), nil
}

func (p *Portal) answerScript(w http.ResponseWriter, text string, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err != nil && !errors.Is(err, admission.ErrIsIn) {
		why := p.public(err)
		w.WriteHeader(why.Status)
		text = why.Text
	}
	_, _ = io.WriteString(w, text) // the device may have disconnected
}

func (p *Portal) checkForScript(w http.ResponseWriter, r *http.Request) {
	_, a, err := p.applicationOf(r)
	if err == nil {
		_, err = p.Admission.Check(codeOf(r), a)
	}
	p.answerScript(w, "ok", err)
}

func (p *Portal) redeemForScript(w http.ResponseWriter, r *http.Request) {
	host, _, _ := strings.Cut(r.PostFormValue("host"), ".")
	text, err := p.redeem(r, host, askingWithin)
	if err == nil {
		p.noteFormerPlanet(r)
	}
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
	if errors.Is(err, errUnavailable) && len(p.state().Members) > 1 { // only a failed download makes the command try the next member
		p.answerScript(w, "", err)
		return
	}
	if err != nil {
		p.answerScript(w, refuse(p.public(err).Text), nil)
		return
	}
	p.answerScript(w, accept(script), nil)
}

func (p *Portal) scriptOf(r *http.Request, v *records.Invitation) (*install.Invitation, error) {
	s := p.state()
	n, err := p.o.Networks.Admin().ShowNetwork(r.Context(), v.Network)
	if err != nil || s.Planet == nil {
		return nil, errUnavailable
	}
	script := &install.Invitation{World: s.Planet.World, Network: n.ID, Names: names.Setup(n)}
	script.ForeignRoots, script.MovesFrom = p.o.ForeignRoots(), v.MovesFrom
	script.Moon, script.Job = p.o.RelayMoon(), p.job()
	script.GatewayTo, script.SiteToSite, script.NoMasquerade = v.GatewayTo, v.SiteToSite, v.NoMasquerade
	script.Hops, script.Probers = gateway.AddressesFor(s, v.Network, v.GatewayTo)
	if at := p.o.Listens(); at.Addr().Is4() {
		script.TCP = at
	}
	for _, root := range s.Planet.World.Roots {
		script.Controllers = append(script.Controllers, root.Identity.Address)
	}
	for _, c := range s.Networks.Controllers() {
		script.Controllers = append(script.Controllers, c.Identity.Address)
	}
	script.NoAddresses = n.Assign == admin.Assign{}
	if old, replaces := s.Networks.Device(v.Network, v.Replaces); replaces && v.Used == 0 { // the new device gets what the old one has
		script.NoAddresses = len(old.Addresses) == 0 && (script.NoAddresses || old.NoAutoAssign)
	}
	links, err := p.Links("/i/" + codeOf(r))
	script.Links = putFirst(links, r.Host)
	return script, err
}

// showInvitation leads a person through the steps for their system.
func (p *Portal) showInvitation(w http.ResponseWriter, r *http.Request) { p.showSteps(w, r, nil) }

// showSteps shows the page of an invitation. failure is that of its form, or nil.
func (p *Portal) showSteps(w http.ResponseWriter, r *http.Request, failure error) {
	v, err := p.invitationOf(r)
	if err == nil && v.Used >= v.Uses {
		err = admission.ErrUsed
	}
	if err == nil && len(v.GatewayTo) > 0 {
		err = errOnlyLinux
	}
	var links []install.Link
	if err == nil {
		links, err = p.Links("/i/" + codeOf(r))
	}
	if err != nil {
		p.showFailure(w, err)
		return
	}
	steps := &invitationSteps{phoneSteps: p.phoneSteps(r, invitedDevice(&v.InvitationTerms), v.Network), AsksName: v.Name == ""}
	steps.Expires, links = v.Expires.Format(admission.TimeFormat), putFirst(links, r.Host)
	steps.Shell, _ = install.ShellLine(links)
	steps.PowerShell, _ = install.PowerShellLine(links)
	if isPersonal(v) {
		steps.Progress = p.progressPath(r, v, 0)
	}
	allowScript(w)
	p.show(w, p.noteFailure(steps.phoneSteps, failure), "invitation.html", steps)
}

var errOnlyLinux = &admission.Rejection{Status: http.StatusConflict, Text: install.OnlyLinux}

func (p *Portal) redeemByForm(w http.ResponseWriter, r *http.Request) {
	if v, err := p.Admission.Invitation(codeOf(r)); err == nil && len(v.GatewayTo) > 0 {
		p.showFailure(w, errOnlyLinux)
		return
	}
	text, err := p.redeem(r, r.PostFormValue("name"), typedWithin)
	switch {
	case errors.Is(err, admission.ErrUnknownCode):
		p.showFailure(w, err)
	case err != nil:
		p.showSteps(w, r, err)
	default:
		p.showRedeemed(w, r, text)
	}
}

// showRedeemed follows the device of a form if the invitation has let it in. The holder of a link learns nothing more of other devices.
func (p *Portal) showRedeemed(w http.ResponseWriter, r *http.Request, text string) {
	v, a, err := p.applicationOf(r)
	if err != nil || (v.Last != a && !p.Admission.IsInOnlyBy(v, a)) {
		p.showSuccess(w, text)
		return
	}
	p.showInvited(w, r, v, a, p.progressPath(r, v, a))
}
