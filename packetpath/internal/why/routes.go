package why

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Route is a route of the network, as it applies to the sender.
type Route struct {
	Target   netip.Prefix
	Via      netip.Addr      // invalid: it has no gateway, or is left out
	Gateways []admin.Gateway // all that it names, if it names devices
	For      []string        // who gets it; empty: everybody
	LeftOut  LeftOut
	// Redirected are the gateways whose frames the sender redirects to the one at Via.
	Redirected []vl1.Address
}

// LeftOut is why the sender does not get a route.
type LeftOut uint8

// Values of [LeftOut].
const (
	Given LeftOut = iota
	IsGateway
	IsInLAN
	ForOthers
	NoGateway // none is authorized and has an address
	CoversOwn // the sender is a gateway to a part of the range
)

// routeTo returns the most specific route for an address that the sender gets, and the same of those that are left out. Either may be nil.
func (d *diagnosis) routeTo(ip netip.Addr) (given, leftOut *Route) {
	var all []Route
	for _, own := range d.Sender.IPs { // first, so they win a tie
		all = append(all, Route{Target: own.Masked()})
	}
	for _, r := range append(all, d.Routes...) {
		best := &given
		if r.LeftOut != Given {
			best = &leftOut
		}
		if r.Target.Contains(ip) && (*best == nil || r.Target.Bits() > (*best).Target.Bits()) {
			*best = &r
		}
	}
	return given, leftOut
}

func (d *diagnosis) routes() bool {
	r, leftOut := d.routeTo(d.flow.Dest)
	hasOwnWay := leftOut != nil && (leftOut.LeftOut == IsGateway || leftOut.LeftOut == IsInLAN)
	d.flow.Hop = d.flow.Dest
	switch {
	case hasOwnWay && (r == nil || leftOut.Target.Bits() > r.Target.Bits()):
		return d.outside(leftOut)
	case r == nil:
		return d.fail("route", d.withoutRoute(leftOut))
	case r.Via == d.flow.Source:
		return d.outside(r)
	case r.Via.IsValid() && r.Via != d.flow.Dest:
		return d.gateway(r)
	case d.receiver != nil:
		d.flow.Receiver = d.receiver.Address
		if own := d.Network.ID.SixPlane(d.receiver.Address); d.Network.Assign.SixPlane && own.Contains(d.flow.Dest) {
			d.flow.Hop = own.Addr() // the device routes the rest of its /80
		}
	case d.Service == nil:
		return d.fail("route", &cause{
			kind:    admin.CauseNoAddress,
			finding: fmt.Sprintf("%s is in the subnet %s, but no device or service has it", d.flow.Dest, r.Target),
			hint:    "check the address; if devices have it by hand, enter it there with --add-address or --add-shared-address; hosts behind a bridge cannot be checked",
		})
	}
	return d.pass("route", "%s, without a gateway", r.Target)
}

func (d *diagnosis) withoutRoute(leftOut *Route) *cause {
	c := &cause{kind: admin.CauseNoRoute, finding: fmt.Sprintf("%s gets no route to %s", d.Sender, d.flow.Dest)}
	switch {
	case leftOut == nil:
		c.hint = "add a route through a device that reaches this address"
		c.command = d.command(`set NETWORK --add-route "RANGE through DEVICE"`)
	case leftOut.LeftOut == ForOthers:
		c.finding += fmt.Sprintf(": the route to %s is only for %s", leftOut.Target, strings.Join(leftOut.For, " and "))
		c.hint = "add the device to the route, or give it such a tag or group"
	case leftOut.LeftOut == CoversOwn:
		c.finding += fmt.Sprintf(": it is a gateway to a part of %s, and would send its own range there", leftOut.Target)
		c.hint = "add a narrower route that leaves out the range of this gateway"
		c.command = d.command(`set NETWORK --add-route "RANGE through DEVICE"`)
	default:
		c.kind, c.hint = admin.CauseGateway, "authorize a gateway, and give it an address in this IP version"
		c.finding += fmt.Sprintf(": no gateway of the route to %s can be used%s", leftOut.Target, d.otherGateways(leftOut))
	}
	return c
}

// outside ends the diagnosis without a result, because the sender has its own way to the range of a route.
func (d *diagnosis) outside(r *Route) bool {
	relation := "is the gateway of"
	if r.LeftOut == IsInLAN {
		relation = "is in"
	}
	why := fmt.Sprintf("%s %s %s itself, so this connection does not cross the network", d.Sender, relation, r.Target)
	if r.LeftOut == IsInLAN {
		why += `; if that is wrong, add "outside DEVICE" to the route`
	}
	d.note("route", admin.CheckNotMade, why)
	d.out.Cause, d.out.Finding = admin.CauseUnknown, why
	return false
}

func (d *diagnosis) gateway(r *Route) bool {
	gateway := d.world.Holder(r.Via)
	if gateway == nil {
		return d.fail("route", &cause{
			kind: admin.CauseGateway, finding: fmt.Sprintf("the route to %s leads to %s, but no device has that address", r.Target, r.Via),
			hint: "correct the route, or give its gateway this address; for a floating one, use --add-shared-address",
		})
	}
	d.receiver, d.route, d.flow.Hop, d.flow.Receiver = gateway, r, r.Via, gateway.Address
	d.flow.Redirected = r.Redirected
	if c := d.keptOut(gateway); c != nil {
		return d.fail("route", d.aboutGateway(c))
	}
	return d.pass("route", "%s through %s%s%s", r.Target, gateway, d.otherGateways(r), withoutNextHop(r))
}

// withoutNextHop returns a warning about the gateways of a route that do not answer for its next hop, or "".
func withoutNextHop(r *Route) string {
	var names []string
	for _, g := range r.Gateways {
		if g.Failures != nil && slices.Contains(g.Failures.WithoutNextHop, r.Target) {
			names = append(names, g.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("; the next hop of the route is not set up on %s, so traffic through it stops while no server runs: "+
		"run the install command of a new gateway invitation there", strings.Join(names, " and "))
}

// otherGateways returns " (pi2 is down)" for the gateways of a route that the sender does not use, or "".
func (d *diagnosis) otherGateways(r *Route) string {
	var states []string
	for _, g := range r.Gateways {
		if g.Address != d.flow.Receiver {
			states = append(states, g.Name+" is "+g.State)
		}
	}
	if len(states) == 0 {
		return ""
	}
	return " (" + strings.Join(states, ", ") + ")"
}

// aboutGateway makes a cause at the gateway say so.
func (d *diagnosis) aboutGateway(c *cause) *cause {
	if d.route == nil || c.at != d.receiver {
		return c
	}
	spare := slices.IndexFunc(d.route.Gateways, func(g admin.Gateway) bool {
		return g.Address != d.flow.Receiver && (g.State == admin.GatewayUp || g.State == admin.GatewayBack)
	})
	if spare >= 0 && c.kind == admin.CauseSilent {
		next := d.route.Gateways[spare].Name
		c.hint = fmt.Sprintf("with a quorum, the cluster moves %s to %s within seconds; for the gateway, %s", d.Sender, next, c.hint)
	}
	c.kind = admin.CauseGateway
	c.finding = fmt.Sprintf("the gateway to %s is down: %s%s", d.route.Target, c.finding, d.otherGateways(d.route))
	return c
}
