package admin

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// RulesText returns the rules as a person edits them: the text that they were made from, or else one in the language of rules. They are in
// JSON if that language cannot express them exactly. [ParseRules] reads all three. For a network with a policy, it is that policy.
func (n *NetworkSettings) RulesText() string {
	if text := cmp.Or(n.Policy, n.RulesSource); text != "" {
		return text
	}
	text := n.program().Format()
	if again, err := ParseRules([]byte(text)); err == nil && n.hasRulesOf(&again.NetworkSettings) {
		return text
	}
	return RuleFile{Rules: n.Rules, Tags: n.Tags, Capabilities: n.Capabilities}.String()
}

func (n *NetworkSettings) program() *rules.Program {
	p := &rules.Program{Rules: n.Rules}
	for _, t := range n.Tags {
		tag := rules.Tag{ID: t.ID, Name: t.Name}
		if t.Default != nil {
			tag.HasDefault, tag.Default = true, *t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, rules.Value(v))
		}
		p.Tags = append(p.Tags, tag)
	}
	for _, k := range n.Capabilities {
		p.Capabilities = append(p.Capabilities, rules.Capability{ID: k.ID, Name: k.Name, Default: k.Default, Rules: k.Rules})
	}
	return p
}

func (n *NetworkSettings) hasRulesOf(other *NetworkSettings) bool {
	sameRules := func(a, b []vl2.Rule) bool { return bytes.Equal(vl2.AppendRules(nil, a), vl2.AppendRules(nil, b)) }
	sameCapability := func(a, b NetworkCapability) bool {
		return a.ID == b.ID && a.Name == b.Name && a.Default == b.Default && sameRules(a.Rules, b.Rules)
	}
	sameTags := reflect.DeepEqual(n.program().Tags, other.program().Tags)
	return sameTags && sameRules(n.Rules, other.Rules) && slices.EqualFunc(n.Capabilities, other.Capabilities, sameCapability)
}
