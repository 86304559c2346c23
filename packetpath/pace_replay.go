//go:build replay

package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/standby"
)

var unscaledSuccessorTakes, unscaledSmallMember = placement.SuccessorTakes, standby.SmallMember

// ScalePace multiplies the rates of the jobs of all members by a share, and the numbers of peers from which a member counts as large.
// It exists only in the builds of make replay.
func ScalePace(share float64) {
	pace.Scale(share)
	placement.SuccessorTakes, standby.SmallMember = int(share*float64(unscaledSuccessorTakes)), int(share*float64(unscaledSmallMember))
}

// SetSmallMember sets the number of sessions up to which a member keeps all standbys. It exists only in the builds of make replay.
func SetSmallMember(sessions int) { standby.SmallMember = sessions }
