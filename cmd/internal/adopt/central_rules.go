package adopt

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// centralRules are the rules, tags and capabilities of a network.
type centralRules struct {
	admin.NetworkSettings
	missing  bool
	warnings []string
	err      error
}

// readRules takes the compiled rules, because those are in effect. It keeps their text if that means the same.
func (c *CentralNetwork) readRules(top, config *fields) *centralRules {
	flow := newFields(c.flowRule)
	flowConfig := flow.object("config")
	source := cmp.Or(top.text("rulesSource"), flowConfig.text("source"), flow.text("source"))
	isCompiled := config.has("rules")
	compiled := object{"rules": config.list("rules"), "tags": config.list("tags"), "capabilities": config.list("capabilities")}
	tagNames, capabilityNames := takeAs[object](top, "tagsByName", "an object"), takeAs[object](top, "capabilitiesByName", "an object")
	written, textErr := admin.ParseRules([]byte(source))
	r := &centralRules{err: flow.err()}
	switch kind := loose.String(c.flowRule["kind"], "custom"); {
	case isCompiled:
		r.err = controllerapi.CheckRules(compiled)
		r.NetworkSettings = controllerapi.ReadNetwork(compiled, nil).NetworkSettings
		if textErr == nil && sameRules(&r.NetworkSettings, &written.NetworkSettings) {
			r.NetworkSettings = written.NetworkSettings
			break
		}
		r.addNames(tagNames, capabilityNames)
		if source != "" {
			r.warnings = append(r.warnings, "rulesSource is left out, because it differs from the rules in effect, which are taken over")
		}
	case kind != "custom":
		settings, _ := json.Marshal(c.flowRule["config"]) // it was read from JSON
		r.dropAll(fmt.Sprintf("Central does not return the rules behind its setting %q %s", kind, settings))
	case source == "":
		r.dropAll("its rules were not among the data (rulesSource, config.rules or flow-rule)")
	case textErr != nil:
		r.dropAll("the text of its rules cannot be compiled: " + textErr.Error())
	default:
		r.NetworkSettings = written.NetworkSettings
	}
	return r
}

func (r *centralRules) dropAll(why string) {
	r.missing, r.Rules, r.RulesSource = true, []vl2.Rule{{Type: vl2.ActionDrop}}, "drop;\n"
	r.warnings = append(r.warnings, why+", so no frame passes until you write them: rootctl network policy set")
}

// sameRules reports whether two networks have the same rules, tags and capabilities, apart from their names.
func sameRules(a, b *admin.NetworkSettings) bool {
	same := func(x, y []vl2.Rule) bool { return bytes.Equal(vl2.AppendRules(nil, x), vl2.AppendRules(nil, y)) }
	sameTag := func(x, y admin.NetworkTag) bool { return x.ID == y.ID && sameJSON(x.Default, y.Default) }
	sameCapability := func(x, y admin.NetworkCapability) bool {
		return x.ID == y.ID && x.Default == y.Default && same(x.Rules, y.Rules)
	}
	return same(a.Rules, b.Rules) && slices.EqualFunc(a.Tags, b.Tags, sameTag) &&
		slices.EqualFunc(a.Capabilities, b.Capabilities, sameCapability)
}

// addNames reads tagsByName and capabilitiesByName.
func (r *centralRules) addNames(tags, capabilities object) {
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		tag, _ := tags[name].(object)
		i := slices.IndexFunc(r.Tags, func(t admin.NetworkTag) bool { return isID(tag["id"]) && uint64(t.ID) == loose.Uint(tag["id"], 0) })
		if i >= 0 {
			r.Tags[i].Name, r.Tags[i].Values = name, append(tagValues(tag["enums"], false), tagValues(tag["flags"], true)...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(capabilities)) {
		id := capabilities[name]
		i := slices.IndexFunc(r.Capabilities, func(c admin.NetworkCapability) bool { return isID(id) && uint64(c.ID) == loose.Uint(id, 0) })
		if i >= 0 {
			r.Capabilities[i].Name = name
		}
	}
}

func tagValues(byName any, areFlags bool) (values []admin.TagValue) {
	m, _ := byName.(object)
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if isID(m[name]) {
			values = append(values, admin.TagValue{Name: name, Value: uint32(loose.Uint(m[name], 0)), Flag: areFlags})
		}
	}
	return values
}

func (r *centralRules) apply(n *admin.Adopted) {
	n.Rules, n.Tags, n.Capabilities, n.RulesSource = r.Rules, r.Tags, r.Capabilities, r.RulesSource
	n.Mark(&n.Rules, &n.Tags, &n.Capabilities, &n.RulesSource)
	n.Warnings = append(n.Warnings, r.warnings...)
	all := slices.Clone(n.Rules)
	for _, c := range n.Capabilities {
		all = append(all, c.Rules...)
	}
	has := func(types ...vl2.RuleType) bool {
		return slices.ContainsFunc(all, func(rule vl2.Rule) bool { return slices.Contains(types, rule.Type) })
	}
	if has(vl2.MatchMACSource, vl2.MatchMACDest) {
		warn(n, "its rules name MAC addresses, and those of devices change with the ID of the network: check the rules")
	}
	if (n.Assign.RFC4193 || n.Assign.SixPlane) && has(vl2.MatchIPv6Source, vl2.MatchIPv6Dest) {
		warn(n, "its rules name IPv6 addresses, and some of those change with the ID of the network: check the rules")
	}
}
