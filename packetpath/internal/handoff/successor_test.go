package handoff

import (
	"math"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/transport/vl1"
)

// Each standby checks its part a few times a minute.
func TestChoiceOfASuccessorDoesNotAllocate(t *testing.T) {
	s, c, rec := crowded(t)
	state := s.fsm.View().State()
	if n := testing.AllocsPerRun(100, func() {
		if to := c.w.Rules.Of(state).Successor(rec, true, false, 1); to != 2 {
			t.Fatalf("the successor is member %d, want 2", to)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestALargeMemberDrainsToSeveral(t *testing.T) {
	const peers = 500
	s, _, _ := crowded(t)
	for a := range vl1.Address(peers) {
		s.peer(1000+a, 1, 1, spots(2), 1)
	}
	for sessions, want := range map[int]float64{placement.SuccessorTakes: 1, placement.SuccessorTakes * 5 / 2: 0.4, 2_500_000: 0.2} {
		state := *s.fsm.View().State()
		state.Members = slices.Clone(state.Members)
		state.Members[0].Health = &fsm.HealthReport{Sessions: uint32(sessions)}
		plan := placement.PlanDrain(&state, 1)
		if share := float64(plan[0].Peers) / (2 * peers); plan[0].Target != 2 || math.Abs(share-want) > 0.05 { // each has two families
			t.Errorf("with %d sessions, the plan is %+v, want a share of %v for member 2", sessions, plan, want)
		}

		state.Members[0].Drain = fsm.DrainOperator
		w, sent := s.measuringWorker(1), map[table.MemberID]int{}
		w.Around = &core.Surroundings{}
		state.Table().Scan(0, 1_000*peers, func(rec *table.Record) {
			sent[w.target(&state, rec, false, placement.Measurement{})]++
			sent[w.target(&state, rec, true, placement.Measurement{})]++
		})
		for _, share := range plan {
			if sent[share.Target] != share.Peers {
				t.Errorf("with %d sessions, member %d gets %d peers, but the plan has %d", sessions, share.Target, sent[share.Target], share.Peers)
			}
		}
	}
}
