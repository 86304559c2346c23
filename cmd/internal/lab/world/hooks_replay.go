//go:build replay

package world

import "github.com/rootd/rootd/packetpath"

func init() {
	replayOnly.scalePace, replayOnly.setSmallMember = packetpath.ScalePace, packetpath.SetSmallMember
}
