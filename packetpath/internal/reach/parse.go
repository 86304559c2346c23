// Package reach applies sentences about who reaches whom to stored networks. It runs their tests, such as
//
//	laptop reaches printer on tcp/9100; guests do not
//	role=guest does not reach everybody on tcp/22, icmp
//
// and judges them with [admin.Network.ExplainRules], as rootctl network rules explain does. It also compiles their policies, and compares
// two of them. Package policy has the language.
package reach

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// Claim is one statement of a test. From and To are devices, services or groups, as they were written.
type Claim struct {
	From, To string
	Reaches  bool
	Frames   []string
}

// Parse reads a test. Semicolons separate its claims.
func Parse(test string) (claims []Claim, err error) {
	const example = `write "laptop reaches printer on tcp/9100", or "role=guest does not reach printer on tcp/22, icmp"`
	clauses, err := policy.Clauses(test)
	if err != nil || slices.ContainsFunc(clauses, func(c policy.Clause) bool { return c.On == "" }) {
		return nil, fmt.Errorf("test %q is not understood: %s", input.Clip(test), example)
	}
	for _, c := range clauses {
		frames, err := parseFrames(c.On)
		if err != nil {
			return nil, fmt.Errorf("test %q: %w", input.Clip(test), err)
		}
		claims = append(claims, Claim{From: c.From, To: c.To, Reaches: c.Reaches, Frames: frames})
	}
	return claims, nil
}

// parseFrames reads the ports of a policy, and also ARP and port 0, which only rules can decide about.
func parseFrames(text string) (frames []string, err error) {
	var others []string
	for _, word := range admin.SplitWords(strings.ToLower(text)) {
		switch word {
		case "arp", "tcp/0", "udp/0":
			frames = append(frames, word)
		case policy.TCP, policy.UDP: // a few ports would prove nothing about all
			return nil, fmt.Errorf("a test needs a port: write %s/PORT", word)
		case "and", "or":
		default:
			others = append(others, word)
		}
	}
	if len(others) == 0 && len(frames) > 0 {
		return frames, nil
	}
	ports, err := policy.ParsePorts(strings.Join(others, " "))
	for _, p := range ports {
		frames = append(frames, framesOf(p)...)
	}
	return frames, err
}

// framesOf returns the frames at both ends of a range.
func framesOf(p policy.Ports) []string {
	if p.Protocol == policy.ICMP {
		return []string{p.Protocol}
	}
	return slices.Compact([]string{fmt.Sprintf("%s/%d", p.Protocol, max(p.First, 1)), fmt.Sprintf("%s/%d", p.Protocol, p.Last)})
}
