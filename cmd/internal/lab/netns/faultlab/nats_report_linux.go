package faultlab

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/rootd/rootd/transport/admin"
)

// natPair is what became of two devices in the grid of NATs.
type natPair struct {
	Devices    string      `json:"devices"`
	NATs       [2]string   `json:"nats"`
	Flows      float64     `json:"foreign_flows_per_second"`
	RoundTrip  float64     `json:"round_trip_ms"` // of the two last miles
	Apart      bool        `json:"at_two_members"`
	Predicted  bool        `json:"predicted"` // the root predicts ports
	Answers    bool        `json:"answers"`
	Direct     bool        `json:"direct"`  // at the end, in both directions
	Seconds    float64     `json:"seconds"` // from the first ping until both had sent directly
	Rendezvous int         `json:"rendezvous"`
	Shown      [2]shownNAT `json:"shown"`
}

type shownNAT struct {
	Kind     string `json:"kind,omitempty"`
	Outcome  string `json:"outcome,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
}

func (p *natPair) has(kind string) bool { return slices.Contains(p.NATs[:], kind) }

// failure returns the rule that a pair has broken, or "". A prediction may miss if a NAT is busy, but the root must say so.
func (p *natPair) failure() string {
	const busy = 100
	switch {
	case !p.Answers:
		return "the pings get no answers"
	case !p.Direct && !p.has(admin.NATCounting) && !p.has(admin.NATRandom):
		return "two ordinary NATs have no direct path"
	case !p.Predicted:
		return ""
	case !p.Direct && !p.has(admin.NATRandom) && p.Flows < busy:
		return "no port was predicted"
	}
	for side, shown := range p.Shown {
		if shown.Kind != p.NATs[side] {
			return fmt.Sprintf("the root shows a NAT that is %s as %q", p.NATs[side], shown.Kind)
		}
		if shown.Outcome != "" && p.Direct != (shown.Outcome == admin.PredictionDirect) {
			return fmt.Sprintf("the root shows the outcome %s, but direct is %v", shown.Outcome, p.Direct)
		}
	}
	return ""
}

func writeNATs(w io.Writer, results []result) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NATS\tFOREIGN FLOWS/S\tROUND TRIP\tDIRECT\tMEDIAN\tSLOWEST\tMOST RENDEZVOUS")
	var all, apart, failed int
	for row := range natPlans {
		var pairs []natPair
		for _, r := range results {
			if row < len(r.NATs) {
				pairs = append(pairs, r.NATs[row])
			}
		}
		if len(pairs) == 0 {
			continue
		}
		var seconds []float64
		most := 0
		for _, p := range pairs {
			if most = max(most, p.Rendezvous); p.Direct {
				seconds = append(seconds, p.Seconds)
			}
			if p.Apart {
				apart++
			}
			if p.failure() != "" {
				failed++
			}
		}
		all += len(pairs)
		times := "\t"
		if slices.Sort(seconds); len(seconds) > 0 {
			times = fmt.Sprintf("%.1f s\t%.1f s", seconds[len(seconds)/2], seconds[len(seconds)-1])
		}
		p := pairs[0]
		fmt.Fprintf(table, "%s, %s\t%.0f\t%.0f ms\t%d of %d\t%s\t%d\n",
			p.NATs[0], p.NATs[1], p.Flows, p.RoundTrip, len(seconds), len(pairs), times, most)
	}
	table.Flush()
	fmt.Fprintf(w, "\npairs: %d, at two members: %d, pairs that broke a rule: %d\n", all, apart, failed)
}
