package network

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/vl2"
)

// PolicyLevel is the first feature level at which a network can have a policy.
const PolicyLevel = 5

// checkPolicy does not parse the policy: members of different versions must accept the same log entries. It makes sure that no change
// leaves a network with rules that seem to apply, and do not.
func (n *Network) checkPolicy() error {
	switch {
	case n.Policy == "":
		return nil
	case len(n.Policy) > maxSource || !utf8.ValidString(n.Policy):
		return fmt.Errorf("%w policy: %d bytes, at most %d of UTF-8", ErrInvalid, len(n.Policy), maxSource)
	case !bytes.Equal(n.Rules, vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})) || len(n.Capabilities) > 0:
		return fmt.Errorf("%w rules: the network has a policy, and cannot have both", ErrInvalid)
	}
	return nil
}
