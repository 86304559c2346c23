//go:build replay

package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
)

var unscaledSuccessorTakes, unscaledRestingSessions = placement.SuccessorTakes, core.RestingSessions

// ScalePace multiplies the rates of the jobs of all members by a share, and the numbers of peers from which a member counts as large.
// It exists only in the builds of make replay.
func ScalePace(share float64) {
	pace.Scale(share)
	placement.SuccessorTakes = int(share * float64(unscaledSuccessorTakes))
	core.RestingSessions = int(share * float64(unscaledRestingSessions))
}
