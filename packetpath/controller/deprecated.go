package controller

import (
	"context"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// These names have moved to package netadmin.
type (
	// Deprecated: use [netadmin.Admission].
	Admission = netadmin.Admission
	// Deprecated: use [netadmin.FileTable].
	FileTable = netadmin.FileTable
	// Deprecated: use [netadmin.GatewayOf].
	GatewayOf = netadmin.GatewayOf
	// Deprecated: use [netadmin.MoveState].
	MoveState = netadmin.MoveState
)

// FileNetworks is the name of a file in the data directory.
//
// Deprecated: use [netadmin.FileNetworks].
const FileNetworks = netadmin.FileNetworks

// ErrNotAsking is returned for a device that has not asked for a network in the last minutes.
//
// Deprecated: use [netadmin.ErrNotAsking].
var ErrNotAsking = netadmin.ErrNotAsking

// movedMethods are the methods that a [Controller] forwards to [Controller.Admin]. New code calls them there, and the list does not grow.
type movedMethods interface {
	AddController(context.Context, *admin.NewController) (*admin.NetworkController, error)
	Admit(*fsm.State, *network.Device, *netadmin.Admission) fsm.Command
	AdoptNetworks(context.Context, *admin.NetworksAdoption) ([]vl2.NetworkID, error)
	ApplyNetwork(context.Context, *admin.NetworkFile) (*admin.AppliedNetwork, error)
	Asking(context.Context, vl2.NetworkID, vl1.Address) (*admin.Device, error)
	ChangeDevices(context.Context, *admin.DeviceChanges) ([]admin.Device, error)
	ChangeNetwork(context.Context, *admin.Change) (*admin.Network, error)
	Controllers(context.Context) ([]admin.NetworkController, error)
	CreateNetwork(context.Context, *admin.Change) (*admin.Network, error)
	DeleteNetwork(context.Context, vl2.NetworkID) (*admin.Network, error)
	Devices(ctx context.Context, id vl2.NetworkID, prefix string, yield func(*admin.Device) error) error
	ExportNetwork(context.Context, vl2.NetworkID) (*admin.ExportedNetwork, error)
	FindDevices(context.Context, *admin.DeviceQuery) (*admin.FoundDevices, error)
	Gateways() []netadmin.GatewayOf
	ImportDevices(context.Context, *admin.DeviceImport) (*admin.ImportedDevices, error)
	NetworkFlaws(context.Context, vl2.NetworkID) ([]admin.Effect, error)
	Networks(context.Context) ([]admin.Network, error)
	PreviewChange(context.Context, *admin.Proposal) (*admin.ChangePreview, error)
	RemoveController(context.Context, vl1.Address) (*admin.NetworkController, error)
	SearchDevices(context.Context, *admin.DeviceSearch) (*admin.DevicePage, error)
	SetFileTables([]netadmin.FileTable)
	SetMoves(netadmin.MoveState)
	ShowNetwork(context.Context, vl2.NetworkID) (*admin.Network, error)
}

// FrontEnds answers the HTTP API for front ends.
//
// Deprecated: use [netadmin.FrontEnds].
type FrontEnds struct {
	*Controller
	frontEndMethods // they go before the methods of the Controller, which are one level deeper
}

type frontEndMethods interface {
	controllerapi.Source
	admin.Committer
}

// NewFrontEnds returns the source for the HTTP API.
//
// Deprecated: use [netadmin.NewFrontEnds].
func NewFrontEnds(c *Controller, listen []netip.AddrPort) *FrontEnds {
	return &FrontEnds{c, netadmin.NewFrontEnds(c.admin, listen)}
}

// WithGateway returns the command that makes a device a gateway.
//
// Deprecated: use [netadmin.WithGateway].
func WithGateway(n *network.Network, device vl1.Address, targets []netip.Prefix) fsm.Command {
	return netadmin.WithGateway(n, device, targets)
}

// WithoutGateways is the reverse of [WithGateway].
//
// Deprecated: use [netadmin.WithoutGateways].
func WithoutGateways(n *network.Network, devices []vl1.Address, targets []netip.Prefix) fsm.Command {
	return netadmin.WithoutGateways(n, devices, targets)
}

// CheckGatewayTarget returns why so many more devices cannot become gateways to a range.
//
// Deprecated: use [netadmin.CheckGatewayTarget].
func CheckGatewayTarget(n *network.Network, target netip.Prefix, more int) error {
	return netadmin.CheckGatewayTarget(n, target, more)
}

// GroupsIn returns the groups of the sign-in that the settings of a network name.
//
// Deprecated: use [netadmin.GroupsIn].
func GroupsIn(n *network.Network) []string { return netadmin.GroupsIn(n) }

// Problems returns the texts of those problems of [Controller.ListProblems] that stop an upgrade.
//
// Deprecated: use [Controller.ListProblems].
func (c *Controller) Problems() (all []string) {
	return problem.Texts(problem.ForUpgrade(c.ListProblems()))
}

// CloneNotices returns a sentence for each of the first identities that two machines use.
//
// Deprecated: use [Controller.ListProblems].
func (c *Controller) CloneNotices() (all []string) { return firstTexts(c.cloneProblems()) }

// GatewayNotices returns a sentence for each of the first gateways that are down.
//
// Deprecated: use [Controller.ListProblems].
func (c *Controller) GatewayNotices() (all []string) {
	return firstTexts(problem.Select(c.ListProblems(), func(k *problem.Kind) bool { return k == problem.GatewayDown }))
}

// Flaws returns a sentence for each of the first settings of networks that cannot work.
//
// Deprecated: use [netadmin.Service.ListFlaws].
func (c *Controller) Flaws() []string { return firstTexts(c.admin.ListFlaws()) }

func firstTexts(all []problem.Problem) []string {
	return problem.Texts(problem.Shorten(all, problem.MostShown))
}
