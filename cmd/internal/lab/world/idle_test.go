package world

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

var worldIdle = flag.Duration("world.idle", 2*time.Minute, "virtual time in which the idle tests count bytes")

const monthSeconds = 30 * 24 * 3600

// idleCost is what one member sends and receives, in GB a month.
type idleCost struct {
	byProtocol  map[string]float64
	sent, total float64
}

func (c idleCost) String() string {
	var parts []string
	for _, protocol := range slices.Sorted(maps.Keys(c.byProtocol)) {
		parts = append(parts, fmt.Sprintf("%s %.1f", protocol, c.byProtocol[protocol]))
	}
	return fmt.Sprintf("%.1f GB a month, %.1f of them sent (%s)", c.total, c.sent, strings.Join(parts, ", "))
}

// measureIdle lets the members come to rest, and returns the cost of each by the number of its place.
func (e *earth) measureIdle() map[int]idleCost {
	time.Sleep(2 * time.Minute)
	e.mu.Lock()
	clear(e.traffic)
	e.mu.Unlock()
	time.Sleep(*worldIdle)
	e.mu.Lock()
	defer e.mu.Unlock()
	costs := map[int]idleCost{}
	for key, bytes := range e.traffic {
		gigabytes := float64(bytes) / worldIdle.Seconds() * monthSeconds / 1e9
		cost := costs[key.place]
		if cost.byProtocol == nil {
			cost.byProtocol = map[string]float64{}
		}
		cost.byProtocol[key.protocol] += gigabytes
		cost.total += gigabytes
		if key.sent {
			cost.sent += gigabytes
		}
		costs[key.place] = cost
	}
	return costs
}

// followerCost logs the costs of the members, and returns the mean of the followers.
func (w *world) followerCost(costs map[int]idleCost) (mean float64) {
	w.Helper()
	leader := w.leader().host
	for _, h := range w.hosts {
		if h == leader {
			w.Logf("%s, the leader: %v", h.name, costs[h.number])
			continue
		}
		w.Logf("%s: %v", h.name, costs[h.number])
		mean += costs[h.number].total / float64(len(w.hosts)-1)
	}
	return mean
}

// Both clusters have a few devices, Alice has a network, and the two exchange their reports.
func TestIdleGlobe(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inGlobe(t, 1, func(g *globe) {
		g.connect()
		operator := g.leader().host.adminClient()
		office := &admin.Change{Set: []string{"name"}, Name: "office"}
		_, err := operator.CreateNetwork(g.Context(), office)
		operator.Close()
		g.must(err)
		g.addDevices(24, time.Second)
		time.Sleep(2 * time.Minute) // steering moves them
		costs := g.measureIdle()
		for _, w := range g.clusters() {
			if mean := w.followerCost(costs); mean > 10 {
				t.Errorf("a follower of %s needs %.1f GB a month, want at most 10", w.name, mean)
			}
			if leader := costs[w.leader().host.number]; leader.sent > 10 {
				t.Errorf("the leader of %s sends %.1f GB a month, want at most 10", w.name, leader.sent)
			}
		}
	})
}

// If each follower costs the same in a larger cluster, the sum grows with the number of members, and not with its square.
func TestIdleTrafficGrowsLinearly(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 6, []int{amsterdam, dallas, johannesburg, frankfurt, newYork, paris}, func(w *world) {
		ofSix := w.followerCost(w.measureIdle())
		for city := saoPaulo; city <= toronto; city++ {
			w.addMember(city)
		}
		w.settle()
		ofTwelve := w.followerCost(w.measureIdle())
		t.Logf("a follower of six needs %.1f GB a month, one of twelve %.1f", ofSix, ofTwelve)
		if ofTwelve > 1.25*ofSix {
			t.Error("twice the members may cost each follower a quarter more at most")
		}
	})
}
