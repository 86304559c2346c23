package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// Members that are near each other can fail together. This file says which do, and which of those failures some voters survive.

const (
	// siteRTT is the round trip within one building. The zones of a cloud's region are farther apart.
	siteRTT = 700 * time.Microsecond

	// A round trip near one of the limits may be measured on either side of it. So placements are compared with the limits as they are,
	// and also with limits that are narrower and wider by these factors.
	narrower, wider = 0.8, 1.25
)

// areaRTTs are the round trips within a city, its surroundings and a region.
var areaRTTs = [...]time.Duration{3 * time.Millisecond, 10 * time.Millisecond, 30 * time.Millisecond}

// Site is a group of members that fail together.
type Site struct {
	Name    string // as an operator has named it; "": the round trips have shown it
	Members []table.MemberID
	Fatal   bool // its loss ends the quorum, together with the voters that are down now
}

// Sites returns the sites of all members of a state, in the order of their first members.
func Sites(state *fsm.State) (all []Site) {
	members := make([]candidate, len(state.Members))
	for i := range state.Members {
		members[i] = candidate{id: state.Members[i].ID, site: state.Members[i].Site}
	}
	voters := 0
	var living []table.MemberID // of the voters
	for _, s := range state.Voters.Servers {
		voters += bit(s.Voter)
		if id := fsm.ServerMember(s.ID); s.Voter && state.StatusOf(id) != fsm.StatusDown {
			living = append(living, id)
		}
	}
	siteOf := newGeography(members, roundTripsOf(state)).sitesWithin(siteRTT)
	listed := map[int]bool{}
	for _, site := range siteOf {
		if listed[site] {
			continue
		}
		listed[site] = true
		s, votes := Site{}, 0
		for i, m := range members {
			if siteOf[i] == site {
				s.Name, s.Members = cmp.Or(s.Name, m.site), append(s.Members, m.id)
				votes += bit(slices.Contains(living, m.id))
			}
		}
		s.Fatal = votes > 0 && votes+voters-len(living) > mayLose(voters)
		all = append(all, s)
	}
	return all
}

// mayLose returns how many of so many voters can fail without the loss of the quorum.
func mayLose(voters int) int { return (voters - 1) / 2 }

// safety is what some voters survive.
type safety struct {
	sites int // how many sites can be lost, whichever they are
	areas int // for how many of areaRTTs any such area can be lost
}

// covers reports whether s survives all that other does.
func (s safety) covers(other safety) bool { return s.sites >= other.sites && s.areas >= other.areas }

// geography has the distances between some members, and their sites.
type geography struct {
	members []candidate       // ascending by ID
	trips   [][]time.Duration // by the indexes of members; 0: unknown
	views   [3]view           // with narrower limits, the limits as they are, and wider ones
}

// view is one way to draw the limits.
type view struct {
	factor float64
	siteOf []int // by the index of a member
}

func newGeography(members []candidate, trips roundTrips) *geography {
	g := &geography{members: members, trips: make([][]time.Duration, len(members))}
	for i, a := range members {
		g.trips[i] = make([]time.Duration, len(members))
		for j, b := range members[:i] {
			g.trips[i][j] = trips.shortest(a.id, b.id)
			g.trips[j][i] = g.trips[i][j]
		}
	}
	for i, factor := range [...]float64{narrower, 1, wider} {
		g.views[i] = view{factor, g.sitesWithin(scaled(siteRTT, factor))}
	}
	return g
}

func scaled(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }

// sitesWithin returns a number for the site of each member. Members with the same name share a site, and those with different names never
// do. Any other member shares the site of those within the limit, the nearest first.
func (g *geography) sitesWithin(limit time.Duration) []int {
	siteOf := make([]int, len(g.members))
	var near [][2]int
	for i, m := range g.members {
		siteOf[i] = i
		if m.site != "" {
			siteOf[i] = slices.IndexFunc(g.members, func(first candidate) bool { return first.site == m.site })
		}
		for j, trip := range g.trips[i][:i] {
			if trip != 0 && trip <= limit {
				near = append(near, [2]int{i, j})
			}
		}
	}
	slices.SortStableFunc(near, func(a, b [2]int) int { return cmp.Compare(g.trips[a[0]][a[1]], g.trips[b[0]][b[1]]) })
	isNamed := func(site int) bool { return g.members[site].site != "" }
	for _, pair := range near {
		from, to := siteOf[pair[0]], siteOf[pair[1]]
		if isNamed(from) {
			from, to = to, from
		}
		if isNamed(from) {
			continue
		}
		for i := range siteOf {
			if siteOf[i] == from {
				siteOf[i] = to
			}
		}
	}
	return siteOf
}

func (g *geography) index(id table.MemberID) int {
	return slices.IndexFunc(g.members, func(c candidate) bool { return c.id == id })
}

// safetyIn returns what some voters survive in one view, if they may lose the given number of votes.
func (g *geography) safetyIn(v view, voters []table.MemberID, spare int) (s safety) {
	const usualMembers = 16 // more need an allocation
	at, votes := make([]int, 0, usualMembers), make([]int, 0, usualMembers)
	for _, id := range voters {
		at = append(at, g.index(id))
	}
	for _, site := range v.siteOf {
		for len(votes) <= site {
			votes = append(votes, 0)
		}
	}
	for _, i := range at {
		votes[v.siteOf[i]]++
	}
	slices.Sort(votes)
	for lost := 0; s.sites < spare; s.sites++ {
		if len(votes) > 0 {
			lost += votes[len(votes)-1]
			votes = votes[:len(votes)-1]
		}
		if lost > spare {
			break
		}
	}
	for s.areas < len(areaRTTs) && g.mostWithin(scaled(areaRTTs[s.areas], v.factor), at) <= spare {
		s.areas++
	}
	return s
}

// mostWithin returns the largest number of the members that are within a round trip of one of them.
func (g *geography) mostWithin(limit time.Duration, members []int) (most int) {
	for _, center := range members {
		near := 0
		for _, m := range members {
			near += bit(g.trips[center][m] <= limit)
		}
		most = max(most, near)
	}
	return most
}

// safety returns what some voters survive by the limits as they are.
func (g *geography) safety(voters []table.MemberID) safety {
	return g.safetyIn(g.views[1], voters, mayLose(len(voters)))
}

// inAllViews reports whether a comparison of what two sets of voters survive is true wherever the limits are drawn.
func (g *geography) inAllViews(a, b []table.MemberID, holds func(a, b safety) bool) bool {
	for _, v := range g.views {
		if !holds(g.safetyIn(v, a, mayLose(len(a))), g.safetyIn(v, b, mayLose(len(b)))) {
			return false
		}
	}
	return true
}

// isAsSafe reports whether the next voters survive all that the present ones do.
func (g *geography) isAsSafe(next, present []table.MemberID) bool {
	return g.inAllViews(next, present, safety.covers)
}

// isSafer reports whether the next voters survive more, beyond the noise of measurements.
func (g *geography) isSafer(next, present []table.MemberID) bool {
	return g.inAllViews(next, present, func(a, b safety) bool { return a.covers(b) && a != b })
}

// maySpread reports whether anything shows that some voters are not all at one site. It does not need all round trips.
func (g *geography) maySpread(voters []table.MemberID) bool {
	for _, a := range voters {
		for _, b := range voters {
			i, j := g.index(a), g.index(b)
			if g.trips[i][j] > siteRTT || g.members[i].site != g.members[j].site {
				return true
			}
		}
	}
	return false
}
