package controller

import (
	"fmt"
	"net/netip"
	"slices"
)

// Problems returns the problems of networks that the operator must fix, one sentence each.
func (c *Controller) Problems() (all []string) {
	if h := c.hosted.Load(); h != nil && h.closed != nil {
		all = append(all, "the networks of a controller are not served: "+h.closed.Error())
	}
	const most = 3
	nets, more := c.view.State().Networks, 0
	for n := range nets.Networks() {
		for i := range n.Services {
			s := &n.Services[i]
			if lost := slices.IndexFunc(s.Addresses, func(ip netip.Addr) bool { return !n.Reaches(ip) }); lost >= 0 && len(all) <= most {
				all = append(all, fmt.Sprintf("network %s (%s): no route covers %s of service %s: see rootctl network set --help", n.ID, n.Name, s.Addresses[lost], s.Name))
			}
		}
		devices, why := nets.Unassigned(n)
		switch {
		case devices == 0:
		case more > 0 || len(all) > most:
			more++
		default:
			all = append(all, fmt.Sprintf("network %s (%s): authorized devices without an address: %d; %s: see rootctl network set --help", n.ID, n.Name, devices, why))
		}
	}
	if more > 0 {
		all = append(all, fmt.Sprintf("more networks with authorized devices without an address: %d", more))
	}
	return all
}
