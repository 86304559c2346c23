package netadmin

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl2"
)

// NetworkFlaws implements [admin.Previews].
func (svc *Service) NetworkFlaws(ctx context.Context, id vl2.NetworkID) ([]admin.Effect, error) {
	set := svc.view.State().Networks
	n, ok := set.Network(id)
	if !ok {
		return nil, NotFound(id)
	}
	return orEmpty(append(brokenIn(set, n), svc.oldClients(ctx, n)...)), nil
}

// brokenIn returns what cannot work in a network as it is now. It reads all devices.
func brokenIn(set *network.Set, n *network.Entry) []admin.Effect {
	var list effectList
	for _, f := range flawsOf(set, n) {
		if f.weight == broken {
			list.add(f.effect())
		}
	}
	list.addStoredPolicy(set, n)
	list.addUnknownAudience(set, new(network.Network), n.Network)
	withoutPool := slices.DeleteFunc(slices.Clone(families[:]), func(f family) bool { return len(f.pools(n.Pools)) > 0 })
	for d := range set.Devices(n.ID) {
		if !d.Authorized {
			continue
		}
		for _, f := range withoutPool { // [Service.ListProblems] reports pools that give no addresses
			if lacks(n.Network, d, f) && len(addressesIn(n.Network, d, f)) == 0 {
				list.addDevice("no-address", d.Address, func() string {
					return fmt.Sprintf("%s has no %s address: %s", d.Label(), f, f.whyNoAddress(n.Network))
				})
			}
		}
		for _, ip := range d.Addresses {
			if why := addressFlaw(n.Network, ip); why != "" && !leftOver(n.Network, d, ip) {
				list.addBadAddress(d, ip, why)
			}
		}
	}
	return list.finish()
}

// leftOver reports whether an address may be from an earlier subnet. The device keeps it in case the route returns, and uses another one.
func leftOver(n *network.Network, d *network.Device, ip netip.Addr) bool {
	if _, routed := n.Subnet(ip); routed || neverUsed(ip) != "" {
		return false
	}
	getsAnother := !d.NoAutoAssign && familyOf(ip).assignedIn(n) && familyOf(ip).hasUsablePool(n)
	return getsAnother || len(n.Addresses(d)) > 0
}

// ListFlaws returns the settings of networks that cannot work. Front ends cannot show warnings, so this is where their users
// learn of them.
func (svc *Service) ListFlaws() []problem.Problem {
	return slices.Concat(svc.flaws.list(svc.networks)...)
}

func (svc *Service) networks() *network.Set { return svc.view.State().Networks }

func flawProblems(set *network.Set, n *network.Entry) (all []problem.Problem) {
	for _, e := range brokenIn(set, n) {
		kind := problem.NetworkSettingBroken
		if e.Kind == problem.PolicyOutdated.Code {
			kind = problem.PolicyOutdated
		}
		all = append(all, kind.Newf(n.ID.String(), "network %s (%s): %s", n.ID, n.Name, e.Text))
	}
	return all
}

// ListProblems returns the problems of networks that the operator must fix.
func (svc *Service) ListProblems() (all []problem.Problem) {
	if why := svc.takeoverProblem.Load(); why != nil {
		all = append(all, problem.TakeoverFailing.New("", *why))
	}
	all = append(all, slices.Concat(svc.addressProblems.list(svc.networks)...)...)
	return slices.Concat(all, svc.gatewayProblems(), svc.offlineProblems())
}

// addressProblems returns the services that no route covers, and whether devices get no address.
func addressProblems(set *network.Set, n *network.Entry) (all []problem.Problem) {
	for i := range n.Services {
		s := &n.Services[i]
		if lost := slices.IndexFunc(s.Addresses, func(ip netip.Addr) bool { return !n.Reaches(ip) }); lost >= 0 {
			all = append(all, problem.ServiceWithoutRoute.Newf(n.ID.String()+"/"+s.Name,
				"network %s (%s): no route covers %s of service %s: see rootctl network set --help",
				n.ID, n.Name, s.Addresses[lost], s.Name))
		}
	}
	if devices, why := set.Unassigned(n); devices > 0 {
		all = append(all, problem.DevicesWithoutAddress.Newf(n.ID.String(),
			"network %s (%s): authorized devices without an address: %d; %s: see rootctl network set --help",
			n.ID, n.Name, devices, why))
	}
	return all
}
