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
	Rows    []routeRow
	Through []gatewayRow
}

type routeRow struct {
	admin.NetworkRoute
	Gateway *admin.Device // nil: the route has none, or no device has its address
}

// gatewayRow is one gateway of a route through devices.
type gatewayRow struct {
	*admin.Gateway
	Target  netip.Prefix
	For     string
	IsSpare bool
	Route   string // with this gateway alone
	Options string // which devices are in the LAN
}

// networkRoutes is the page with the subnets of a network, and those behind its devices.
func networkRoutes() *page {
	return &page{
		path: "/networks/{id}/routes", template: "routes.html", tab: "/networks", show: showRoutes,
		manual: "gateways.md",
		do:     map[string]action{"add": {networks, inNetwork(addRoute)}, "remove": {networks, inNetwork(removeRoute)}},
	}
}

func showRoutes(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	d := &routesData{Network: n, Part: "routes", Through: gatewayRows(n)}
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

func gatewayRows(n *admin.Network) (rows []gatewayRow) {
	for _, r := range n.GatewayRoutes {
		for i, name := range slices.Concat(r.Through, r.Else) {
			alone := admin.GatewayRoute{Target: r.Target, Through: []string{name}, For: r.For}
			if g := n.Gateway(name); g != nil {
				rows = append(rows, gatewayRow{g, r.Target, strings.Join(r.For, ", "), i >= len(r.Through), alone.String(), r.LANOptions()})
			}
		}
	}
	return rows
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

// routeOfForm returns the route that the fields of the form describe, as [admin.ParseRoutes] reads it.
func routeOfForm(q *request) (string, error) {
	target, err := admin.ParseRange(q.PostForm.Get("target"))
	if err != nil {
		return "", inField("target", errors.New("write the destination as a subnet, such as 192.168.1.0/24, or write internet"))
	}
	via, audience := strings.TrimSpace(q.PostForm.Get("via")), strings.TrimSpace(q.PostForm.Get("for"))
	switch {
	case via == "" && audience != "":
		return "", inField("via", errors.New("only a route with a gateway can be for some devices"))
	case via == "":
		return target.String(), nil
	case audience != "":
		return fmt.Sprintf("%s through %s for %s", target, via, audience), nil
	}
	return fmt.Sprintf("%s via %s", target, via), nil
}

func addRoute(q *request, n *admin.Network) (string, error) {
	c := &admin.Change{ID: n.ID, Add: &admin.NetworkItems{}}
	c.Mark(&c.Add)
	text, err := routeOfForm(q)
	if err == nil {
		c.Add.Routes, c.Add.GatewayRoutes, err = admin.ParseRoutes(text)
	}
	if err != nil {
		return "", badInput(err)
	}
	if len(c.Add.GatewayRoutes) > 0 {
		text = c.Add.GatewayRoutes[0].String()
	}
	return q.saveChange(c, fmt.Sprintf("Route %s added to %s", text, n.Name))
}

func removeRoute(q *request, n *admin.Network) (string, error) {
	text := q.PostForm.Get("route")
	routes, through, err := admin.ParseRoutes(text)
	if err != nil {
		return "", badInput(err)
	}
	// The whole list is set: a removal by target would take other gateways along, and would not warn of the devices that lose the route.
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	exists := slices.ContainsFunc(gatewayRows(n), func(row gatewayRow) bool { return row.Route == text })
	if len(through) > 0 {
		c.Mark(&c.GatewayRoutes)
		c.GatewayRoutes = admin.WithoutGateways(n.GatewayRoutes, func(r *admin.GatewayRoute, name string) bool {
			return r.Target == through[0].Target && slices.Equal(r.For, through[0].For) && name == through[0].Through[0]
		})
	} else {
		c.Mark(&c.Routes)
		c.Routes = slices.DeleteFunc(slices.Clone(n.Routes), func(have admin.NetworkRoute) bool { return have == routes[0] })
		exists = len(c.Routes) < len(n.Routes)
	}
	if !exists {
		return "", admin.Refuse("", "there is no route "+text, "another user may have removed it")
	}
	return q.saveChange(c, fmt.Sprintf("Route %s removed from %s", text, n.Name))
}
