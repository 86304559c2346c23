package records

import (
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Moves are the networks whose devices come from a network of another controller.
var Moves = declare(Bookkeeping, Collection[Move]{Name: "moves", Noun: "move", Level: fsm.RecordsLevel, PerNetwork: true, Limit: 10})

// Move is the move into a network. Its key is the ID of that network.
type Move struct {
	Row
	Listed int64 `json:"listed"` // devices that were authorized up to then have been put into [UnmovedDevices], in ms since 1970
}

// UnmovedDevices are the devices that have not arrived in their new network.
var UnmovedDevices = declare(Bookkeeping, Collection[UnmovedDevice]{
	Name: "moves.devices", Noun: "device that has not moved", Level: fsm.RecordsLevel, PerNetwork: true, Limit: admin.MaxDeviceChanges,
})

// UnmovedDevice is a device that has not arrived. Its row is [RowOfDevice].
type UnmovedDevice struct {
	Row
	State string    `json:"state"`       // see admin.Device.Move
	At    time.Time `json:"at,omitzero"` // of the last report of its line
}

// RowOfDevice returns the row of a record about a device.
func RowOfDevice(id vl2.NetworkID, a vl1.Address) Row { return Row{id.String() + a.String(), id} }
