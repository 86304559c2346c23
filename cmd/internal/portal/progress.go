package portal

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/portal/arrivals"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The last step of an invitation or of a phone's sign-in waits until the device has been reached: see package arrivals.

const (
	followFor  = 12 * time.Hour // after the page was opened
	followSeal = "rootd-progress"
	// arrivalAuthor is the author of the records about devices that reach nothing, in the audit log.
	arrivalAuthor = "the check of new devices"
)

// follower is what a page follows. It is sealed, so only a browser that has opened the invitation while it worked learns of its device.
type follower struct {
	Invitation string
	Used       int           // before the page was opened
	Network    vl2.NetworkID `json:",omitzero"` // of a sign-in, which has no invitation
	Device     vl1.Address   `json:",omitzero"` // 0: that of the next use
	Until      time.Time
}

// isPersonal reports whether the next use of an invitation is by the person who has the page open. Any colleague may use a shared one.
func isPersonal(v *records.Invitation) bool { return v.Uses == 1 || v.Owner != "" }

func (p *Portal) progressPath(r *http.Request, v *records.Invitation, device vl1.Address) string {
	return "/i/" + codeOf(r) + p.progressQuery(follower{Invitation: v.ID(), Used: v.Used, Device: device}, r)
}

func (p *Portal) progressQuery(f follower, r *http.Request) string {
	f.Until = p.now().Add(followFor)
	text, _ := json.Marshal(f) // plain data
	return "/progress?of=" + base64.RawURLEncoding.EncodeToString(p.key.Seal(followSeal, text)) + "&for=" + systemOf(r).ID
}

// followerOf opens the follower of a request. invitation is "" for a sign-in.
func (p *Portal) followerOf(r *http.Request, invitation string) (f follower, ok bool) {
	sealed, _ := base64.RawURLEncoding.DecodeString(r.URL.Query().Get("of")) // a part does not open
	text, err := p.key.Open(followSeal, sealed)
	ok = err == nil && json.Unmarshal(text, &f) == nil && f.Invitation == invitation && p.now().Before(f.Until)
	return f, ok
}

// showProgress answers with 202 while no device has used the invitation, so that the script of the page can wait for that.
func (p *Portal) showProgress(w http.ResponseWriter, r *http.Request) {
	v, err := p.invitationOf(r)
	if err != nil {
		p.showFailure(w, err)
		return
	}
	f, ok := p.followerOf(r, v.ID())
	switch {
	case !ok:
		p.showFailure(w, reject(http.StatusGone, "This page is too old. Open the invitation again."))
	case f.Device != 0:
		p.showInvited(w, r, v, f.Device, r.URL.RequestURI())
	case v.Used > f.Used:
		http.Redirect(w, r, p.progressPath(r, v, v.Last), http.StatusSeeOther)
	default:
		p.show(w, http.StatusAccepted, "progress.html", progress{Again: r.URL.RequestURI()})
	}
}

func (p *Portal) showSignInProgress(w http.ResponseWriter, r *http.Request) {
	f, ok := p.followerOf(r, "")
	if !ok {
		p.showFailure(w, reject(http.StatusGone, "This page is too old. Sign in again."))
		return
	}
	p.sync(r)
	p.showArrival(w, r, arrivals.Device{Network: f.Network, Address: f.Device}, progress{Again: r.URL.RequestURI()})
}

// progress is the page that waits for a device. It names no other device, because the holder of a link may be a guest.
type progress struct {
	arrivals.Result
	Again      string // the URL that it loads next
	Authorized bool
	Welcome    string
	IsPhone    bool
}

func (p *Portal) showInvited(w http.ResponseWriter, r *http.Request, v *records.Invitation, a vl1.Address, again string) {
	page := progress{Again: again}
	if !p.Admission.IsInOnlyBy(v, a) {
		page.Welcome = alsoInvited
	}
	p.showArrival(w, r, arrivals.Device{Network: v.Network, Address: a}, page)
}

// showArrival ends with success only when a check has shown that the device can use the network.
func (p *Portal) showArrival(w http.ResponseWriter, r *http.Request, d arrivals.Device, page progress) {
	if !p.hasAccess(d) {
		p.showFailure(w, &admission.Rejection{Status: http.StatusGone, Text: "This device no longer has access. Ask for a new invitation."})
		return
	}
	page.Result, page.Authorized, page.IsPhone = p.arrivals.Follow(d), true, systemOf(r).IsPhone
	if !page.IsIn() {
		allowScript(w)
		p.show(w, http.StatusOK, "progress.html", page)
		return
	}
	if page.Welcome == "" {
		page.Welcome = p.welcome(r.Context(), d.Network, d.Address)
	}
	p.show(w, http.StatusOK, "arrived.html", page)
}

func (p *Portal) hasAccess(d arrivals.Device) bool {
	device, known := p.state().Networks.Device(d.Network, d.Address)
	return known && device.HasAccess(p.now().UnixMilli())
}

func (p *Portal) describeArrival(r *arrivals.Result) string {
	const text = "%s has joined %s, but reaches nothing: %s"
	return fmt.Sprintf(text, p.state().Networks.DeviceOrEmpty(r.Network, r.Address).Label(), p.named(r.Network).Name, r.Finding)
}

func (p *Portal) reportArrival(ctx context.Context, r *arrivals.Result) {
	p.o.Cluster.Record(ctx, arrivalAuthor, p.describeArrival(r))
}

func (p *Portal) arrivalProblems() (all []problem.Problem) {
	for _, r := range p.arrivals.Failures() {
		all = append(all, problem.DeviceReachesNothing.New(r.Network.String()+"/"+r.Address.String(), p.describeArrival(&r)))
	}
	return all
}
