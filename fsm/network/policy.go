package network

import (
	"bytes"
	"cmp"
	"fmt"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/vl2"
)

// PolicyLevel is the first feature level at which a network can have a policy.
const PolicyLevel = 5

// ClosedPolicyLevel is the feature level of [Network.PolicyLevel] and [Network.RetiredTags]. From it on, policies have a closed grammar,
// and each device gets rules of its own.
const ClosedPolicyLevel = 6

const maxRetiredTags = 1024

// checkPolicy does not parse the policy: members of different versions must accept the same log entries. It makes sure that no change
// leaves a network with rules that seem to apply, and do not.
func (n *Network) checkPolicy() error {
	switch {
	case len(n.RetiredTags) > maxRetiredTags:
		return fmt.Errorf("%w policy: more than %d tags have been removed over time: use the name of one of them again",
			ErrInvalid, maxRetiredTags)
	case n.Policy == "":
		return nil
	case len(n.Policy) > maxSource || !utf8.ValidString(n.Policy):
		return fmt.Errorf("%w policy: %d bytes, at most %d of UTF-8", ErrInvalid, len(n.Policy), maxSource)
	case !bytes.Equal(n.Rules, vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})) || len(n.Capabilities) > 0:
		return fmt.Errorf("%w rules: the network has a policy, and cannot have both", ErrInvalid)
	}
	return nil
}

func policyLevelText(n *Network) string {
	if n.Policy == "" && n.PolicyLevel == 0 {
		return ""
	}
	return fmt.Sprint(cmp.Or(n.PolicyLevel, PolicyLevel))
}

func retiredTagsText(n *Network) string { return tagsText(&Network{Tags: n.RetiredTags}) }

func briefRetiredTags(n *Network) string { return joinTexts(n.RetiredTags, ", ", tagName) }
