package admin

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// GatewayRoute is a route that names devices instead of an address. Each device gets one of them that works. It needs feature level 5.
type GatewayRoute struct {
	Target netip.Prefix `json:"target"`
	// Through are the gateways, by name or ZeroTier address. A device gets the nearest one, or the first of those that are equally near.
	Through []string `json:"through" limit:"16"`
	Else    []string `json:"else,omitempty" limit:"16"`         // gateways for the time in which all of Through are down
	For     []string `json:"for,omitempty" limit:"16,each=127"` // names, tags and groups of the devices that get the route; none: all

	// LANs are the subnets of the gateways. A device at their site with an address in one gets no route. They need feature level 6.
	LANs []netip.Prefix `json:"lans,omitempty" limit:"16"`
	// Inside are names, tags and groups of devices that count as in the LAN whenever they are at its site. They need feature level 6.
	Inside []string `json:"inside,omitempty" limit:"16,each=127"`
	// Outside are names, tags and groups of devices that never count as in the LAN. They need feature level 6.
	Outside []string `json:"outside,omitempty" limit:"16,each=127"`

	// Probe is a host in Target that members ping through each gateway. Without it, they choose one. It needs feature level 6.
	Probe netip.Addr `json:"probe,omitzero"`
}

// HasLANOptions reports whether the route has LANs, Inside or Outside.
func (r *GatewayRoute) HasLANOptions() bool { return len(r.LANs)+len(r.Inside)+len(r.Outside) > 0 }

// Gateway is a device that a [GatewayRoute] names.
type Gateway struct {
	Address vl1.Address `json:"address"`
	Name    string      `json:"name"`  // as the routes call it
	State   string      `json:"state"` // such as [GatewayUp]
	Since   time.Time   `json:"since,omitzero"`
	Returns time.Time   `json:"returns,omitzero"` // when its devices return, if it is back and stays well
	// Failures are the probes that it fails, if there are any.
	Failures *GatewayFailures `json:"failures,omitempty"`
}

// GatewayFailures are the ranges for which a gateway fails a probe.
type GatewayFailures struct {
	// NotForwarding has the ranges for which it fails a probe that another gateway passes.
	NotForwarding []netip.Prefix `json:"not_forwarding,omitempty"`
	// WithoutNextHop has the ranges for whose virtual next hop it does not answer. Devices then need the cluster to keep using it.
	WithoutNextHop []netip.Prefix `json:"without_next_hop,omitempty"`
	// WithoutRedirects has the ranges for which it drops frames with the MAC of another gateway. Some systems then switch to it late.
	WithoutRedirects []netip.Prefix `json:"without_redirects,omitempty"`
}

// States of a [Gateway].
const (
	GatewayUp      = "up"
	GatewayDown    = "down"
	GatewayBack    = "back"           // it answers again, and is used only if no other one is up
	GatewayUnknown = "not heard yet"  // since it became a gateway
	GatewayOut     = "not authorized" // or forgotten
	// GatewayNotForwarding is the state of a gateway that answers, but fails a probe that another one passes.
	GatewayNotForwarding = "not forwarding"
)

// Internet is the target of the route to an exit node.
var Internet = netip.MustParsePrefix("0.0.0.0/0")

// ExitWithoutIPv6 is the warning about a network whose exit nodes carry only IPv4.
const ExitWithoutIPv6 = "the exit node carries only IPv4: Linux devices that use it have no IPv6, and other devices send IPv6 past it; " +
	"turn IPv6 off on these, or add an exit node for ::/0"

// Gateway returns the gateway that a route of the network calls by a name, or nil.
func (n *Network) Gateway(name string) *Gateway {
	if i := slices.IndexFunc(n.Gateways, func(g Gateway) bool { return g.Name == name }); i >= 0 {
		return &n.Gateways[i]
	}
	return nil
}

// RouteTexts returns all routes of a network as [ParseRoutes] reads them.
func (n *NetworkSettings) RouteTexts() (all []string) {
	for _, r := range n.Routes {
		all = append(all, r.String())
	}
	for i := range n.GatewayRoutes {
		all = append(all, n.GatewayRoutes[i].String())
	}
	return all
}

// String returns "192.168.7.0/24 through pi1 or pi2 else nas for staff and guests probe 192.168.7.50".
func (r *GatewayRoute) String() string {
	text := r.Target.String() + " through " + strings.Join(r.Through, " or ")
	if len(r.Else) > 0 {
		text += " else " + strings.Join(r.Else, " or ")
	}
	if len(r.For) > 0 {
		text += " for " + strings.Join(r.For, " and ")
	}
	text += r.LANOptions()
	if r.Probe.IsValid() {
		text += " probe " + r.Probe.String()
	}
	return text
}

// LANOptions returns " lan 192.168.7.0/24 inside phones outside laptop", or "".
func (r *GatewayRoute) LANOptions() (text string) {
	var lans []string
	for _, p := range r.LANs {
		lans = append(lans, p.String())
	}
	for i, list := range [][]string{lans, r.Inside, r.Outside} {
		if len(list) > 0 {
			text += " " + lanWords[i] + " " + strings.Join(list, " and ")
		}
	}
	return text
}

// WithoutGateways returns routes without some of their gateways. A route that loses its last one is dropped.
func WithoutGateways(routes []GatewayRoute, isGone func(r *GatewayRoute, gateway string) bool) (next []GatewayRoute) {
	for _, r := range routes {
		isGoneHere := func(gateway string) bool { return isGone(&r, gateway) }
		r.Through, r.Else = slices.DeleteFunc(slices.Clone(r.Through), isGoneHere), slices.DeleteFunc(slices.Clone(r.Else), isGoneHere)
		if len(r.Through) == 0 {
			r.Through, r.Else = r.Else, nil
		}
		if len(r.Through) > 0 {
			next = append(next, r)
		}
	}
	return next
}

// routeWords divide the names in a route.
var routeWords = []string{"through", "via", "else", "for", "or", "and", ","}

// lanWords begin the options of a route. Devices may be called so, too: see [beginsLANOption].
var lanWords = []string{"lan", "inside", "outside"}

func isLANWord(word string) bool { return slices.Contains(lanWords, strings.ToLower(word)) }

// beginsLANOption reports whether the words after a name begin an option. Otherwise they belong to the name.
func beginsLANOption(words []string) bool {
	if len(words) < 2 || !isLANWord(words[0]) || slices.Contains(routeWords, strings.ToLower(words[1])) {
		return false
	}
	return !strings.EqualFold(words[0], "lan") || looksLikeIP(words[1])
}

// quotes may stand around a name.
const quotes = "\"'`“”‘’"

// FitsRoute reports whether a name can stand in a route as it is.
func FitsRoute(name string) bool {
	words := strings.Fields(name)
	isRouteWord := func(word string) bool { return slices.Contains(routeWords, strings.ToLower(word)) }
	return name != "" && strings.Join(words, " ") == name && !strings.ContainsAny(name, ",;\ufeff") &&
		strings.Trim(name, quotes) == name &&
		!slices.ContainsFunc(words, isRouteWord) && !slices.ContainsFunc(words[1:], isLANWord) && !beginsRoute(name)
}

// ParseRange reads a range such as 192.168.7.0/24. "internet" is the default route of IPv4.
func ParseRange(text string) (netip.Prefix, error) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, "internet") {
		return Internet, nil
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, fmt.Errorf("%q is neither a range such as 192.168.7.0/24, nor the word internet", text)
	}
	return p.Masked(), nil
}

// looksLikeIP reports whether a text is an IP address or a range, or a mistyped one.
func looksLikeIP(text string) bool {
	return strings.Count(text, ":") >= 2 || strings.Count(text, ".") >= 2 && text[0] >= '0' && text[0] <= '9'
}

func beginsRoute(item string) bool {
	first, _, _ := strings.Cut(item, " ")
	_, err := ParseRange(first)
	return err == nil || looksLikeIP(first)
}

// namesDevices reports whether a text is meant as a [GatewayRoute]. People write "via" for that, too.
func namesDevices(text string) bool {
	words := strings.Fields(strings.ToLower(text))
	return len(words) > 1 && words[1] == "through" || len(words) > 2 && words[1] == "via" && !looksLikeIP(words[2])
}

// SplitRoutes is [SplitList] for routes. A comma between the names in a route does not end it.
func SplitRoutes(texts ...string) (routes []string) {
	for _, item := range SplitList(texts...) {
		if last := len(routes) - 1; last >= 0 && namesDevices(routes[last]) && !beginsRoute(item) {
			routes[last] += ", " + item
		} else {
			routes = append(routes, item)
		}
	}
	return routes
}

// ParseRoutes reads routes of both kinds. The error joins those of all texts.
func ParseRoutes(texts ...string) (routes []NetworkRoute, through []GatewayRoute, err error) {
	for _, text := range texts {
		var wrong error
		if namesDevices(text) {
			var r GatewayRoute
			r, wrong = ParseGatewayRoute(text)
			through = append(through, r)
		} else {
			var r NetworkRoute
			r, wrong = ParseRoute(text)
			routes = append(routes, r)
		}
		err = errors.Join(err, wrong)
	}
	return routes, through, err
}

// cutProbe takes "probe ADDRESS" out of the words of a route. Without an address, the word is part of a name.
func cutProbe(words []string) (rest []string, probe netip.Addr, err error) {
	for i := 2; i+1 < len(words); i++ {
		if !strings.EqualFold(words[i], "probe") || !looksLikeIP(words[i+1]) {
			continue
		}
		if probe, err = netip.ParseAddr(words[i+1]); err != nil || probe.Zone() != "" {
			return nil, probe, fmt.Errorf("%q is not the address of a host to probe", words[i+1])
		}
		return slices.Delete(words, i, i+2), probe.Unmap(), nil
	}
	return words, probe, nil
}

// ParseGatewayRoute is the reverse of [GatewayRoute.String].
func ParseGatewayRoute(text string) (r GatewayRoute, err error) {
	refuse := func(why string) error {
		return fmt.Errorf("route %q: %s: write 192.168.7.0/24 through pi1 or pi2, and perhaps add: else nas for staff", text, why)
	}
	if !namesDevices(text) {
		return r, refuse("it names no device")
	}
	words := strings.Fields(strings.ReplaceAll(text, ",", " , "))
	if r.Target, err = ParseRange(words[0]); err != nil {
		return r, fmt.Errorf("route %q: %w", text, err)
	}
	words, r.Probe, err = cutProbe(words)
	if err != nil {
		return r, fmt.Errorf("route %q: %w", text, err)
	}
	list, name := &r.Through, []string(nil)
	endName := func() {
		if unquoted := strings.Trim(strings.Join(name, " "), quotes); unquoted != "" {
			*list = append(*list, unquoted)
		}
		name = nil
	}
	var lans []string
	options := map[string]*[]string{"lan": &lans, "inside": &r.Inside, "outside": &r.Outside}
	for i, word := range words[2:] {
		lower := strings.ToLower(word)
		if len(name) > 0 && beginsLANOption(words[2+i:]) {
			endName()
			if len(*list) == 0 {
				return r, refuse(fmt.Sprintf("a name is missing before %q", word))
			}
			list = options[lower]
			continue
		}
		if !slices.Contains(routeWords, lower) {
			name = append(name, word)
			continue
		}
		endName()
		switch {
		case lower == "or", lower == "and", lower == ",":
		case len(*list) == 0:
			return r, refuse(fmt.Sprintf("a name is missing before %q", word))
		case lower == "else" && list == &r.Through:
			list = &r.Else
		case lower == "for" && list != &r.For:
			list = &r.For
		default:
			return r, refuse(fmt.Sprintf("%q cannot stand there", word))
		}
	}
	if endName(); len(*list) == 0 {
		return r, refuse("a name is missing at the end")
	}
	for _, lan := range lans {
		p, err := netip.ParsePrefix(lan)
		if err != nil {
			return r, fmt.Errorf("route %q: %q after lan is not a subnet such as 192.168.7.0/24", text, lan)
		}
		r.LANs = append(r.LANs, p.Masked())
	}
	return r, nil
}
