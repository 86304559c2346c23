package admin

import (
	"context"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// DeviceFinder is implemented by a [Source] that finds devices without listing whole networks.
type DeviceFinder interface {
	FindDevices(ctx context.Context, q *DeviceQuery) (*FoundDevices, error)
}

// DeviceQuery selects devices of networks.
type DeviceQuery struct {
	Network vl2.NetworkID `query:"network"` // zero: of all networks
	Search  string        `query:"search"`  // the beginning of the address, or a part of the name
	Waiting bool          `query:"waiting"` // only those that wait to be authorized
	After   vl1.Address   `query:"after"`   // only greater addresses; applies within one network
	Limit   int           `query:"limit"`   // 0: 50
}

// FoundDevices are devices in the order of their networks and addresses.
type FoundDevices struct {
	Devices []FoundDevice `json:"devices"`
	More    bool          `json:"more"` // further devices match
}

// FoundDevice is a device in one of its networks.
type FoundDevice struct {
	Network     vl2.NetworkID `json:"network"`
	NetworkName string        `json:"network_name"`
	Device
}

var findDevices = declare("GET /v1/devices", "find devices", "Devices of all networks, or of one, by address or name", DeviceFinder.FindDevices)

func (c *Client) FindDevices(ctx context.Context, q *DeviceQuery) (*FoundDevices, error) {
	return findDevices.do(ctx, c, q)
}
