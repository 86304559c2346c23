package network

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// GatewaysLevel is the feature level of [Network.GatewayRoutes].
const GatewaysLevel = 5

// Limits of one [GatewayRoute].
const (
	MaxGateways = 16
	maxAudience = 16
)

// GatewayRoute is a route that names devices instead of an address. Package controller chooses one of them for each device.
type GatewayRoute struct {
	Target  netip.Prefix
	Through []vl1.Address // equals; at least one
	Else    []vl1.Address // for the time in which all of Through are down
	For     []string      // names, tags and groups of the devices that get the route; none: all
}

// Gateways returns all gateways of the route, in the order of preference.
func (r *GatewayRoute) Gateways() []vl1.Address { return slices.Concat(r.Through, r.Else) }

// HasGateway reports whether a device is one of the gateways of the route.
func (r *GatewayRoute) HasGateway(a vl1.Address) bool {
	return slices.Contains(r.Through, a) || slices.Contains(r.Else, a)
}

// Gateways yields each device that a route of the network names, once.
func (n *Network) Gateways() iter.Seq[vl1.Address] {
	return func(yield func(vl1.Address) bool) {
		for i := range n.GatewayRoutes {
			for _, a := range n.GatewayRoutes[i].Gateways() {
				isNew := !slices.ContainsFunc(n.GatewayRoutes[:i], func(r GatewayRoute) bool { return r.HasGateway(a) })
				if isNew && !yield(a) {
					return
				}
			}
		}
	}
}

// HasGateway reports whether a route of the network names a device.
func (n *Network) HasGateway(a vl1.Address) bool {
	return slices.ContainsFunc(n.GatewayRoutes, func(r GatewayRoute) bool { return r.HasGateway(a) })
}

// HasGatewayRoute reports whether a route through gateways has a target.
func (n *Network) HasGatewayRoute(target netip.Prefix) bool {
	return slices.ContainsFunc(n.GatewayRoutes, func(r GatewayRoute) bool { return r.Target == target })
}

func (n *Network) checkGatewayRoutes() error {
	if all := len(n.Routes) + len(n.GatewayRoutes); all > vl2.MaxRoutes {
		return fmt.Errorf("%w routes: %d, at most %d", ErrInvalid, all, vl2.MaxRoutes)
	}
	for i := range n.GatewayRoutes {
		if err := n.GatewayRoutes[i].check(); err != nil {
			return err
		}
	}
	return nil
}

func (r *GatewayRoute) check() error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w route %s: %s", ErrInvalid, r.Target, fmt.Sprintf(format, args...))
	}
	gateways := r.Gateways()
	switch {
	case !r.Target.IsValid() || r.Target != r.Target.Masked():
		return refuse("it is not a range such as 192.168.7.0/24")
	case len(r.Through) == 0:
		return refuse("it has no gateway")
	case len(gateways) > MaxGateways:
		return refuse("it has %d gateways, at most %d", len(gateways), MaxGateways)
	case len(r.For) > maxAudience:
		return refuse("it is for %d names, at most %d: use a tag or a group", len(r.For), maxAudience)
	}
	for i, a := range gateways {
		if a.Reserved() {
			return refuse("the address %s is reserved", a)
		}
		if slices.Contains(gateways[:i], a) {
			return refuse("gateway %s is named twice", a)
		}
	}
	for _, word := range r.For {
		if err := checkText("name in route "+r.Target.String(), word, maxText); err != nil {
			return err
		}
	}
	return nil
}

func (w *wire) gatewayRoute(r *GatewayRoute) {
	w.prefix(&r.Target)
	counted(w, &r.Through, (*wire).address)
	counted(w, &r.Else, (*wire).address)
	counted(w, &r.For, (*wire).string)
}
