package rootctl

import (
	"net/netip"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// withClones adds to the state of a device or a peer that two machines use its identity.
func withClones(state string, sources []netip.Addr) string {
	if len(sources) == 0 {
		return state
	}
	return state + ", cloned"
}

// cloneNotes are the lines below a list that explain [withClones].
type cloneNotes []string

func (n *cloneNotes) add(a vl1.Address, sources []netip.Addr) {
	if len(sources) > 0 {
		*n = append(*n, "two machines use the identity of "+a.String()+", "+admin.CloneText(sources))
	}
}

func (n *cloneNotes) print(e *env) {
	for _, text := range *n {
		e.note("warning: %s", text)
	}
	if len(*n) > 0 {
		e.note("hint: %s", admin.CloneHint)
	}
}
