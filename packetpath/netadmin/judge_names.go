package netadmin

import (
	"fmt"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// Only a front end can give a network a name that could mean another one, because each of its users names their own networks.

// keepNetworkNamesDistinct gives another name to a network whose name the log would refuse to a command. Nobody can choose one for an
// adoption or a restore, and refusing those would keep the whole network away. Networks that share a name already keep it.
func (r *review) keepNetworkNamesDistinct() (f guard.Finding) {
	if !r.comesBy(guard.Adoption, guard.Restore) {
		return f
	}
	var newlyNamed []*changedNetwork
	for _, c := range r.networks {
		if c.n != nil && c.n.Name != "" && (c.old == nil || c.old.Name != c.n.Name) {
			newlyNamed = append(newlyNamed, c)
		}
	}
	if len(newlyNamed) == 0 {
		return f
	}
	taken := map[string]bool{}
	for n := range r.after.Networks() {
		if old, existed := r.before.Network(n.ID); existed && old.Name == n.Name {
			taken[strings.ToLower(n.Name)] = true
		}
	}
	for _, c := range newlyNamed {
		name := c.n.Name
		if taken[strings.ToLower(name)] || c.n.NameLooksLikeOtherID() {
			name = c.distinctName(taken)
			rename := network.Change{Set: network.NetworkName, To: network.Network{ID: c.id, Name: name}}
			f.Amendment = append(f.Amendment, &fsm.Network{Change: rename})
			text := fmt.Sprintf("network %s is called %s, because %s could mean another network", c.id, name, c.n.Name)
			f.Effects = append(f.Effects, admin.Effect{Kind: "network-name", Subject: c.n.Name, Text: text, Minor: true})
		}
		taken[strings.ToLower(name)] = true
	}
	return f
}

// distinctName returns the name of the network with the last digits of its ID, or else with all of them.
func (c *changedNetwork) distinctName(taken map[string]bool) string {
	const mostKept = 100 // bytes; the ID must fit into the name
	stem, id := strings.ToValidUTF8(c.n.Name[:min(len(c.n.Name), mostKept)], ""), c.id.String()
	name := stem + "-" + id[len(id)-6:]
	if taken[strings.ToLower(name)] {
		return stem + "-" + id
	}
	return name
}
