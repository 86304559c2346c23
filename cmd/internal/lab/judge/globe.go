package judge

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// NearEnough is how much longer than the best one a round trip may be: of a device to its member, and of a leader to its quorum.
const NearEnough = 25 * time.Millisecond

// Finding is one figure of a run on the globe, with the goal for it.
type Finding struct {
	Part   string `json:"part"`
	What   string `json:"what"`
	Result string `json:"result"`
	Goal   string `json:"goal,omitempty"` // "": the figure only explains others
	Missed bool   `json:"missed,omitempty"`
}

// None returns the finding for a count that must be 0.
func None(part, what string, count int) Finding {
	return Finding{Part: part, What: what, Result: fmt.Sprint(count), Goal: "none", Missed: count != 0}
}

// Near returns the finding for how many devices were near enough to their best member, at a time after their start.
// Exact positions make all of them due earlier.
func Near(part string, after time.Duration, near, all int, exactPositions bool) Finding {
	f := Finding{Part: part, Result: fmt.Sprintf("%d of %d", near, all)}
	f.What = fmt.Sprintf("within %v of the best member, after %v", NearEnough, after)
	switch {
	case after >= 2*time.Minute, after >= time.Minute && exactPositions:
		f.Goal = "all"
		f.Missed = near < all
	case after >= 30*time.Second:
		f.Goal = "9 of 10"
		f.Missed = 10*near < 9*all
	}
	return f
}

// QuorumRoundTrip returns how long a leader waits for a majority of so many voters. It gets the leader's round trips to the other
// voters. Given those to all other members, it returns the time with the best choice of voters.
func QuorumRoundTrip(toOthers []time.Duration, voters int) time.Duration {
	answers := voters / 2
	if answers == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(toOthers))[answers-1]
}

// WriteFindings prints findings as a table.
func WriteFindings(w io.Writer, findings []Finding) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PART\tFIGURE\tRESULT\tGOAL")
	for _, f := range findings {
		goal := f.Goal
		if f.Missed {
			goal += ": MISSED"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", f.Part, f.What, f.Result, goal)
	}
	table.Flush()
}
