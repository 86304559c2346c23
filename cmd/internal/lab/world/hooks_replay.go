//go:build replay

package world

import "github.com/rootd/rootd/packetpath"

func init() {
	replayOnly.scalePace = packetpath.ScalePace
}
