package portal

import (
	"net/http"
	"slices"

	"github.com/rootd/rootd/cmd/internal/admission"
)

// maxFlows is the number of sign-ins that one browser can have open, in as many tabs.
const maxFlows = 5

// flows is the cookie of the open sign-ins. The previous release reads only the last one.
type flows struct {
	admission.Flow
	Earlier []admission.Flow `json:",omitempty"`
}

// openFlows returns the open sign-ins of a browser, the oldest first.
func (p *Portal) openFlows(r *http.Request) []admission.Flow {
	var stored flows
	if !p.readCookie(r, flowCookie, &stored) {
		return nil
	}
	return append(stored.Earlier, stored.Flow)
}

func (p *Portal) setFlows(w http.ResponseWriter, all []admission.Flow) {
	if len(all) == 0 {
		p.dropCookie(w, flowCookie)
		return
	}
	last := len(all) - 1
	p.setCookie(w, flowCookie, flows{all[last], all[max(0, len(all)-maxFlows):last]})
}

// takeFlow returns the sign-in from which a browser comes back, or nil. It removes it from the cookie.
func (p *Portal) takeFlow(w http.ResponseWriter, r *http.Request) *admission.Flow {
	all := p.openFlows(r)
	i := slices.IndexFunc(all, func(f admission.Flow) bool { return f.State == r.URL.Query().Get("state") })
	if i < 0 {
		return nil
	}
	found := all[i]
	p.setFlows(w, slices.Delete(all, i, i+1))
	return &found
}
