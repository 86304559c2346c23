// Package gather is the former import path of the table of multicast groups.
//
// Deprecated: Use [packetpath.GroupTable].
package gather

import (
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// Types that have moved.
type (
	Group = vl1.Group
	Stats = packetpath.GroupStats
	Table = packetpath.GroupTable
)

const (
	// Lifetime is [packetpath.LikeLifetime].
	Lifetime = packetpath.LikeLifetime
	// MaxAnswer is the largest number of members that Table.Gather returns.
	MaxAnswer = 256
)

// Options are [packetpath.GroupLimits] with their former names.
type Options struct {
	MaxGroupsPerPeer int
	MaxPerNetwork    int
	MaxTotal         int
}

// New calls [packetpath.NewGroupTable].
func New(o Options) *Table {
	return packetpath.NewGroupTable(packetpath.GroupLimits{PerPeer: o.MaxGroupsPerPeer, PerNetwork: o.MaxPerNetwork, Total: o.MaxTotal})
}
