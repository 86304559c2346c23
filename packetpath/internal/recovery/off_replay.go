//go:build replay

package recovery

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// switchedOff has the rules of make replay ARGS=-without, which shows what each of them is needed for.
var switchedOff = parseNames(os.Getenv("ROOTD_REPLAY_WITHOUT"))

// IsSwitchedOff reports whether a rule is switched off.
func IsSwitchedOff(r Reason) bool { return switchedOff&r.Set() != 0 }

func parseNames(list string) (s Set) {
	for name := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		i := slices.IndexFunc(rules[:], func(r Rule) bool { return r.Name == name })
		if i < 0 {
			panic(fmt.Sprintf("-without has %q, which is none of the reasons %v", name, slices.Collect(All.Each)))
		}
		s |= Reason(i).Set()
	}
	return s
}
