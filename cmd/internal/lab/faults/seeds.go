package faults

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ParseSeeds reads a list such as 7, 1-10 or 3,5. It returns the seeds in order, and refuses more than most.
func ParseSeeds(text string, most int) (seeds []uint64, err error) {
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(part), "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 63)
		last, lastErr := strconv.ParseUint(to, 10, 63)
		if firstErr != nil || lastErr != nil || last < first {
			return nil, fmt.Errorf("-seeds has %q, which is not a number or a range such as 1-10", part)
		}
		for seed := first; seed <= last; seed++ {
			if len(seeds) == most {
				return nil, fmt.Errorf("-seeds has more than %d seeds; use several runs", most)
			}
			seeds = append(seeds, seed)
		}
	}
	slices.Sort(seeds)
	return slices.Compact(seeds), nil
}
