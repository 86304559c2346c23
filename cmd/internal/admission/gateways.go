package admission

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// checkGateway returns why an invitation cannot make gateways to its ranges.
func checkGateway(s *fsm.State, q *admin.InvitationRequest, n *network.Entry) error {
	switch {
	case !isFinalized(s):
		return needsFinalize("an invitation for a gateway")
	case hasGatewayOptions(&q.InvitationTerms) && s.Feature() < network.RangesLevel: // an older member would ignore them
		why := fmt.Sprintf("--site-to-site, --no-masquerade and --same-lan need feature level %d", network.RangesLevel)
		return admin.Refuse("", why, "rootctl upgrade finalize")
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

func hasGatewayOptions(t *admin.InvitationTerms) bool {
	return t.SiteToSite || t.NoMasquerade || t.SameLAN
}

// checkGatewayOptions refuses options that would have no effect.
func checkGatewayOptions(t *admin.InvitationTerms) error {
	hasLAN := slices.ContainsFunc(t.GatewayTo, func(p netip.Prefix) bool { return p.Bits() > 0 })
	if hasGatewayOptions(t) && !hasLAN {
		return admin.Refuse("", "--site-to-site, --no-masquerade and --same-lan are for a gateway to a LAN", "add --gateway 192.168.7.0/24")
	}
	return nil
}

// gatewayNotes tells the operator which ranges of an invitation have a gateway already, and which routes a new one would not get.
func gatewayNotes(s *fsm.State, n *network.Network, t *admin.InvitationTerms) (notes []string) {
	for _, target := range t.GatewayTo {
		others := netadmin.GatewaysElsewhere(s, n, target, 0, gateway.Site{})
		switch {
		case others == "" || t.SameLAN:
		case s.Feature() < network.RangesLevel:
			notes = append(notes, fmt.Sprintf("%s has a gateway already: %s. The new one must be in the same LAN", target, others))
		default:
			notes = append(notes, fmt.Sprintf("%s has a gateway already: %s. A device at another public address is refused; "+
				"if it is in the same LAN, add --same-lan", target, others))
		}
	}
	return slices.Concat(notes, netadmin.CoveringNotes(s, n, t.GatewayTo), netadmin.PolicyNotes(n, t.GatewayTo))
}

// checkSite refuses a gateway that may be in another LAN with the same range. After a failover, an address would mean another machine.
func checkSite(s *fsm.State, v *records.Invitation, who Applicant) error {
	n, ok := s.Networks.Network(v.Network)
	if !ok || v.SameLAN || v.Replaces != 0 || s.Feature() < network.RangesLevel {
		return nil
	}
	site := gateway.SiteOf(s, who.Address)
	if !site.IsKnown() { // the log does not have the device yet, or it is a device of an upstream
		site = gateway.SiteAt(who.From)
	}
	for _, target := range v.GatewayTo {
		if netadmin.GatewaysElsewhere(s, n.Network, target, who.Address, site) != "" {
			const text = "%s has a gateway already, and this device seems to have another public IP address. " +
				"If both are in the same LAN, ask for an invitation with --same-lan. Two different LANs need different ranges."
			return &Rejection{http.StatusConflict, fmt.Sprintf(text, target)}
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
func addGateway(tx *records.Tx, v *records.Invitation, who Applicant) {
	n, ok := tx.State.Networks.Network(v.Network)
	if !ok || !gainsRoute(tx.State, v, who.Address) {
		return
	}
	if tx.State.Feature() < network.RangesLevel {
		who.Subnets = nil
	}
	tx.Add(netadmin.WithGatewayIn(n.Network, who.Address, v.GatewayTo, who.Subnets))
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
