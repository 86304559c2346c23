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
	Lines   []string `json:"lines,omitempty"` // as a story has them
	Began   string   `json:"began"`
	Figures []Figure `json:"figures"`
	Stalled float64  `json:"stalled_seconds,omitempty"` // for how long the machine did not run the lab
	Status  []string `json:"status,omitempty"`          // what members reported during a long outage, and not before the first fault

	Resets      map[string]uint64 `json:"resets,omitempty"`      // that the members have sent, by their reasons; only the world knows them
	Ineffective []string          `json:"ineffective,omitempty"` // the faults that left no trace in the packets
	Unmet       []string          `json:"unmet,omitempty"`       // what a story expects, and did not happen
}

// Figure is the worst that one probe saw in a step.
type Figure struct {
	Kind    string  `json:"kind"`
	Who     string  `json:"who"`
	Seconds float64 `json:"seconds"`
	Open    bool    `json:"open,omitempty"`            // it had not ended when the lab went on
	Limit   string  `json:"limit,omitempty"`           // the name of the known limit that the outage has met
	Allowed float64 `json:"allowed_seconds,omitempty"` // what that limit adds to the rule

	Devices []string `json:"-"` // the names of the ends of the probe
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

// Violations returns what has gone wrong, one sentence each. A known limit and a stall of the machine excuse an outage for as long as
// they last. Nothing excuses a leak.
func (s *Step) Violations() (all []string) {
	cutOff := false
	for _, f := range s.Figures {
		switch {
		case f.Kind == Leak && f.Seconds > LeakLimit:
			all = append(all, fmt.Sprintf("%s: got in for %s s", f.Who, f.Time()))
		case f.Kind != Leak && f.Seconds > OutageLimit+f.Allowed+s.Stalled:
			cutOff = true
			all = append(all, fmt.Sprintf("%s: no %s for %s s", f.Who, f.Kind, f.Time()))
		}
	}
	if cutOff && len(s.Status) == 0 {
		all = append(all, "no status reported a problem")
	}
	for _, fault := range s.Ineffective {
		all = append(all, fault+": took no effect")
	}
	return append(all, s.Unmet...)
}

// Failure describes a step that has broken a rule.
func (s *Step) Failure() string {
	return fmt.Sprintf("#%d %s (%s) at %s: %s", s.Number, s.Name, s.What, s.Began, strings.Join(s.Violations(), "; "))
}

// KnownLimits returns the names of the known limits that excuse an outage in the step.
func (s *Step) KnownLimits() (names []string) {
	for _, f := range s.Figures {
		if f.Limit != "" && f.Seconds > OutageLimit && !slices.Contains(names, f.Limit) {
			names = append(names, f.Limit)
		}
	}
	return names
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
