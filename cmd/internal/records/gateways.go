package records

import (
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/vl2"
)

// The health of gateways is what members see now, so a restore leaves it alone.
var _ = declare(Bookkeeping, Collection[gatewayHealth]{
	Name: record.Gateways, Noun: "health of a gateway", Level: network.GatewaysLevel, PerNetwork: true,
	Limit: vl2.MaxRoutes * network.MaxGateways,
})

// gatewayHealth has further fields, which only package controller reads and writes. Its key is the network, followed by the device.
type gatewayHealth struct {
	Row
	State string `json:"state"`
}

// The routes that devices hold are no part of a backup either.
var _ = declare(Bookkeeping, Collection[hopUser]{
	Name: record.HopUsers, Noun: "device that uses next hops", Level: network.NextHopLevel, PerNetwork: true,
	Limit: record.MaxHopUsers,
})

// hopUser has fields that only package controller reads and writes. Its key is the network, followed by the device.
type hopUser struct{ Row }
