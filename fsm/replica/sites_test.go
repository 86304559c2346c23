package replica

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

var (
	siteClusters = flag.Int("sites.clusters", 50, "number of random clusters in TestRandomClustersKeepTheirSafety")
	siteSeed     = flag.Uint64("sites.seed", 1, "seed of its first cluster")
)

func TestSites(t *testing.T) {
	near := func(id table.MemberID, site string, to ...table.MemberID) fsm.Member {
		m := fsm.Member{ID: id, Status: fsm.StatusUp, Site: site, Health: new(fsm.HealthReport)}
		for _, other := range to {
			m.Health.Probes = append(m.Health.Probes, fsm.Probe{Member: other, RTT: 300})
		}
		return m
	}
	state := &fsm.State{Members: []fsm.Member{near(1, "", 2), near(2, "a"), near(3, "b", 2), near(4, "a"), near(5, "")}}
	for _, m := range state.Members {
		state.Voters.Servers = append(state.Voters.Servers, fsm.Server{ID: serverID(m.ID), Voter: true})
	}
	want := []Site{{"a", []table.MemberID{1, 2, 4}, true}, {"b", []table.MemberID{3}, false}, {"", []table.MemberID{5}, false}}
	if diff := cmp.Diff(want, Sites(state)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	state.Members[1].Status, state.Members[4].Status = fsm.StatusDown, fsm.StatusDown
	want[1].Fatal = true
	if diff := cmp.Diff(want, Sites(state)); diff != "" {
		t.Errorf("with two voters down (-want +got):\n%s", diff)
	}
}

// region is a random cluster whose leader decides with the real placer and the real promoter. The test plays Raft and the clock, and
// judges by the true sites, which the leader has to derive from round trips with jitter.
type region struct {
	t      *testing.T
	random *rand.Rand
	now    time.Time
	state  *fsm.State
	pilot  *pilot

	apart   [][]time.Duration // the sites
	siteOf  map[table.MemberID]int
	down    map[table.MemberID]time.Time // since when
	present placement
	changes int

	namesSites bool // its operator does
}

// TestRandomClustersKeepTheirSafety grows clusters of 3 to 12 members at sites that are 1 to 300 ms apart, and lets members fail and return.
func TestRandomClustersKeepTheirSafety(t *testing.T) {
	changes := 0
	seeds := []uint64{197, 441, 857, 3836, 5075, 7376, 9727} // these have shown rare faults
	for i := range uint64(*siteClusters) {
		seeds = append(seeds, *siteSeed+i)
	}
	slices.Sort(seeds)
	seeds = slices.Compact(seeds)
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newRegion(t, seed)
			for range 2 + r.random.IntN(10) {
				r.join()
				r.pass(time.Duration(r.random.IntN(3))*placeAfter, placeAfter/2)
			}
			for range r.random.IntN(3) {
				r.failAndReturn()
			}
			r.pass(5*time.Minute, repairAfter/2)
			if r.survived(r.present.voters) == 0 && r.sitesInUse() >= fewestVoters {
				t.Errorf("after five minutes, one site has the quorum of %v; sites: %v", r.present, r.siteOf)
			}
			r.pass(4*placeAfter, placeAfter/2)
			changes += r.changes
			r.changes = 0
			r.pass(24*time.Hour, time.Hour)
			if r.changes > 0 {
				t.Errorf("a calm day has %d changes; sites: %v, %v apart", r.changes, r.siteOf, r.apart)
			}
			r.loseLeader()
			r.pass(5*time.Minute, repairAfter/2)
		})
	}
	t.Logf("%d clusters, %d changes", len(seeds), changes)
}

func newRegion(t *testing.T, seed uint64) *region {
	r := &region{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1_700_000_000, 0), state: &fsm.State{Settings: fsm.DefaultSettings()},
		pilot: new(pilot), siteOf: map[table.MemberID]int{}, down: map[table.MemberID]time.Time{}, present: led(1, 1),
	}
	r.namesSites = seed%5 == 3
	r.state.Settings.Voters = []int{3, 5, 5, 7}[r.random.IntN(4)]
	width := math.Pow(210, r.random.Float64()) // of the plane with the sites, in ms
	places := make([][2]float64, 1+r.random.IntN(7))
	for i := range places {
		places[i] = [2]float64{r.random.Float64() * width, r.random.Float64() * width}
	}
	for _, a := range places {
		var row []time.Duration
		for _, b := range places {
			row = append(row, time.Duration((1+math.Hypot(a[0]-b[0], a[1]-b[1]))*float64(time.Millisecond)))
		}
		r.apart = append(r.apart, row)
	}
	r.join()
	return r
}

func (r *region) join() {
	id := table.MemberID(len(r.state.Members) + 1)
	m := fsm.Member{ID: id, Status: fsm.StatusUp}
	r.siteOf[id] = r.random.IntN(len(r.apart))
	if r.namesSites {
		m.Site = fmt.Sprint("site", r.siteOf[id])
	}
	r.state.Members = append(r.state.Members, m)
	r.look()
}

func (r *region) failAndReturn() {
	id := table.MemberID(1 + r.random.IntN(len(r.state.Members)))
	if id != r.present.leader {
		r.failForMinutes(id)
	}
}

// loseLeader lets the leader fail, if the other voters can elect one of them.
func (r *region) loseLeader() {
	lost := r.present.leader
	others := slices.DeleteFunc(slices.Clone(r.present.voters), func(id table.MemberID) bool { return id == lost })
	if len(others) > len(r.present.voters)/2 {
		r.present.leader, r.pilot = others[r.random.IntN(len(others))], new(pilot)
		r.failForMinutes(lost)
	}
}

func (r *region) failForMinutes(id table.MemberID) {
	r.down[id] = r.now
	r.pass(time.Duration(1+r.random.IntN(4))*time.Minute, time.Minute)
	delete(r.down, id)
}

func (r *region) pass(total, each time.Duration) {
	for end := r.now.Add(total); r.now.Before(end); {
		r.now = r.now.Add(each)
		r.look()
	}
}

// measure reports round trips that a queue has made longer by up to 5 % and 0.2 ms. A member that is down has none.
func (r *region) measure() {
	for i := range r.state.Members {
		m := &r.state.Members[i]
		m.Health = new(fsm.HealthReport)
		for _, other := range r.state.Members {
			if other.ID == m.ID || !r.down[m.ID].IsZero() || !r.down[other.ID].IsZero() {
				continue
			}
			trip := 200 * time.Microsecond
			if a, b := r.siteOf[m.ID], r.siteOf[other.ID]; a != b {
				trip = r.apart[a][b]
			}
			trip = scaled(trip, 1+r.random.Float64()/20) + scaled(200*time.Microsecond, r.random.Float64())
			m.Health.Probes = append(m.Health.Probes, fsm.Probe{Member: other.ID, RTT: uint32(trip.Microseconds())})
		}
	}
}

// look lets the leader act until it rests. Raft changes one vote at a time, so an exchange is judged when its old voter has gone.
func (r *region) look() {
	r.measure()
	judged := r.present
	for range 20 {
		before := r.present
		r.reconcile()
		isExchanging := len(r.present.voters) > len(before.voters) || (r.pilot.placer.goal.Load() != nil && r.present.leader == before.leader &&
			!r.pilot.placer.wants(serverID(before.leader)) && len(r.present.voters) > len(judged.voters))
		isHandedOver := r.present.leader != before.leader && len(r.present.voters) > len(judged.voters)
		if !isExchanging && !isHandedOver {
			if was, is := r.survived(judged.voters), r.survived(r.present.voters); is < was {
				r.t.Fatalf("%v survived the loss of %d sites, %v of %d; sites: %v, down: %v", judged, was, r.present, is, r.siteOf, r.down)
			}
			judged = r.present
		}
		if r.present.equal(before) {
			return
		}
		r.changes++
	}
	r.t.Fatalf("the leader does not rest at %v; sites: %v", r.present, r.siteOf)
}

// reconcile is one round of [Membership.Run] and of autopilot, which demotes only in a round without promotions.
func (r *region) reconcile() {
	servers := &autopilot.State{Servers: map[raft.ServerID]*autopilot.ServerState{}}
	var status []serverStatus
	for _, m := range r.state.Members {
		s := &autopilot.ServerState{Server: autopilot.Server{ID: raft.ServerID(serverID(m.ID))}, State: autopilot.RaftNonVoter}
		s.Health = autopilot.ServerHealth{Healthy: r.down[m.ID].IsZero(), StableSince: r.down[m.ID]}
		switch {
		case m.ID == r.present.leader:
			s.State = autopilot.RaftLeader
		case slices.Contains(r.present.voters, m.ID):
			s.State = autopilot.RaftVoter
		}
		servers.Servers[s.Server.ID] = s
		status = append(status, serverStatus{serverID(m.ID), s.HasVotingRights(), s.Health.Healthy})
	}
	t, present := r.pilot.placer.survey(r.state, r.present.leader, status)
	r.pilot.placer.observe(t, present, placeAfter, r.now)
	if goal := r.pilot.placer.goal.Load(); goal != nil && successorFor(goal.placement, present) != "" {
		r.present.leader, r.pilot = goal.leader, new(pilot)
		return
	}
	changes, voters := r.pilot.decide(r.state, servers, r.now), slices.Clone(r.present.voters)
	for _, id := range changes.Promotions {
		voters = append(voters, fsm.ServerMember(string(id)))
	}
	if len(changes.Promotions) == 0 {
		voters = slices.DeleteFunc(voters, func(id table.MemberID) bool { return slices.Contains(changes.Demotions, raft.ServerID(serverID(id))) })
	}
	slices.Sort(voters)
	r.present.voters = voters
}

// survived returns how many sites can be lost, whichever they are, so that a quorum of the voters is still up.
func (r *region) survived(voters []table.MemberID) (sites int) {
	votes, left := make([]int, len(r.apart)), 0
	for _, id := range voters {
		if r.down[id].IsZero() {
			votes[r.siteOf[id]]++
			left++
		}
	}
	slices.Sort(votes)
	for _, lost := range slices.Backward(votes) {
		left -= lost
		if left <= len(voters)/2 {
			break
		}
		sites++
	}
	return sites
}

func (r *region) sitesInUse() int {
	used := map[int]bool{}
	for _, site := range r.siteOf {
		used[site] = true
	}
	return len(used)
}
