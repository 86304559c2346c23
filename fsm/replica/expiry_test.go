package replica_test

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/vl1"
)

func (c *memoryLog) raiseLevel(level int) {
	c.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(level)})
}

func (c *memoryLog) makeOwn(a vl1.Address) {
	c.must(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: a, Verdict: fsm.AccessAllow}}})
}

func TestLimitFollowsTheMemory(t *testing.T) {
	for _, row := range []struct {
		name         string
		level        int
		maxPeers     string
		want         int
		ownGetsPlace bool
	}{
		{"by default", fsm.CapacityLevel, "", 10, true},
		{"a higher setting", fsm.CapacityLevel, "15", 15, true},
		{"a lower setting", fsm.CapacityLevel, "5", 5, true},
		{"before the upgrade is finalized", fsm.CapacityLevel - 1, "", 20, true},
		{"a setting before the upgrade is finalized", fsm.CapacityLevel - 1, "5", 5, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			withProposer(t, nil, func(t *testing.T, c *memoryLog, p *replica.Proposer) {
				const own = 1000
				c.raiseLevel(row.level)
				c.must(&fsm.Set{Key: "max_peers", Value: row.maxPeers})
				c.makeOwn(own)
				p.SetMemory(10 << 10)
				for a := range vl1.Address(20) {
					p.Offer([]fsm.Observation{seen(100+a, "192.0.2.1:1")})
					pass(time.Second)
				}
				if got := c.fsm.View().State().Peers; got != row.want {
					t.Errorf("%d strangers are recorded, want %d", got, row.want)
				}
				p.Offer([]fsm.Observation{seen(own, "192.0.2.1:1")})
				pass(time.Second)
				if _, ok := c.peer(own); ok != row.ownGetsPlace {
					t.Errorf("the own device is recorded: %t", ok)
				}
			})
		})
	}
}

// TestEvictionFollowsTheModel fills a table with peers of random ages. The oldest strangers must go, but none that may be online.
func TestEvictionFollowsTheModel(t *testing.T) {
	const limit, offlineAfter = 100, 7 * time.Hour
	for seed := range uint64(10) {
		withProposer(t, nil, func(t *testing.T, c *memoryLog, p *replica.Proposer) {
			random := rand.New(rand.NewPCG(seed, 0))
			c.raiseLevel(fsm.CapacityLevel)
			c.set(func() { c.follows = true })
			p.SetMemory(limit << 10)
			arrived, longestPause := map[vl1.Address]time.Time{}, 1+random.IntN(30)
			isOwn := func(a vl1.Address) bool { return a%5 == 0 }
			for a := vl1.Address(100); a < 100+limit; a++ {
				pass(time.Duration(random.IntN(longestPause)) * time.Minute)
				if isOwn(a) {
					c.makeOwn(a)
				}
				arrived[a] = time.Now()
				p.Offer([]fsm.Observation{seen(a, "192.0.2.1:1")})
				pass(time.Second)
			}
			full := time.Now()
			c.set(func() { c.follows = false })
			pass(11 * time.Minute)

			var newestEvicted, oldestKept time.Time
			offline := 0
			for a := vl1.Address(100); a < 100+limit; a++ {
				_, kept := c.peer(a)
				mayGo := !isOwn(a) && full.Sub(arrived[a]) > offlineAfter
				switch {
				case !mayGo && !kept:
					t.Errorf("seed %d: %v was evicted after %v", seed, a, full.Sub(arrived[a]))
				case !mayGo:
					continue
				case !kept:
					newestEvicted = arrived[a]
				case oldestKept.IsZero():
					oldestKept = arrived[a]
				}
				offline++
			}
			if got, want := c.fsm.View().State().Peers, max(replica.LowWaterMark(limit), limit-offline); got != want {
				t.Errorf("seed %d: %d peers remain, want %d", seed, got, want)
			}
			if !oldestKept.IsZero() && newestEvicted.Sub(oldestKept) > time.Hour {
				t.Errorf("seed %d: a stranger of %v was evicted, and one of %v stays", seed, newestEvicted, oldestKept)
			}
		})
	}
}
