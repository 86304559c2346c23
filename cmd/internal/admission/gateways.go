package admission

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// checkGateway returns why an invitation cannot make gateways to its ranges.
func checkGateway(s *fsm.State, q *admin.InvitationRequest, n *network.Entry) error {
	switch {
	case !isFinalized(s):
		return needsFinalize("an invitation for a gateway")
	case q.Ephemeral:
		return admin.Refuse("", "a gateway cannot be ephemeral: its routes would name a device that is gone", "")
	}
	for i, target := range q.GatewayTo {
		if !target.IsValid() || target != target.Masked() || slices.Contains(q.GatewayTo[:i], target) {
			return admin.Refuse("", fmt.Sprintf("%s is not a range such as 192.168.7.0/24, or is given twice", target), "")
		}
		if err := netadmin.CheckGatewayTarget(n.Network, target, max(q.Uses, 1)); err != nil {
			return err
		}
	}
	return nil
}

// gainsRoute reports whether an invitation would make a device the gateway of a further route.
func gainsRoute(s *fsm.State, v *records.Invitation, device vl1.Address) bool {
	n, ok := s.Networks.Network(v.Network)
	return ok && slices.ContainsFunc(v.GatewayTo, func(target netip.Prefix) bool {
		return !slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool { return r.Target == target && r.HasGateway(device) })
	})
}

// addGateway makes the device of an invitation a gateway, if that is among its terms.
func addGateway(tx *records.Tx, v *records.Invitation, device vl1.Address) {
	if n, ok := tx.State.Networks.Network(v.Network); ok && gainsRoute(tx.State, v, device) {
		tx.Add(netadmin.WithGateway(n.Network, device, v.GatewayTo))
	}
}

// removeGateways takes the devices of an invitation out of the routes that it has put them in.
func removeGateways(tx *records.Tx, v *records.Invitation, devices []*network.Device) {
	n, ok := tx.State.Networks.Network(v.Network)
	if !ok || len(v.GatewayTo) == 0 || len(devices) == 0 {
		return
	}
	var addresses []vl1.Address
	for _, d := range devices {
		addresses = append(addresses, d.Address)
	}
	tx.Add(netadmin.WithoutGateways(n.Network, addresses, v.GatewayTo))
}
