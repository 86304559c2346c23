package console

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// routesData is the routes of a network.
type routesData struct {
	networkData
	Rows []routeRow
}

type routeRow struct {
	admin.NetworkRoute
	Gateway *admin.Device // nil: the route has none, or no device has its address
}

// networkRoutes is the page with the subnets of a network, and those behind its devices.
func networkRoutes() *page {
	return &page{
		path: "/networks/{id}/routes", template: "routes.html", tab: "/networks", show: showRoutes,
		do: map[string]action{"add": {networks, inNetwork(addRoute)}, "remove": {networks, inNetwork(removeRoute)}},
	}
}

func showRoutes(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	d := &routesData{networkData: networkData{Network: n, Part: "routes"}}
	gateways := map[netip.Addr]*admin.Device{{}: nil}
	for _, r := range n.Routes {
		if _, known := gateways[r.Via]; !known {
			found, err := q.devicesMatching(n, r.Via.String())
			if err != nil {
				return nil, err
			}
			gateways[r.Via] = holderOf(found, r.Via)
		}
		d.Rows = append(d.Rows, routeRow{r, gateways[r.Via]})
	}
	d.Flaws, err = q.flaws(n)
	return d, err
}

func (q *request) devicesMatching(n *admin.Network, text string) (devices []admin.Device, err error) {
	source, err := optional[admin.DeviceSearcher](q)
	if err != nil {
		return nil, err
	}
	page, err := source.SearchDevices(q.Context(), &admin.DeviceSearch{Network: n.ID, Search: text, Limit: admin.MaxDevicePage})
	if err != nil {
		return nil, err
	}
	for i := range page.Devices {
		devices = append(devices, page.Devices[i].Device)
	}
	return devices, nil
}

// holderOf returns the device with an IP address, or nil. A search also finds devices that have the address in their name.
func holderOf(devices []admin.Device, ip netip.Addr) *admin.Device {
	for i := range devices {
		d := &devices[i]
		if slices.Contains(d.Addresses, ip) || slices.ContainsFunc(d.IPs, func(p netip.Prefix) bool { return p.Addr() == ip }) {
			return d
		}
	}
	return nil
}

func addRoute(q *request, n *admin.Network) (string, error) {
	target, err := netip.ParsePrefix(strings.TrimSpace(q.PostForm.Get("target")))
	if err != nil {
		return "", badInput(errors.New("write the destination as a subnet, such as 192.168.1.0/24"))
	}
	r := admin.NetworkRoute{Target: target.Masked()}
	if via := strings.TrimSpace(q.PostForm.Get("via")); via != "" {
		if r.Via, err = q.gatewayAddress(n, via, target); err != nil {
			return "", err
		}
	}
	c := &admin.Change{ID: n.ID, Add: &admin.NetworkItems{Routes: []admin.NetworkRoute{r}}}
	c.Mark(&c.Add)
	return q.saveChange(c, fmt.Sprintf("Route %s added to %s", r, n.Name))
}

// gatewayAddress reads an IP address, or returns that of a device in the family of a target.
func (q *request) gatewayAddress(n *admin.Network, text string, target netip.Prefix) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		return ip, nil
	}
	found, err := q.devicesMatching(n, text)
	if err != nil {
		return netip.Addr{}, err
	}
	meant, err := admin.MatchDevice(found, text)
	if err != nil {
		return netip.Addr{}, err
	}
	for i := range found {
		for _, p := range found[i].IPs {
			if found[i].Address == meant && p.Addr().Is4() == target.Addr().Is4() {
				return p.Addr(), nil
			}
		}
	}
	why := fmt.Sprintf("%s has no address in the IP version of %s", text, target)
	return netip.Addr{}, admin.Refuse("", why, "authorize the device, and give it one")
}

func removeRoute(q *request, n *admin.Network) (string, error) {
	r, err := admin.ParseRoute(q.PostForm.Get("route"))
	if err != nil {
		return "", badInput(err)
	}
	// The whole list is set: a removal by target would take other gateways along, and would not warn of the devices that lose the route.
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Routes)
	c.Routes = slices.DeleteFunc(slices.Clone(n.Routes), func(have admin.NetworkRoute) bool { return have == r })
	if len(c.Routes) == len(n.Routes) {
		return "", admin.Refuse("", "there is no route "+r.String(), "another user may have removed it")
	}
	return q.saveChange(c, fmt.Sprintf("Route %s removed from %s", r, n.Name))
}
