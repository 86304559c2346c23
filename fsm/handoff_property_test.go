package fsm_test

import (
	"cmp"
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// TestHandoffsAgainstModel moves one peer between three members. The logs of [TestModel] hardly ever contain a step that is accepted,
// so this test draws steps that fit the state.
func TestHandoffsAgainstModel(t *testing.T) {
	listed := []netip.AddrPort{listed4, listed6}
	planet := vl1.World{Type: vl1.WorldPlanet, ID: 77, Timestamp: 9, Roots: []vl1.Root{{Identity: bootstrap().Root, Endpoints: listed}}}
	var drawn, accepted int
	rapid.Check(t, func(rt *rapid.T) {
		mod, m := newModel(), &machine{FSM: newFSM(t), t: t, now: began}
		apply := func(c fsm.Command) {
			rt.Logf("%T %+v", c, c)
			m.must(c)
			mod.apply(c, m.now)
			compare(rt, mod, m.FSM)
		}
		start := func(id table.MemberID) { apply(&fsm.MemberUp{ID: id, Name: "m", Endpoints: listed}) }
		attach := func(id table.MemberID, v6 bool) { apply(roamerAt(id, mod.members[id].epoch, !v6, v6)) }
		apply(bootstrap())
		for id := table.MemberID(1); id <= 3; id++ {
			start(id)
		}
		apply(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
		minor := rapid.SampledFrom([]uint8{14, 4, 1}).Draw(rt, "minor")
		apply(fsm.Changes{{Address: roamer, HasKey: true, Key: key(1), Protocol: 11, Major: 1, Minor: minor, Planet: planet.Timestamp}})
		attach(1, false)
		attach(1, true)
		for range 60 {
			m.now += 1000 * rapid.SampledFrom([]int64{0, 1, 30, 35, 65, 300, 1200, 21_600}).Draw(rt, "seconds")
			last := mod.peers[roamer].Handoff
			switch rapid.SampledFrom([]string{"step", "step", "arrival", "step", "roaming", "restart"}).Draw(rt, "event") {
			case "step":
				refused := m.View().State().Counters.HandoffsRefused
				apply(fsm.Handoffs{mod.drawHandoff(rt)})
				drawn++
				if m.View().State().Counters.HandoffsRefused == refused {
					accepted++
				}
			case "arrival":
				attach(cmp.Or(last.Target, 1), last.V6)
			case "roaming":
				attach(memberIDs().Draw(rt, "to"), rapid.Bool().Draw(rt, "v6"))
			case "restart":
				start(memberIDs().Draw(rt, "restarted"))
			}
		}
	})
	if accepted < drawn/10 { // about a third is usual
		t.Errorf("only %d of %d steps were accepted, so the test has compared hardly any handoff", accepted, drawn)
	}
}

// drawHandoff returns a step by the roamer's member, or one that ends its last handoff.
func (m *model) drawHandoff(t *rapid.T) fsm.Handoff {
	steps := []fsm.HandoffStep{fsm.HandoffBegin, fsm.HandoffFailed, fsm.HandoffCancelled, fsm.HandoffLevel, fsm.HandoffRescued}
	r := m.peers[roamer]
	h := fsm.Handoff{Address: roamer, Step: rapid.SampledFrom(steps).Draw(t, "step"), V6: rapid.Bool().Draw(t, "v6"), From: r.V4Member}
	if h.V6 {
		h.From = r.V6Member
	}
	isEnd := h.Step == fsm.HandoffFailed || h.Step == fsm.HandoffCancelled
	if isEnd && r.Handoff.From != 0 {
		h.From, h.V6 = r.Handoff.From, r.Handoff.V6
	}
	if isEnd || h.Step == fsm.HandoffBegin {
		others := []table.MemberID{h.From%3 + 1, (h.From+1)%3 + 1}
		h.Target = rapid.SampledFrom(others).Draw(t, "target")
	}
	h.Epoch = m.members[h.From].epoch
	return h
}
