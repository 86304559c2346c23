package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// MatchNetwork returns the network that an operator means by a text: its name, in any case, its ID, or the beginning of that. It refuses a
// text that fits several networks. Others can choose the name of a network, so a name does not go before an ID. Only old networks can have
// names that differ in nothing but their case: among those, the exact one counts.
func MatchNetwork(all []Network, text string) (*Network, error) {
	var fitting, byPrefix []*Network
	for i := 0; i < len(all) && text != ""; i++ {
		n := &all[i]
		id := n.ID.String()
		if id == strings.ToLower(text) {
			return n, nil
		}
		if strings.EqualFold(n.Name, text) {
			fitting = append(fitting, n)
		}
		if strings.HasPrefix(id, strings.ToLower(text)) {
			byPrefix = append(byPrefix, n)
		}
	}
	if exact := slices.DeleteFunc(slices.Clone(fitting), func(n *Network) bool { return n.Name != text }); len(exact) > 0 {
		fitting = exact
	}
	if len(byPrefix) == 1 && !slices.Contains(fitting, byPrefix[0]) { // the prefix of several IDs names none of them
		fitting = append(fitting, byPrefix[0])
	}
	switch {
	case len(fitting) == 1:
		return fitting[0], nil
	case len(fitting) > 1:
		titles := make([]string, len(fitting))
		for i, n := range fitting {
			titles[i] = fmt.Sprintf("%s (%s)", n.ID, cmp.Or(n.Name, "-"))
		}
		why := fmt.Sprintf("%s fits %d networks: %s", text, len(titles), strings.Join(titles, ", "))
		return nil, Refuse("", why, "write the whole ID; to rename one: rootctl network set ID --name NAME")
	case len(byPrefix) == 0:
		return nil, &Error{Status: http.StatusNotFound, Why: "there is no network " + text, Hint: networkHint(all, text)}
	}
	return nil, Refuse("", fmt.Sprintf("%s is the beginning of %d network IDs", text, len(byPrefix)), "write the name or the whole ID")
}

// networkHint returns the hint for a text that names no network.
func networkHint(all []Network, text string) string {
	const list = "rootctl network list shows them"
	names := make([]string, len(all))
	for i := range all {
		names[i] = all[i].Name
	}
	if similar := input.SimilarName(text, names); similar != "" {
		return "did you mean " + similar + "? " + list
	}
	return list
}
