package compat_test

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// These compile only while the methods take and return the types under their former names.
var (
	_ func(*controller.Controller, *fsm.State, *network.Device, *controller.Admission) fsm.Command = (*controller.Controller).Admit
	_ func(*controller.Controller) []controller.GatewayOf                                          = (*controller.Controller).Gateways
	_ func(*controller.Controller, []controller.FileTable)                                         = (*controller.Controller).SetFileTables
	_ func(*controller.Controller, controller.MoveState)                                           = (*controller.Controller).SetMoves
	_ func(*controller.Admission, *network.Set, *network.Network) (string, string)                 = (*controller.Admission).FreeName

	_ controller.MoveState = func(*fsm.State, vl2.NetworkID, vl1.Address, time.Time) string { return "" }
	_                      = controller.GatewayOf{Gateway: admin.Gateway{}, Network: &network.Network{}}
	_                      = controller.FileTable{
		Name: "", Collection: "", Keys: []string{},
		Set: func(*fsm.State, *network.Entry, json.RawMessage) ([]fsm.Command, error) { return nil, nil },
	}
)

// TestMovedNamesOfController uses the types that have moved to package netadmin as a program of feature level 5 does.
func TestMovedNamesOfController(t *testing.T) {
	terms := &controller.Admission{
		Name: "laptop", Vouched: true, Tags: []admin.DeviceTag{{ID: 1, Value: 2}}, Untag: []uint32{3}, For: time.Second, Ephemeral: true,
		Owner: "ann", Kind: network.FromInvitation, From: "3f", Account: "a", Capabilities: []uint32{4}, Bridge: true,
		Groups: []string{"staff"}, Granted: []vl2.Tag{{ID: 5}},
	}
	state := &fsm.State{Networks: network.NewWriter(nil).Set()}
	command, ok := terms.Command(state, &network.Device{Network: 1, Address: 2}, 1000).(fsm.Devices)
	if !ok || command.DeviceChanges[0].To.Until != 2000 {
		t.Errorf("the admission makes the command %+v", command)
	}
	if !errors.Is(netadmin.ErrNotAsking, controller.ErrNotAsking) {
		t.Error("ErrNotAsking has two values")
	}
}
