package packetpath

import (
	"math"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

func TestSharesOfSuccessors(t *testing.T) {
	near, middle, far := candidate{id: 1, cost: 10}, candidate{id: 2, cost: 50}, candidate{id: 3, cost: 200}
	for _, c := range []*candidate{&near, &middle, &far} {
		c.weight, c.isMeasured = 1, true
	}
	large, full, unmeasured := far, near, near
	large.weight = 2
	full.isMeasured, full.isExcluded = false, true
	unmeasured.isMeasured = false
	for _, c := range []struct {
		name       string
		candidates []candidate
		stranded   int
		percents   [4]float64 // by member; 0: none
	}{
		{"no candidate", nil, 100, [4]float64{100}},
		{"nothing is known about the failed member", []candidate{far, middle, near}, 0, [4]float64{0, 100}},
		{"a small member", []candidate{far, middle, near}, successorTakes, [4]float64{0, 100}},
		{"more than one can take", []candidate{far, middle, near}, successorTakes * 5 / 4, [4]float64{0, 80, 20}},
		{"more than two can take", []candidate{far, middle, near}, successorTakes * 5 / 2, [4]float64{0, 40, 40, 20}},
		{"millions", []candidate{far, middle, near}, 2_500_000, [4]float64{0, 33, 33, 33}},
		{"millions, and a large successor", []candidate{large, middle, near}, 2_500_000, [4]float64{0, 25, 25, 50}},
		{"millions, and a full member", []candidate{far, middle, full}, 2_500_000, [4]float64{0, 0, 50, 50}},
		{"only a full member is left", []candidate{full}, 2_500_000, [4]float64{0, 100}},
		{"an unknown distance comes last", []candidate{far, unmeasured}, 100, [4]float64{0, 0, 0, 100}},
		{"millions, and an unknown distance", []candidate{far, unmeasured}, 2_500_000, [4]float64{0, 50, 0, 50}},
	} {
		const peers = 10_000
		var percents [4]float64
		for peer := range vl1.Address(peers) {
			percents[chooseSuccessor(slices.Clone(c.candidates), c.stranded, lotOf(peer, 4))] += 100.0 / peers
		}
		if !slices.EqualFunc(percents[:], c.percents[:], func(a, b float64) bool { return math.Abs(a-b) < 2 }) {
			t.Errorf("%s: the members take %.0f %%, want %.0f", c.name, percents, c.percents)
		}
	}
}

// Each standby checks its part a few times a minute.
func TestChoiceOfASuccessorDoesNotAllocate(t *testing.T) {
	b := newBench(t)
	r := b.w.root
	s := r.sessionsForTest()[0]
	b.join(t, fsm.Changes{{Address: s.id.Address, Key: s.id.Key, HasKey: true, Member: 1, Epoch: 1, V4: b.froms[0].addr, Planet: 5}})
	var rec table.Record
	state := r.view.State()
	state.Peer(s.id.Address, &rec)
	if n := testing.AllocsPerRun(100, func() {
		if to := r.successorFor(state, &rec, true, false, 1); to != 2 {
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
	for sessions, want := range map[int]float64{successorTakes: 1, successorTakes * 5 / 2: 0.4, 2_500_000: 0.2} {
		state := *s.fsm.View().State()
		state.Members = slices.Clone(state.Members)
		state.Members[0].Health = &fsm.HealthReport{Sessions: uint32(sessions)}
		plan := PlanDrain(&state, 1)
		if share := float64(plan[0].Peers) / (2 * peers); plan[0].Target != 2 || math.Abs(share-want) > 0.05 { // each has two families
			t.Errorf("with %d sessions, the plan is %+v, want a share of %v for member 2", sessions, plan, want)
		}

		state.Members[0].Drain = fsm.DrainOperator
		w, sent := s.measuringWorker(1), map[table.MemberID]int{}
		w.around = &surroundings{}
		state.Table().Scan(0, 1_000*peers, func(rec *table.Record) {
			sent[w.target(&state, rec, false, Measurement{})]++
			sent[w.target(&state, rec, true, Measurement{})]++
		})
		for _, share := range plan {
			if sent[share.Target] != share.Peers {
				t.Errorf("with %d sessions, member %d gets %d peers, but the plan has %d", sessions, share.Target, sent[share.Target], share.Peers)
			}
		}
	}
}
