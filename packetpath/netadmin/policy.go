package netadmin

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// A policy is stored as its text. Each member compiles it: see package reach.

// ruleSettings are those that a policy takes the place of.
const ruleSettings = network.NetworkRules | network.NetworkTags | network.NetworkCapabilities | network.NetworkRulesSource

// PolicyMeaning are the settings from which the rules and tags of a policy are made.
const PolicyMeaning = network.NetworkPolicy | network.NetworkServices | network.NetworkServiceTags |
	network.NetworkGatewayRoutes | addressing

// settlePolicy keeps a network from having both a policy and rules. It adds to a change of the policy the settings that follow from it.
func settlePolicy(n *network.Network, q *network.Change) error {
	next := n.With(q)
	switch {
	case n.Policy == "" && next.Policy == "":
		q.Set &^= network.NetworkPolicy // it needs feature level 5
		return nil
	case next.Policy == "" && q.Set&network.NetworkRules == 0 && q.Set&network.NetworkRulesSource == 0:
		return admin.Refuse("", "without its policy, the network needs rules", `set "rules" in the same change`)
	case next.Policy == "":
		return nil
	case q.Set&network.NetworkPolicy == 0 && !sameRuleSettings(n, next):
		const hint = "change the policy, or replace it by rules, with rootctl network rules set or in the console"
		return admin.Refuse("", "the network has a policy, which these rules would overwrite", hint)
	case q.Set&network.NetworkPolicy == 0:
		return nil
	}
	described := describeLogged(next)
	described.Tags = tagsFromLog(n)
	if err := described.SetPolicy(next.Policy); err != nil {
		return fmt.Errorf("policy: %w", err)
	}
	rules := vl2.AppendRules(nil, described.Rules)
	if q.Set&network.NetworkRules != 0 && !bytes.Equal(q.To.Rules, rules) || len(q.To.Capabilities) > 0 {
		return admin.Refuse("", "a network has a policy or rules, and the change has both", "leave one out")
	}
	q.Set |= ruleSettings
	q.To.Policy, q.To.Rules, q.To.RulesSource = described.Policy, rules, ""
	return tagsToLog(described.Tags, &q.To)
}

func sameRuleSettings(a, b *network.Network) bool {
	return bytes.Equal(a.Rules, b.Rules) && reflect.DeepEqual(tagsFromLog(a), tagsFromLog(b)) && len(a.Capabilities) == len(b.Capabilities)
}

// checkPolicy refuses a change after which the policy cannot be compiled. Routes and services make its rules longer, too.
func checkPolicy(n *network.Network, q *network.Change) error {
	if n.Policy == "" && q.To.Policy == "" {
		return nil
	}
	if _, err := reach.Policy(n); err != nil && q.Set&network.NetworkPolicy == 0 {
		return nil // it must not hold up other changes
	}
	if _, err := reach.Policy(n.With(q)); err != nil {
		return fmt.Errorf("policy: %w", err)
	}
	return nil
}

// GroupsIn returns the groups of the sign-in that the settings of a network name. Of a person's groups, only those in use are stored.
func GroupsIn(n *network.Network) (groups []string) {
	for i := range n.GatewayRoutes {
		for _, word := range n.GatewayRoutes[i].For {
			if group, ok := policy.GroupOf(word); ok {
				groups = append(groups, group)
			}
		}
	}
	if p, err := policy.Parse(n.Policy); err == nil {
		groups = append(groups, p.Groups()...)
	}
	return groups
}

// describeLogged converts what rules and policies depend on for the admin API.
func describeLogged(n *network.Network) *admin.Network {
	described := &admin.Network{ID: n.ID, NetworkSettings: describeSettings(n)}
	for _, s := range n.Services {
		described.Services = append(described.Services, admin.NetworkService{Name: s.Name, Addresses: s.Addresses})
	}
	return described
}

// policyFlaws returns what keeps a policy from working, whichever devices the network has.
func policyFlaws(n *network.Entry) (all []flaw) {
	p, err := reach.Policy(n.Network)
	if err != nil {
		return []flaw{newFlaw(broken, "policy", "", "the policy cannot be used, so no frame passes: %v", err)}
	}
	if p == nil {
		return nil
	}
	for line, w := range p.Words() {
		known := slices.ContainsFunc(all, func(f flaw) bool { return f.subject == w.Text })
		if w.Routed() && !w.HasRoute() && !known {
			const text = "line %d of the policy: no route leads to %s through a gateway; devices of the network go by their names"
			all = append(all, newFlaw(doubtful, "policy-no-route", w.Text, text, line, w.Text))
		}
	}
	if len(n.Bridges) > 0 {
		all = append(all, newFlaw(doubtful, "policy-bridge", "", "the policy drops the frames of machines behind bridges such as %s: "+
			"make it a gateway, or use rules", n.Bridges[0]))
	}
	return all
}
