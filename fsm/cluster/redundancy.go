package cluster

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// Redundancy returns how many members may fail now. It returns nil for a single member.
func (m *Membership) Redundancy(state *fsm.State) *admin.Redundancy {
	return redundancyOf(state, m.statuses(state))
}

func redundancyOf(state *fsm.State, statusOf func(table.MemberID) fsm.Status) *admin.Redundancy {
	if len(state.Members) < 2 {
		return nil
	}
	voters := voterIDs(state)
	r := &admin.Redundancy{Servers: len(state.Members), VotersNeeded: len(voters)/2 + 1, Reached: []string{}}
	isPublic := hasPublicMember(state)
	serves := func(e netip.AddrPort) bool { return state.Lists(e.Addr()) && !(isPublic && isPrivate(e)) }
	for i := range state.Members {
		m := &state.Members[i]
		if statusOf(m.ID) != fsm.StatusUp {
			continue
		}
		if slices.Contains(voters, m.ID) {
			r.VotersUp++
		}
		if slices.ContainsFunc(reachedEndpoints(state, m), serves) {
			r.Reached = append(r.Reached, m.Name)
		}
	}
	r.MayFail = max(0, min(r.VotersUp-r.VotersNeeded, len(r.Reached)-1))
	return r
}

// hasPublicMember reports whether the root is meant for devices in the internet. Otherwise private endpoints are as good as any.
func hasPublicMember(state *fsm.State) bool {
	return slices.ContainsFunc(state.Members, func(m fsm.Member) bool {
		return slices.ContainsFunc(m.Endpoints, func(e netip.AddrPort) bool { return datadir.IsPublic(e.Addr()) })
	})
}

// isPrivate reports whether only devices of one site or provider can reach an endpoint.
func isPrivate(e netip.AddrPort) bool {
	return e.Addr().IsGlobalUnicast() && !datadir.IsPublic(e.Addr())
}

// privateEndpointProblems returns a problem if devices in the internet reach other members, but cannot reach this one.
func privateEndpointProblems(state *fsm.State, m *fsm.Member) []problem.Problem {
	hasOther := slices.ContainsFunc(m.Endpoints, func(e netip.AddrPort) bool { return !isPrivate(e) })
	if len(m.Endpoints) == 0 || hasOther || !hasPublicMember(state) {
		return nil
	}
	return []problem.Problem{problem.EndpointPrivate.Newf(m.Name,
		"server %s has only private endpoints, such as %s, so devices in the internet cannot fail over to it: "+
			"set endpoints to its public address, and restart it", m.Name, m.Endpoints[0])}
}
