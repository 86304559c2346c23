package fsm

import (
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Level returns the feature level that the planet needs. Older versions cannot decode a planet with an empty endpoint, so they would
// refuse an entry that newer members apply.
func (c *PublishPlanet) Level() uint16 {
	w, _, err := vl1.DecodeWorld(c.World)
	if err == nil && slices.ContainsFunc(w.Roots, func(r vl1.Root) bool { return r.EmptyEntries != 0 }) {
		return 4
	}
	return 1
}
