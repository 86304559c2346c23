// Package reach runs the tests of a network: sentences about who reaches whom, such as
//
//	laptop reaches printer on tcp/9100; guests do not
//	role=guest does not reach everybody on tcp/22, icmp
//
// It judges them with [admin.Network.ExplainRules], as rootctl network rules explain does.
package reach

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// Claim is one statement of a test. From and To are devices, services or groups, as they were written.
type Claim struct {
	From, To string
	Reaches  bool
	Frames   []string
}

const negation = `(?:does not|do not|doesn['’]t|don['’]t|cannot|can['’]t|must not)`

var (
	wholeClaim = regexp.MustCompile(`(?i)^(.+?) (?:(` + negation + `) reach|(?:can |must )?reach|reaches) (.+) on (.+)$`)
	// shortClaim takes the target and the frames of the claim before it.
	shortClaim = regexp.MustCompile(`(?i)^(.+?) (?:(` + negation + `)|does|do|can)$`)
)

// Parse reads a test. Semicolons separate its claims.
func Parse(test string) (claims []Claim, err error) {
	const example = `write "laptop reaches printer on tcp/9100", or "role=guest does not reach printer on tcp/22, icmp"`
	for part := range strings.SplitSeq(strings.TrimSuffix(strings.TrimSpace(test), "."), ";") {
		part = strings.Join(strings.Fields(part), " ")
		whole, short := wholeClaim.FindStringSubmatch(part), shortClaim.FindStringSubmatch(part)
		switch {
		case part == "" && len(claims) > 0:
		case whole != nil:
			frames, err := parseFrames(whole[4])
			if err != nil {
				return nil, fmt.Errorf("test %q: %w", input.Clip(test), err)
			}
			claims = append(claims, Claim{From: whole[1], To: whole[3], Reaches: whole[2] == "", Frames: frames})
		case short != nil && len(claims) > 0:
			last := claims[len(claims)-1]
			claims = append(claims, Claim{From: short[1], To: last.To, Reaches: short[2] == "", Frames: last.Frames})
		default:
			return nil, fmt.Errorf("test %q is not understood: %s", input.Clip(test), example)
		}
	}
	return claims, nil
}

func parseFrames(text string) (frames []string, err error) {
	for _, word := range admin.SplitWords(strings.ToLower(text)) {
		if word != "and" && word != "or" {
			frames = append(frames, word)
		}
	}
	if len(frames) == 0 {
		return nil, fmt.Errorf("%q is not a protocol such as tcp/22", text)
	}
	_, err = new(admin.Network).ExplainRules(new(admin.Device), new(admin.Device), frames)
	return frames, err
}
