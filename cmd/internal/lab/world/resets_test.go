package world

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
)

var gapCrowd = flag.Int("world.gap", 900, "devices in TestShortGapMovesNobody; more than half of them are at the member that has the gap")

// A member and all devices lose each other for a moment. A gap of five seconds is a failure, and only gives a figure.
func TestShortGapMovesNobody(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	s := scenario.Default()
	s.Seed, s.Users, s.Desks, s.Crowd = *worldSeed, 0, 0, *gapCrowd
	inTrial(t, s, t.Output(), func(tr *trial) {
		time.Sleep(30 * time.Second) // until the devices have their members and standbys
		tr.fleet.set("steering", "off")
		time.Sleep(10 * time.Second)
		devices := []string{"crowd"}
		for _, d := range tr.Devices {
			devices = append(devices, d.Name)
		}
		member := tr.servers[1]
		for _, gap := range []time.Duration{time.Second, 2 * time.Second, 5 * time.Second} {
			began, had := time.Now(), tr.crowdAt(member)
			a, err := tr.Prepare(tr.ctx, story.Say("cut", member.Name, "from", devices), story.Say("heal").Later(gap))
			tr.fleet.must(err)
			tr.fleet.must(a.Do())
			time.Sleep(12 * time.Second)
			reset, moved := tr.crowdResetSince(began), had-tr.crowdAt(member)
			figure := fmt.Sprintf("a gap of %v at a member with %d devices: %d were reset, and %d have moved", gap, had, reset, moved)
			tr.printf("figure: %s", figure)
			const crowd = 100 // fewer devices may be judged one by one
			if gap < 5*time.Second && (had < crowd || reset > 0 || moved > 0) {
				tr.fleet.Error(figure)
			}
		}
	})
}

// crowdResetSince returns how many devices of the crowd a member of either cluster has reset since a time.
func (tr *trial) crowdResetSince(since time.Time) (n int) {
	isRecent := func(r admin.Reset) bool { return r.Sent && r.At.After(since) }
	for _, h := range tr.crowd.homes {
		hasReset := func(s *server) bool { return slices.ContainsFunc(s.host.running().Root.Resets(h.Address()), isRecent) }
		if slices.ContainsFunc(tr.servers, hasReset) {
			n++
		}
	}
	return n
}

// crowdAt returns how many devices of the crowd the log has at a member.
func (tr *trial) crowdAt(s *server) (n int) {
	c := s.host.running().Cluster
	state := c.View().State()
	for _, h := range tr.crowd.homes {
		var record table.Record
		state.PeerKeyless(h.Address(), &record)
		if id, isAttached := state.Attached(&record, false); isAttached && id == c.ID() {
			n++
		}
	}
	return n
}
