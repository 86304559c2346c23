package daemon

import (
	"encoding/json"
	"net"
	"net/http"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// targetGroup is an element of the answer to Prometheus' service discovery by HTTP.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// serveTargets tells Prometheus where the metrics of all members are. port is that of this member's metrics.
func serveTargets(view *fsm.View, self table.MemberID, port string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		state := view.State()
		if !state.Cluster.Bootstrapped() { // Prometheus keeps its targets after an error, but would forget them after an empty list
			http.Error(w, "this server has not caught up with the cluster yet", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(targetsOf(state, self, r.Host, port)) // fails only if Prometheus has gone
	}
}

// targetsOf lists each member at the host of its cluster address. Members that are down stay in the list, so that alerts see them.
// The only member is listed at the address that was asked, which works also if the metrics listen on loopback.
func targetsOf(state *fsm.State, self table.MemberID, asked, port string) []targetGroup {
	groups := []targetGroup{}
	for i := range state.Members {
		m := &state.Members[i]
		target := asked
		if len(state.Members) > 1 || m.ID != self {
			host, _, err := net.SplitHostPort(m.Address)
			if err != nil {
				continue
			}
			target = net.JoinHostPort(host, port)
		}
		// Not "member": the metrics of the link use that label for the other side.
		groups = append(groups, targetGroup{[]string{target}, map[string]string{"root": state.Cluster.Root.Address.String(), "name": m.Name}})
	}
	return groups
}
