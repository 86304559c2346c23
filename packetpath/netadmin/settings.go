package netadmin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// setting connects one setting of a network in the admin API with its field in the log.
type setting struct {
	name    string // in [admin.Change.Set]
	field   network.Fields
	toLog   func(*admin.Change, *network.Network) error
	fromLog func(*network.Network, *admin.Change) // nil: another setting shows it
}

// Short names for the table.
type (
	inAPI = *admin.Change
	inLog = *network.Network
)

// networkSettings has a row for each setting. Its name is the JSON tag of the field in the admin API.
var networkSettings = []setting{
	same(network.NetworkName, func(a inAPI, n inLog) (*string, *string) { return &a.Name, &n.Name }),
	same(network.NetworkPublic, func(a inAPI, n inLog) (*bool, *bool) { return &a.Public, &n.Public }),
	same(network.NetworkAssignV4, func(a inAPI, n inLog) (*bool, *bool) { return &a.Assign.IPv4, &n.AssignV4 }),
	same(network.NetworkAssignV6, func(a inAPI, n inLog) (*bool, *bool) { return &a.Assign.IPv6, &n.AssignV6 }),
	same(network.NetworkRFC4193, func(a inAPI, n inLog) (*bool, *bool) { return &a.Assign.RFC4193, &n.RFC4193 }),
	same(network.NetworkSixPlane, func(a inAPI, n inLog) (*bool, *bool) { return &a.Assign.SixPlane, &n.SixPlane }),
	same(network.NetworkRulesSource, func(a inAPI, n inLog) (*string, *string) { return &a.RulesSource, &n.RulesSource }),
	same(network.NetworkPolicy, func(a inAPI, n inLog) (*string, *string) { return &a.Policy, &n.Policy }),
	// The member derives the level from the text, and refuses a text that the cluster's level lacks the grammar for.
	converted(0, func(a inAPI) *uint16 { return &a.PolicyLevel }, func(uint16, inLog) error { return nil }, nil),
	same(network.NetworkTests, func(a inAPI, n inLog) (*[]string, *[]string) { return &a.Tests, &n.Tests }),
	same(network.NetworkRelays, func(a inAPI, n inLog) (*[]vl1.Address, *[]vl1.Address) { return &a.Relays, &n.Relays }),
	converted(network.NetworkWindow, func(a inAPI) *uint32 { return &a.CertificateWindowSeconds }, windowToLog,
		func(n inLog) uint32 { return uint32(n.EffectiveWindow() / time.Second) }),
	same(network.NetworkTraceTarget, func(a inAPI, n inLog) (*vl1.Address, *vl1.Address) { return &a.TraceTarget, &n.TraceTarget }),
	same(network.NetworkTraceLevel, func(a inAPI, n inLog) (*uint32, *uint32) { return &a.TraceLevel, &n.TraceLevel }),
	converted(network.NetworkNoBroadcast, func(a inAPI) *bool { return &a.Broadcast },
		func(on bool, n inLog) error { n.NoBroadcast = !on; return nil },
		func(n inLog) bool { return !n.NoBroadcast }),
	converted(network.NetworkMTU, func(a inAPI) *uint16 { return &a.MTU },
		func(mtu uint16, n inLog) error { n.MTU = mtu; return nil },
		inLog.EffectiveMTU),
	converted(network.NetworkMulticastLimit, func(a inAPI) *uint32 { return &a.MulticastLimit },
		func(limit uint32, n inLog) error { n.MulticastLimit = cmp.Or(limit, network.NoMulticast); return nil },
		inLog.EffectiveMulticastLimit),
	converted(network.NetworkDNS, func(a inAPI) *admin.DNS { return &a.DNS },
		func(d admin.DNS, n inLog) error { n.DNSDomain, n.DNSServers = d.Domain, d.Servers; return nil },
		func(n inLog) admin.DNS { return admin.DNS{Domain: n.DNSDomain, Servers: n.DNSServers} }),
	converted(network.NetworkRules, func(a inAPI) *[]vl2.Rule { return &a.Rules },
		func(all []vl2.Rule, n inLog) error { n.Rules = vl2.AppendRules(nil, all); return nil },
		func(n inLog) []vl2.Rule { return rules(n.Rules) }),
	converted(network.NetworkRecords, func(a inAPI) *[]string { return &a.Records },
		func(lines []string, n inLog) error { n.Records = lines; return nil },
		func(n inLog) []string { return orEmpty(n.Records) }),
	converted(network.NetworkExtra, func(a inAPI) *json.RawMessage { return &a.Extra }, extraToLog,
		func(n inLog) json.RawMessage { return n.Extra }),
	converted(network.NetworkExtraPatch, func(a inAPI) *json.RawMessage { return &a.ExtraPatch }, extraToLog, nil),
	converted(network.NetworkRoutes, func(a inAPI) *[]admin.NetworkRoute { return &a.Routes }, routesToLog, routesFromLog),
	converted(network.NetworkGatewayRoutes, func(a inAPI) *[]admin.GatewayRoute { return &a.GatewayRoutes },
		gatewayRoutesToLog, gatewayRoutesFromLog),
	converted(network.NetworkPools, func(a inAPI) *[]admin.AddressPool { return &a.Pools }, poolsToLog, poolsFromLog),
	converted(network.NetworkTags, func(a inAPI) *[]admin.NetworkTag { return &a.Tags }, tagsToLog, tagsFromLog),
	converted(network.NetworkCapabilities, func(a inAPI) *[]admin.NetworkCapability { return &a.Capabilities },
		capabilitiesToLog, capabilitiesFromLog),
	converted(network.NetworkResolvers, func(a inAPI) *[]netip.AddrPort { return &a.Resolvers }, resolversToLog, resolversFromLog),
	converted(network.NetworkSuffixResolvers, func(a inAPI) *[]admin.SuffixResolver { return &a.SuffixResolvers },
		suffixResolversToLog, suffixResolversFromLog),
	converted(network.NetworkSharedDomain, func(a inAPI) *bool { return &a.SharedDomain },
		func(isShared bool, n inLog) error { n.SharedDomain = isShared; return nil },
		func(n inLog) bool { return n.SharedDomain }),
	same(network.NetworkSystemResolvers, func(a inAPI, n inLog) (*bool, *bool) { return &a.SystemResolvers, &n.SystemResolvers }),
	converted(network.NetworkServiceTags, func(a inAPI) *[]admin.DeviceTag { return &a.ServiceTags }, serviceTagsToLog, serviceTagsFromLog),
	converted(network.NetworkWatches, func(a inAPI) *[]admin.TagWatch { return &a.Watches }, watchesToLog, watchesFromLog),
	// Services name members, so services.go converts them with the state of the cluster.
	converted(network.NetworkServices, func(a inAPI) *[]admin.NetworkService { return &a.Services },
		func([]admin.NetworkService, inLog) error { return nil }, nil),

	// These set several of the settings above at once.
	{name: "assign", field: network.NetworkAssign, toLog: func(a inAPI, n inLog) error {
		n.AssignV4, n.AssignV6, n.RFC4193, n.SixPlane = a.Assign.IPv4, a.Assign.IPv6, a.Assign.RFC4193, a.Assign.SixPlane
		return nil
	}},
	{name: "trace", field: network.NetworkTrace, toLog: func(a inAPI, n inLog) error {
		n.TraceTarget, n.TraceLevel = a.TraceTarget, a.TraceLevel
		return nil
	}},
}

// converted is a setting with different forms in the API and the log. fromLog may be nil.
func converted[T any](field network.Fields, in func(inAPI) *T, toLog func(T, inLog) error, fromLog func(inLog) T) setting {
	var named admin.Change
	named.Mark(in(&named))
	s := setting{name: named.Set[0], field: field, toLog: func(a inAPI, n inLog) error { return toLog(*in(a), n) }}
	if fromLog != nil {
		s.fromLog = func(n inLog, a inAPI) { *in(a) = fromLog(n) }
	}
	return s
}

// same is a setting with one form in the API and the log.
func same[T any](field network.Fields, both func(inAPI, inLog) (*T, *T)) setting {
	var named admin.Change
	api, _ := both(&named, new(network.Network))
	named.Mark(api)
	return setting{
		name: named.Set[0], field: field,
		toLog:   func(a inAPI, n inLog) error { from, to := both(a, n); *to = *from; return nil },
		fromLog: func(n inLog, a inAPI) { to, from := both(a, n); *to = *from },
	}
}

// logChange converts a change to the form that the log stores.
func logChange(c *admin.Change) (*network.Change, error) {
	q := &network.Change{To: network.Network{ID: c.ID, Revision: c.Revision}}
	if c.Revision != 0 {
		q.Set = network.NetworkRevision
	}
	for _, name := range c.Set {
		i := slices.IndexFunc(networkSettings, func(s setting) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no setting %q", name)
		}
		if err := networkSettings[i].toLog(c, &q.To); err != nil {
			return nil, err
		}
		q.Set |= networkSettings[i].field
	}
	if both := network.NetworkExtra | network.NetworkExtraPatch; q.Set&both == both {
		return nil, errExtraTwice
	}
	return q, nil
}

var errExtraTwice = errors.New("set extra or extra_patch, not both")

// describeSettings converts the settings of a network for the admin API, except its services.
func describeSettings(n *network.Network) admin.NetworkSettings {
	var c admin.Change
	for _, s := range networkSettings {
		if s.fromLog != nil {
			s.fromLog(n, &c)
		}
	}
	return c.NetworkSettings
}

func rules(b []byte) []vl2.Rule {
	r, _ := vl2.DecodeRules(b) // the log accepts only valid rules
	return orEmpty(r)
}

// windowToLog stores the default in one form, so that sending it back does not count as a change.
func windowToLog(seconds uint32, n *network.Network) error {
	if n.Window = time.Duration(seconds) * time.Second; n.Window == network.DefaultWindow {
		n.Window = 0
	}
	return nil
}

func extraToLog(object json.RawMessage, n *network.Network) (err error) {
	n.Extra, err = network.CanonicalExtra(object)
	return err
}

// each converts the elements of a list. The result is never nil, so that JSON shows an empty list.
func each[A, B any](all []A, convert func(A) B) []B {
	list := make([]B, len(all))
	for i := range all {
		list[i] = convert(all[i])
	}
	return list
}

func routesToLog(all []admin.NetworkRoute, n *network.Network) error {
	if slices.ContainsFunc(all, func(r admin.NetworkRoute) bool { return !r.Target.IsValid() }) {
		return errors.New("a route has no target such as 10.1.0.0/16")
	}
	n.Routes = each(all, func(r admin.NetworkRoute) vl2.Route { return vl2.Route{Target: r.Target.Masked(), Via: r.Via} })
	return nil
}

func routesFromLog(n *network.Network) []admin.NetworkRoute {
	return each(n.Routes, func(r vl2.Route) admin.NetworkRoute { return admin.NetworkRoute{Target: r.Target, Via: r.Via} })
}

func poolsToLog(all []admin.AddressPool, n *network.Network) error {
	n.Pools = each(all, func(p admin.AddressPool) network.Pool { return network.Pool(p) })
	return nil
}

func poolsFromLog(n *network.Network) []admin.AddressPool {
	return each(n.Pools, func(p network.Pool) admin.AddressPool { return admin.AddressPool(p) })
}

func resolversToLog(all []netip.AddrPort, n *network.Network) error {
	n.Resolvers = each(all, netip.AddrPort.String)
	return nil
}

func resolversFromLog(n *network.Network) []netip.AddrPort {
	return each(n.Resolvers, func(text string) netip.AddrPort {
		at, _ := netip.ParseAddrPort(text) // the log accepts only valid ones
		return at
	})
}

func suffixResolversToLog(all []admin.SuffixResolver, n *network.Network) error {
	for _, r := range all {
		n.SuffixResolvers = append(n.SuffixResolvers, network.SuffixResolver{Suffix: r.Suffix, Address: r.Address.String()})
	}
	return nil
}

func suffixResolversFromLog(n *network.Network) (all []admin.SuffixResolver) {
	for _, r := range n.SuffixResolvers {
		at, _ := netip.ParseAddrPort(r.Address) // the log accepts only valid ones
		all = append(all, admin.SuffixResolver{Suffix: r.Suffix, Address: at})
	}
	return all
}

func tagsToLog(all []admin.NetworkTag, n *network.Network) error {
	n.Tags = each(all, func(t admin.NetworkTag) network.Tag {
		tag := network.Tag{ID: t.ID, Name: t.Name}
		if t.Default != nil {
			tag.HasDefault, tag.Default = true, *t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, network.TagValue{Name: v.Name, Value: v.Value, Flag: v.Flag})
		}
		return tag
	})
	slices.SortFunc(n.Tags, func(a, b network.Tag) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

func tagsFromLog(n *network.Network) []admin.NetworkTag {
	return each(n.Tags, func(t network.Tag) admin.NetworkTag {
		tag := admin.NetworkTag{ID: t.ID, Name: t.Name}
		if t.HasDefault {
			tag.Default = &t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, admin.TagValue{Name: v.Name, Value: v.Value, Flag: v.Flag})
		}
		return tag
	})
}

func capabilitiesToLog(all []admin.NetworkCapability, n *network.Network) error {
	n.Capabilities = each(all, func(c admin.NetworkCapability) network.Capability {
		return network.Capability{ID: c.ID, Name: c.Name, Default: c.Default, Rules: vl2.AppendRules(nil, c.Rules)}
	})
	slices.SortFunc(n.Capabilities, func(a, b network.Capability) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

func capabilitiesFromLog(n *network.Network) []admin.NetworkCapability {
	return each(n.Capabilities, func(c network.Capability) admin.NetworkCapability {
		return admin.NetworkCapability{ID: c.ID, Name: c.Name, Default: c.Default, Rules: rules(c.Rules)}
	})
}

// RulesText returns the policy or the rules of a network, in a form that [admin.Network.ParseRulesOrPolicy] accepts. Rules that were not
// written as text are JSON.
func RulesText(n *network.Network) string {
	if text := cmp.Or(n.Policy, n.RulesSource); text != "" {
		return text
	}
	file := admin.RuleFile{Rules: orEmpty(rules(n.Rules)), Tags: orEmpty(tagsFromLog(n)), Capabilities: orEmpty(capabilitiesFromLog(n))}
	text, _ := json.Marshal(file) // plain data
	return string(text)
}
