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

// RangesLevel is the feature level of the options of a [GatewayRoute], and of the decisions about ranges that meet.
const RangesLevel = 6

// NextHopLevel is the feature level of virtual next hops, of default routes without a gateway, and of the checks of gateways.
const NextHopLevel = 6

// Limits of one [GatewayRoute].
const (
	MaxGateways = 16
	maxAudience = 16
	maxLANs     = 16
)

// GatewayRoute is a route that names devices instead of an address. Package controller chooses one of them for each device.
type GatewayRoute struct {
	Target  netip.Prefix
	Through []vl1.Address // equals; at least one
	Else    []vl1.Address // for the time in which all of Through are down
	For     []string      // names, tags and groups of the devices that get the route; none: all

	// The following options need [RangesLevel]. They decide which devices at the site of a gateway are in the LAN, and need no route.
	LANs    []netip.Prefix // the subnets of the gateways; none: see [GatewayRoute.Subnets]
	Inside  []string       // names, tags and groups of the devices that are in the LAN whenever they are at the site
	Outside []string       // the same of those that never are

	// Probe is a host in Target that members ping through each gateway; invalid: they choose one. It needs [NextHopLevel].
	Probe netip.Addr
}

// Words returns all names, tags and groups in the route.
func (r *GatewayRoute) Words() []string { return slices.Concat(r.For, r.Inside, r.Outside) }

// Subnets returns the LANs of the gateways. If the route names none, a range that is no larger than a usual LAN is taken for one.
func (r *GatewayRoute) Subnets() []netip.Prefix {
	usualBits := 64
	if r.Target.Addr().Is4() {
		usualBits = 24
	}
	if len(r.LANs) == 0 && r.Target.Bits() >= usualBits {
		return []netip.Prefix{r.Target}
	}
	return r.LANs
}

// AddSubnets notes the subnets of a new gateway that overlap the range. It leaves out what goes without saying, and what does not fit.
func (r *GatewayRoute) AddSubnets(subnets []netip.Prefix) {
	var added []netip.Prefix
	for _, s := range subnets {
		isNew := !slices.Contains(r.Subnets(), s) && !slices.Contains(added, s)
		if isNew && r.Target.Bits() > 0 && r.isLAN(s) {
			added = append(added, s)
		}
	}
	if len(added) == 0 {
		return
	}
	kept := r.LANs
	if slices.Contains(subnets, r.Target) {
		kept = r.Subnets()
	}
	all := slices.Concat(kept, added)
	r.LANs = all[:min(len(all), maxLANs)]
}

func (r *GatewayRoute) isLAN(p netip.Prefix) bool {
	return p.IsValid() && p == p.Masked() && p.Bits() > 0 && p.Overlaps(r.Target)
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
	case r.Probe.IsValid() && (!r.Target.Contains(r.Probe) || !r.Probe.IsGlobalUnicast()):
		return refuse("%s cannot be probed, because it is not a host in that range", r.Probe)
	case len(r.For) > maxAudience:
		return refuse("it is for %d names, at most %d: use a tag or a group", len(r.For), maxAudience)
	case len(r.Inside) > maxAudience, len(r.Outside) > maxAudience:
		return refuse("inside and outside take at most %d names each: use a tag or a group", maxAudience)
	case len(r.LANs) > maxLANs:
		return refuse("it has %d LANs, at most %d", len(r.LANs), maxLANs)
	case r.Target.Bits() == 0 && len(r.LANs)+len(r.Inside)+len(r.Outside) > 0:
		return refuse("a route to the internet has no LAN, so it takes neither lan, inside nor outside")
	}
	for _, lan := range r.LANs {
		if !r.isLAN(lan) {
			return refuse("the LAN %s is not a subnet that overlaps this range", lan)
		}
	}
	for i, a := range gateways {
		if a.Reserved() {
			return refuse("the address %s is reserved", a)
		}
		if slices.Contains(gateways[:i], a) {
			return refuse("gateway %s is named twice", a)
		}
	}
	for _, word := range r.Words() {
		if err := checkText("name in route "+r.Target.String(), word, maxText); err != nil {
			return err
		}
	}
	return nil
}

// routeOptions are the optional fields of a route, numbered like those of a record.
var routeOptions = []field[GatewayRoute]{
	{code: func(w *wire, r *GatewayRoute) { list(w, &r.LANs, (*wire).prefix) }},
	{code: func(w *wire, r *GatewayRoute) { list(w, &r.Inside, (*wire).string) }},
	{code: func(w *wire, r *GatewayRoute) { list(w, &r.Outside, (*wire).string) }},
	{code: (*wire).probe},
}

func (w *wire) probe(r *GatewayRoute) {
	if w.none(!r.Probe.IsValid()) {
		return
	}
	w.ip(&r.Probe)
	if !r.Probe.IsValid() {
		w.fail("empty address of a probe")
	}
}

func (w *wire) routeOptions(r *GatewayRoute) {
	fields(w, routeOptions, r, 1<<len(routeOptions)-1, false)
}

// hasOptions reports whether the route needs [RangesLevel].
func (r *GatewayRoute) hasOptions() bool {
	w := &wire{put: true}
	w.routeOptions(r)
	return len(w.b) > 0
}

// gatewayRoutesLevel returns the feature level that the options of the routes need, or 0.
func (n *Network) gatewayRoutesLevel() uint16 {
	if slices.ContainsFunc(n.GatewayRoutes, func(r GatewayRoute) bool { return r.hasOptions() }) {
		return RangesLevel
	}
	return 0
}

// optionsFollow comes before the options of a route. Without options, the number of gateways stands there, which is always smaller.
const optionsFollow byte = 0x7f

func (w *wire) gatewayRoute(r *GatewayRoute) {
	w.prefix(&r.Target)
	if w.put && r.hasOptions() || !w.put && len(w.b) > 0 && w.b[0] == optionsFollow {
		w.bytes([]byte{optionsFollow})
		w.sized(func() { w.routeOptions(r) })
		if !r.hasOptions() {
			w.fail("empty options of a route")
		}
	}
	counted(w, &r.Through, (*wire).address)
	counted(w, &r.Else, (*wire).address)
	counted(w, &r.For, (*wire).string)
}
