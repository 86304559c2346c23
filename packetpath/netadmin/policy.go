package netadmin

import (
	"bytes"
	"fmt"
	"reflect"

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
const PolicyMeaning = network.NetworkPolicy | network.NetworkPolicyLevel | network.NetworkServices | network.NetworkServiceTags |
	network.NetworkGatewayRoutes | addressing

// settlePolicy keeps a network from having both a policy and rules. It adds to a change of the policy the settings that follow from it.
func (svc *Service) settlePolicy(n *network.Network, q *network.Change) error {
	next := n.With(q)
	switch {
	case n.Policy == "" && next.Policy == "":
		q.Set &^= network.NetworkPolicy // it needs feature level 5
		return nil
	case next.Policy == "" && q.Set&network.NetworkRules == 0 && q.Set&network.NetworkRulesSource == 0:
		return admin.Refuse("", "without its policy, the network needs rules", `set "rules" in the same change`)
	case next.Policy == "":
		described := describeLogged(n)
		described.RetireTags()
		described.PolicyLevel = 0
		svc.setLevel6Fields(q, described)
		return nil
	case q.Set&network.NetworkPolicy == 0 && !sameRuleSettings(n, next):
		const hint = "change the policy, or replace it by rules, with rootctl network policy set or in the console"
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
	svc.setLevel6Fields(q, described)
	if err := tagsToLog(described.Tags, &q.To); err != nil {
		return err
	}
	return checkLevel5(n.With(q))
}

// setLevel6Fields adds the fields of a policy that members of feature level 5 lack, if the cluster has none of those.
func (svc *Service) setLevel6Fields(q *network.Change, described *admin.Network) {
	if svc.view.State().Feature() < network.ClosedPolicyLevel {
		return
	}
	var retired network.Network
	_ = tagsToLog(described.RetiredTags, &retired) // it never fails
	q.Set |= network.NetworkPolicyLevel | network.NetworkRetiredTags
	q.To.PolicyLevel, q.To.RetiredTags = described.PolicyLevel, retired.Tags
}

// checkLevel5 refuses a policy for feature level 5 that this level would read differently than it is written.
func checkLevel5(n *network.Network) error {
	if n.PolicyLevel >= network.ClosedPolicyLevel {
		return nil
	}
	acl, err := reach.Policy(atLevel6(n))
	if err == nil {
		_, err = acl.CompareLevel5(n.Policy)
	}
	if err != nil {
		return admin.Refuse("", "policy: "+err.Error(), "write it as that level needs it, or raise the level with rootctl upgrade finalize")
	}
	return nil
}

// atLevel6 returns a copy of a network whose policy is read with the closed grammar.
func atLevel6(n *network.Network) *network.Network {
	next := *n
	next.PolicyLevel = network.ClosedPolicyLevel
	return &next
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
		for _, word := range n.GatewayRoutes[i].Words() {
			if group, ok := policy.GroupOf(word); ok {
				groups = append(groups, group)
			}
		}
	}
	if p, _ := reach.Policy(n); p != nil { // one with a mistake names no group
		groups = append(groups, p.Groups()...)
	}
	return groups
}

// describeLogged converts what rules and policies depend on for the admin API.
func describeLogged(n *network.Network) *admin.Network {
	described := &admin.Network{ID: n.ID, NetworkSettings: describeSettings(n)}
	describePolicy(n, described)
	for _, s := range n.Services {
		described.Services = append(described.Services, admin.NetworkService{Name: s.Name, Addresses: s.Addresses})
	}
	return described
}

// describePolicy adds what operators cannot set.
func describePolicy(n *network.Network, described *admin.Network) {
	described.PolicyLevel = n.PolicyLevel
	if len(n.RetiredTags) > 0 {
		described.RetiredTags = tagsFromLog(&network.Network{Tags: n.RetiredTags})
	}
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
	known := map[string]bool{}
	for m := range p.Mentions {
		if !m.Routed() || known[m.Text] {
			continue
		}
		known[m.Text] = true
		if len(p.Hosts(&m.Word).Ranges()) == 0 {
			const text = "line %d of the policy: no route leads to %s through a gateway; devices of the network go by their names"
			all = append(all, newFlaw(doubtful, "policy-no-route", m.Text, text, m.Line, m.Text))
		}
	}
	if len(n.Bridges) > 0 {
		all = append(all, newFlaw(doubtful, "policy-bridge", "", "the policy drops the frames of machines behind bridges such as %s: "+
			"make it a gateway, or use rules", n.Bridges[0]))
	}
	return all
}
