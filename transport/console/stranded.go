package console

import (
	"cmp"
	"fmt"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// reviewStranded holds a drain or a removal for a confirmation, if devices may not find the root without the server. find is called
// only for a form that has [reviewField].
func (q *request) reviewStranded(server string, find func() (*admin.Stranded, error)) error {
	if !q.PostForm.Has(reviewField) {
		return nil
	}
	stranded, err := find()
	if err != nil || stranded == nil || stranded.Count == 0 {
		return err
	}
	const mostNamed = 10
	var names []string
	for _, d := range stranded.Devices[:min(len(stranded.Devices), mostNamed)] {
		names = append(names, fmt.Sprintf("%s (last seen %s)", cmp.Or(d.Name, d.Address.String()), ago(d.LastSeen)))
	}
	text := fmt.Sprintf("without server %s, %s no working address of this root: %s. "+
		"Keep its address working until they have been online, or give them the planet file",
		server, plural(stranded.Count, "device may know", "devices may know"), human.ListOf(names, stranded.Count))
	effects := []admin.Effect{{Kind: "stranded", Text: text, Devices: stranded.Count}}
	if stranded.Unknown > 0 {
		unknown := "not checked: " + plural(stranded.Unknown, "device", "devices") + " whose planet is unknown"
		effects = append(effects, admin.Effect{Kind: "stranded", Text: unknown, Minor: true})
	}
	return q.hold(effects)
}
