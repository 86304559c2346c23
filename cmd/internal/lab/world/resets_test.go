package world

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
)

var gapCrowd = flag.Int("world.gap", 900, "devices in TestShortGapMovesNobody; more than half of them are at the member that has the gap")

// All members of Alice have restarted since the users met the gateway, so only the log tells who they are.
func TestGatewayIsBackForAllUsers(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	s := scenario.Default()
	s.Seed, s.Users = *worldSeed, 100
	inTrial(t, s, t.Output(), func(tr *trial) {
		members := map[*faults.Member]bool{}
		for _, d := range tr.Devices {
			if d.User {
				members[d.Via] = true
			}
		}
		if len(members) < 3 {
			tr.fleet.Fatalf("the users are at %d members, want three", len(members))
		}
		tr.deal("gateway-power-cut", "alice-dies", "gateway-power-cut")
		for _, step := range tr.Steps {
			if broken := step.Violations(); len(broken) > 0 && step.Name == "gateway-power-cut, repair" {
				tr.fleet.Errorf("fault %d: %v", step.Number, broken)
			}
		}
	})
}

// deal deals faults in this order.
func (tr *trial) deal(names ...string) {
	all := faults.All()
	for i, name := range names {
		f := all[slices.IndexFunc(all, func(f faults.Fault) bool { return f.Name == name })]
		if err := tr.Deal(tr.ctx, faults.Numbered{Number: i + 1, Fault: f}); err != nil {
			tr.fleet.Fatal(err)
		}
	}
}

// A member and all devices lose each other for a moment. A gap of five seconds is a failure, and only gives a figure.
func TestShortGapMovesNobody(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	s := scenario.Default()
	s.Seed, s.Users, s.Crowd = *worldSeed, 0, *gapCrowd
	inTrial(t, s, t.Output(), func(tr *trial) {
		time.Sleep(30 * time.Second) // until the devices have their members and standbys
		tr.fleet.set("steering", "off")
		time.Sleep(10 * time.Second)
		devices := []string{""} // the crowd
		for _, d := range tr.Devices {
			devices = append(devices, d.Name)
		}
		member := tr.servers[1]
		cut, heal := tr.Cutting("gap", []string{member.Name}, devices)
		for _, gap := range []time.Duration{time.Second, 2 * time.Second, 5 * time.Second} {
			began, had := time.Now(), tr.crowdAt(member)
			_ = cut.Do() // these cannot fail
			time.Sleep(gap)
			_ = heal.Do()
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
