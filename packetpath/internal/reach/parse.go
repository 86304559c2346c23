// Package reach applies sentences about who reaches whom to stored networks. It runs their tests, such as
//
//	laptop reaches printer on tcp/9100; guests do not
//	role=guest does not reach everybody on tcp/22, icmp
//
// against its policy or its rules, and compares two versions of it. Package policy has the language and the evaluator for policies.
// Rules are judged by [admin.Network.ExplainRules], as rootctl network rules explain does.
package reach

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// Claim is one statement of a test. From and To are devices, services or groups, as they were written.
type Claim struct {
	From, To string
	Reaches  bool
	Ports    policy.PortSet
	Frames   []string // further ones, such as "arp"
}

// Check returns why a text is not a test for a network.
func Check(n *admin.Network, test string) error {
	if n.Policy == "" {
		_, err := Parse(test)
		return err
	}
	if err := policy.CheckTest(test); err != nil {
		return fmt.Errorf("test %q: %w", input.Clip(test), withoutPlace(err))
	}
	return nil
}

// Parse reads a test of a network with rules. Semicolons separate its claims.
func Parse(test string) (claims []Claim, err error) {
	const example = `write "laptop reaches printer on tcp/9100", or "role=guest does not reach printer on tcp/22, icmp"`
	clauses, err := policy.Clauses(test)
	if err != nil || slices.ContainsFunc(clauses, func(c policy.Clause) bool { return c.On == "" }) {
		return nil, fmt.Errorf("test %q is not understood: %s", input.Clip(test), example)
	}
	for _, c := range clauses {
		claim := Claim{From: c.From, To: c.To, Reaches: c.Reaches}
		if err := claim.readPorts(c.On); err != nil {
			return nil, fmt.Errorf("test %q: %w", input.Clip(test), err)
		}
		claims = append(claims, claim)
	}
	return claims, nil
}

// readPorts reads the ports of a policy, and also ARP and port 0, which only rules can decide about.
func (c *Claim) readPorts(text string) (err error) {
	var others []string
	for _, item := range policy.List(strings.ToLower(text)) {
		var words []string
		for word := range strings.FieldsSeq(item) {
			if slices.Contains([]string{"arp", "tcp/0", "udp/0"}, word) {
				c.Frames = append(c.Frames, word)
			} else {
				words = append(words, word)
			}
		}
		if len(words) > 0 {
			others = append(others, strings.Join(words, " "))
		}
	}
	if len(others) == 0 && len(c.Frames) > 0 {
		return nil
	}
	c.Ports, err = policy.ReadPorts(strings.Join(others, ", "))
	return withoutPlace(err)
}

// withoutPlace removes the line and the column from an error in a test, which has only one line.
func withoutPlace(err error) error {
	if e, ok := errors.AsType[*rules.Error](err); ok {
		return errors.New(e.Text)
	}
	return err
}

// portRanges returns all ports and ICMP, in ranges that no rule of a network divides.
func portRanges(n *admin.Network) (all []policy.PortSet) {
	cuts := []int{1, math.MaxUint16 + 1}
	for _, r := range allRules(n) {
		if r.Type == vl2.MatchDestPort || r.Type == vl2.MatchSourcePort { // answers come from the port
			cuts = append(cuts, max(int(r.From), 1), int(r.To)+1)
		}
	}
	cuts = slices.Compact(slices.Sorted(slices.Values(cuts)))
	for _, protocol := range []string{policy.TCP, policy.UDP} {
		for i := range len(cuts) - 1 {
			all = append(all, policy.PortSetOf(policy.Ports{Protocol: protocol, First: uint16(cuts[i]), Last: uint16(cuts[i+1] - 1)}))
		}
	}
	return append(all, policy.PortSetOf(policy.Ports{Protocol: policy.ICMP}))
}

// framesIn returns a frame for each range that has some of the ports.
func framesIn(ports policy.PortSet, ranges []policy.PortSet) (frames []string) {
	for _, r := range ranges {
		if common := r.Intersect(ports); !common.Empty() {
			frames = append(frames, firstFrame(common))
		}
	}
	return frames
}

// firstFrame returns "tcp/22" or "icmp" for a set that is not empty.
func firstFrame(ports policy.PortSet) string {
	list := ports.List()
	switch {
	case len(list) == 0:
		return ports.String()
	case list[0].Protocol == policy.ICMP:
		return policy.ICMP
	}
	return fmt.Sprintf("%s/%d", list[0].Protocol, max(list[0].First, 1))
}
