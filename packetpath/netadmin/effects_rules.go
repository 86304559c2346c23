package netadmin

import (
	"bytes"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func (l *effectList) addRules(before, after *network.Set, old, n *network.Network) {
	if old == n {
		return
	}
	if bytes.Equal(old.Rules, n.Rules) && reflect.DeepEqual(old.Tags, n.Tags) && reflect.DeepEqual(old.Capabilities, n.Capabilities) {
		return
	}
	described := describeLogged(n)
	for _, text := range ruleWarnings(before, described, &admin.Change{Set: []string{"rules"}}) {
		l.add(admin.Effect{Kind: "rules", Text: text})
	}
	if len(ipv4.subnets(n.Routes)) > 0 && acceptsAny(described.Rules) && blocksARP(after, described) {
		text := `the rules let no ARP pass, so devices cannot use IPv4: begin them with "accept ethertype arp;"`
		l.add(admin.Effect{Kind: "rules-block-arp", Text: text})
	}
}

// blocksARP reports whether it is certain that ARP passes between no two devices. A list of allowed ports has that effect.
func blocksARP(set *network.Set, n *admin.Network) bool {
	namesDevice := func(r vl2.Rule) bool {
		return slices.Contains([]vl2.RuleType{vl2.MatchSource, vl2.MatchDest, vl2.MatchMACSource, vl2.MatchMACDest}, r.Type)
	}
	all := slices.Clone(n.Rules)
	for i := range n.Capabilities {
		all = append(all, n.Capabilities[i].Rules...)
	}
	kinds, complete := kindsOfDevices(set, n)
	if !complete || slices.ContainsFunc(all, namesDevice) {
		return false
	}
	ips := []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")} // any will do: rules see only that the sender owns its address
	device := func(a vl1.Address, kind admin.DeviceSettings) *admin.Device {
		return &admin.Device{Address: a, IPs: ips, DeviceSettings: kind}
	}
	for _, from := range kinds {
		for _, to := range kinds {
			if verdicts, err := n.ExplainRules(device(1, from), device(2, to), []string{"arp"}); err != nil || verdicts[0].Passes {
				return false
			}
		}
	}
	return true
}

// kindsOfDevices returns the combinations of tags and capabilities that authorized devices have, or may get when the rules are set:
// tags and capabilities must be defined before devices can have them. complete is false if there are too many to compare in pairs.
func kindsOfDevices(set *network.Set, n *admin.Network) (kinds []admin.DeviceSettings, complete bool) {
	const most = 12
	known := map[string]bool{}
	add := func(tags []admin.DeviceTag, capabilities []uint32) bool {
		if key := fmt.Sprint(tags, capabilities); !known[key] {
			known[key], kinds = true, append(kinds, admin.DeviceSettings{Tags: tags, Capabilities: capabilities})
		}
		return len(kinds) <= most
	}
	add(nil, nil)
	add(nil, each(n.Capabilities, func(c admin.NetworkCapability) uint32 { return c.ID }))
	for _, t := range n.Tags {
		for _, v := range t.Values {
			add([]admin.DeviceTag{{ID: t.ID, Value: v.Value}}, nil)
		}
	}
	for d := range set.Devices(n.ID) {
		if d.Authorized && len(d.Tags)+len(d.Capabilities) > 0 && !add(tagsOf(d), d.Capabilities) {
			break
		}
	}
	return kinds, len(kinds) <= most
}
