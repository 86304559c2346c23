package records

import (
	"math"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/lastseen"
)

// A restore does not take back when a device was last seen, or that it was reported as offline.
var _ = declare(Bookkeeping, Collection[deviceLastSeen]{
	Name: record.LastSeen, Noun: "last contact of a device", Level: network.InventoryLevel, PerNetwork: true,
	Limit: math.MaxInt32, // one for each device
	Revive: func(then *deviceLastSeen) *deviceLastSeen {
		then.Online, then.SilentSince = false, 0 // nothing is known about the time after the backup
		return then
	},
})

// deviceLastSeen is written by package netadmin. Its row is [RowOfDevice].
type deviceLastSeen struct {
	Row
	lastseen.Record
}

var _ = declareSingle(Bookkeeping, Collection[lastseen.Ledger]{
	Name: record.LastSeenLedger, Noun: "ledger of last contacts", Level: network.InventoryLevel,
})
