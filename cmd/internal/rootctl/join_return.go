package rootctl

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/join"
)

// formerName returns the name of the member that had the endpoints of this machine, or "". The host name of a container may change.
func formerName(p *join.Plan, endpoints []netip.AddrPort) string {
	if p.ReturnsAs != "" {
		return p.ReturnsAs
	}
	for _, m := range p.Members {
		if slices.ContainsFunc(endpoints, func(e netip.AddrPort) bool { return slices.Contains(m.Endpoints, e) }) {
			return m.Name
		}
	}
	return ""
}
