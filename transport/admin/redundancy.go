package admin

import (
	"fmt"
	"slices"
	"strings"
)

// Redundancy says how many members may fail now, whichever they are, so that a quorum is left, and a member that devices reach.
type Redundancy struct {
	MayFail      int      `json:"may_fail"`
	Servers      int      `json:"servers"`
	VotersUp     int      `json:"voters_up"`
	VotersNeeded int      `json:"voters_needed"` // for a quorum
	Reached      []string `json:"reached"`       // the servers that are up, and that devices reach at an endpoint of the planet
}

// Describe returns the redundancy in one line, with the sites that must not fail as a whole. It returns "" if r is nil.
func (r *Redundancy) Describe(sites []Site) string {
	switch {
	case r == nil:
		return ""
	case r.VotersUp < r.VotersNeeded:
		return fmt.Sprintf("none: the quorum of %d voters is lost", r.VotersNeeded)
	case len(r.Reached) == 0:
		return "none: devices reach no server"
	case len(r.Reached) == 1:
		return "none: devices reach only " + r.Reached[0]
	case r.MayFail == 0:
		return "none for changes: the quorum needs every voter that is up"
	}
	line := fmt.Sprintf("%d of %d servers may fail", r.MayFail, r.Servers)
	var vital []string
	for _, s := range sites {
		isReachedElsewhere := slices.ContainsFunc(r.Reached, func(name string) bool { return !slices.Contains(s.Members, name) })
		if s.Fatal || !isReachedElsewhere {
			vital = append(vital, s.describe())
		}
	}
	if len(vital) > 0 {
		line += ", but not all of " + strings.Join(vital, " or of ")
	}
	return line
}
