package install

import (
	_ "embed"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// gatewayShell is the part of an invitation that makes a gateway. It installs the other three as one program.
var (
	//go:embed gateway.sh
	gatewayShell string
	//go:embed firewall.sh
	firewallShell string // loads rules into nftables or iptables
	//go:embed rules.sh
	rulesShell string // decides what passes
	//go:embed forward.sh
	forwardShell string // starts, watches and removes the gateway
)

// OnlyLinux is why a device with another system cannot use an invitation for a gateway.
const OnlyLinux = "This invitation makes a gateway, and only Linux can be one by this line."

// gatewayShell returns the functions that make a gateway, or some that do nothing.
func (v *Invitation) gatewayShell() string {
	if len(v.GatewayTo) == 0 {
		return "may_be_gateway() { :; }\nbecome_gateway() { :; }\nkeep_gateway() { :; }\nresign_gateway() { :; }\n"
	}
	lans := slices.DeleteFunc(slices.Clone(v.GatewayTo), func(p netip.Prefix) bool { return p.Bits() == 0 })
	var twoWay, routed []netip.Prefix
	if v.SiteToSite {
		twoWay = lans
	}
	if v.NoMasquerade {
		routed = lans
	}
	return strings.NewReplacer(
		"@GATEWAY_RANGES@", words(v.GatewayTo), "@TWO_WAY@", words(twoWay), "@ROUTED@", words(routed),
		"@HOPS@", words(v.Hops), "@PROBERS@", words(v.Probers), "@FORWARD@", firewallShell+"\n"+rulesShell+"\n"+forwardShell,
	).Replace(gatewayShell)
}

// words returns a list for the shell.
func words[T fmt.Stringer](all []T) string {
	texts := make([]string, len(all))
	for i, item := range all {
		texts[i] = item.String()
	}
	return strings.Join(texts, " ")
}
