package judge

import (
	"fmt"
	"slices"
	"strings"
)

// The limits of the rules, in seconds.
const (
	OutageLimit = 10.0
	LeakLimit   = 2.0
)

// Kinds of a [Figure].
const (
	Pings   = "pings"   // seconds without an answer
	Names   = "names"   // seconds without an answer
	Service = "service" // seconds until the last device of a crowd was served again
	Leak    = "got in"  // seconds in which a device that was shut out got answers
)

// Kinds returns the kinds of figures, in the order of a report.
func Kinds() []string { return []string{Pings, Names, Service, Leak} }

// Step is what followed one change of the world: a fault, or its repair.
type Step struct {
	Seed    uint64   `json:"seed"`
	Number  int      `json:"number"` // of the fault in its seed
	Name    string   `json:"name"`
	What    string   `json:"what"`
	Began   string   `json:"began"`
	Figures []Figure `json:"figures"`
	Stalled float64  `json:"stalled_seconds,omitempty"` // for how long the machine did not run the lab
	Status  []string `json:"status,omitempty"`          // what members reported during a long outage, and not before the first fault
	Limit   string   `json:"client_limit,omitempty"`    // the reason for [Figure.Allowed]
}

// Figure is the worst that one probe saw in a step.
type Figure struct {
	Kind    string  `json:"kind"`
	Who     string  `json:"who"`
	Seconds float64 `json:"seconds"`
	Open    bool    `json:"open,omitempty"`            // it had not ended when the lab went on
	Allowed float64 `json:"allowed_seconds,omitempty"` // the part that the client causes, whatever the root does
}

func (f Figure) limit() float64 {
	if f.Kind == Leak {
		return LeakLimit
	}
	return OutageLimit
}

// Time returns the seconds as text.
func (f Figure) Time() string {
	if f.Open {
		return fmt.Sprintf(">%.1f", f.Seconds)
	}
	return fmt.Sprintf("%.1f", f.Seconds)
}

// Violations returns the broken rules, one sentence each. Time in which the machine stalled is not held against rootd.
func (s *Step) Violations() (all []string) {
	cutOff := false
	for _, f := range s.Figures {
		if f.Seconds <= f.limit()+f.Allowed+s.Stalled {
			continue
		}
		if f.Kind == Leak {
			all = append(all, fmt.Sprintf("%s: got in for %s s", f.Who, f.Time()))
			continue
		}
		cutOff = true
		all = append(all, fmt.Sprintf("%s: no %s for %s s", f.Who, f.Kind, f.Time()))
	}
	if cutOff && len(s.Status) == 0 {
		all = append(all, "no status reported a problem")
	}
	return all
}

// Failure describes a step that has broken a rule.
func (s *Step) Failure() string {
	return fmt.Sprintf("#%d %s (%s) at %s: %s", s.Number, s.Name, s.What, s.Began, strings.Join(s.Violations(), "; "))
}

// ShowsClientLimit reports whether a figure is over the limit of its rule at a device that the client holds up.
func (s *Step) ShowsClientLimit() bool {
	return slices.ContainsFunc(s.Figures, func(f Figure) bool { return f.Allowed > 0 && f.Seconds > f.limit() })
}

// Worst returns the worst figure of a kind.
func (s *Step) Worst(kind string) (worst Figure, found bool) {
	for _, f := range s.Figures {
		if f.Kind == kind && (!found || f.Seconds > worst.Seconds) {
			worst, found = f, true
		}
	}
	return worst, found
}
