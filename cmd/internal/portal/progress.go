package portal

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// The last step of an invitation's page waits until its device has confirmed a configuration with an address.

const (
	followFor   = 12 * time.Hour // after the page was opened
	followSeal  = "rootd-progress"
	mostFollows = 8 // devices that a member asks at a time; operators need the same room for their checks
)

// follower is what a page follows. It is sealed, so only a browser that has opened the invitation while it worked learns of its device.
type follower struct {
	Invitation string
	Used       int         // before the page was opened
	Device     vl1.Address `json:",omitzero"` // 0: that of the next use
	Until      time.Time
}

// isPersonal reports whether the next use of an invitation is by the person who has the page open. Any colleague may use a shared one.
func isPersonal(v *records.Invitation) bool { return v.Uses == 1 || v.Owner != "" }

func (p *Portal) progressPath(r *http.Request, v *records.Invitation, device vl1.Address) string {
	text, _ := json.Marshal(follower{v.ID(), v.Used, device, p.now().Add(followFor)}) // plain data
	return "/i/" + codeOf(r) + "/progress?of=" + base64.RawURLEncoding.EncodeToString(p.key.Seal(followSeal, text))
}

func (p *Portal) followerOf(r *http.Request, v *records.Invitation) (f follower, ok bool) {
	sealed, _ := base64.RawURLEncoding.DecodeString(r.URL.Query().Get("of")) // a part does not open
	text, err := p.key.Open(followSeal, sealed)
	ok = err == nil && json.Unmarshal(text, &f) == nil && f.Invitation == v.ID() && p.now().Before(f.Until)
	return f, ok
}

// showProgress answers with 202 while no device has used the invitation, so that the script of the page can wait for that.
func (p *Portal) showProgress(w http.ResponseWriter, r *http.Request) {
	v, err := p.invitationOf(r)
	if err != nil {
		p.showFailure(w, err)
		return
	}
	f, ok := p.followerOf(r, v)
	switch {
	case !ok:
		p.showFailure(w, reject(http.StatusGone, "This page is too old. Open the invitation again."))
	case f.Device != 0:
		p.showArrival(w, r, v, f.Device)
	case v.Used > f.Used:
		http.Redirect(w, r, p.progressPath(r, v, v.Last), http.StatusSeeOther)
	default:
		p.show(w, http.StatusAccepted, "progress.html", progress{Again: r.URL.RequestURI()})
	}
}

// progress is the page that waits for a device.
type progress struct {
	Again      string // the URL that it loads next
	Authorized bool
	NoAddress  bool
}

// showArrival ends with success only when a device that an invitation has let in can use the network.
func (p *Portal) showArrival(w http.ResponseWriter, r *http.Request, v *records.Invitation, a vl1.Address) {
	state := p.state()
	n, exists := state.Networks.Network(v.Network)
	d, known := state.Networks.Device(v.Network, a)
	if !exists || !known || !d.HasAccess(p.now().UnixMilli()) {
		p.showFailure(w, &admission.Rejection{Status: http.StatusGone, Text: "This device no longer has access. Ask for a new invitation."})
		return
	}
	page := progress{Again: p.progressPath(r, v, a), Authorized: true}
	page.NoAddress = len(n.Addresses(d)) == 0 && p.assignsAddresses(r, v)
	switch {
	case page.NoAddress || !p.confirms(r, v, a):
		p.show(w, http.StatusOK, "progress.html", page)
	case p.Admission.IsInOnlyBy(v, a):
		p.show(w, http.StatusOK, "arrived.html", p.welcome(r.Context(), v.Network, a))
	default:
		p.show(w, http.StatusOK, "arrived.html", alsoInvited)
	}
}

func (p *Portal) assignsAddresses(r *http.Request, v *records.Invitation) bool {
	n, err := p.o.Networks.Admin().ShowNetwork(r.Context(), v.Network)
	return err != nil || n.Assign != admin.Assign{}
}

func (p *Portal) confirms(r *http.Request, v *records.Invitation, a vl1.Address) bool {
	defer p.follows.Add(-1)
	return p.follows.Add(1) <= mostFollows && p.o.Networks.ConfirmsConfiguration(r.Context(), v.Network, a)
}
