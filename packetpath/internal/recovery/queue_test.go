package recovery

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The model is a list in the order of arrival, without repetitions.
func TestQueueAgainstModel(t *testing.T) {
	type sign struct {
		device int
		reason Reason
	}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		records, q := make([]Record, 1+random.IntN(50)), NewQueue[int]()
		var model []sign
		for step := range 2000 {
			if isFilling := step/250%2 == 0; (random.IntN(4) > 0) == isFilling {
				s := sign{random.IntN(len(records)), Reason(random.IntN(int(reasonCount)))}
				q.Add(&records[s.device], s.device, s.reason)
				if !slices.Contains(model, s) {
					model = append(model, s)
				}
				continue
			}
			least, want := Urgency(random.IntN(int(urgencyCount))), -1
			for urgency := Unserved; urgency <= least && want < 0; urgency++ {
				want = slices.IndexFunc(model, func(s sign) bool { return s.reason.Rule().Urgency == urgency })
			}
			e, ok := q.Take(least)
			if ok != (want >= 0) || (ok && model[want] != sign{e.Target, e.Reason}) || (!ok && q.Len() != len(model)) {
				t.Fatalf("seed %d, step %d: got %v of device %d (%t), want entry %d of %v", seed, step, e.Reason, e.Target, ok, want, model)
			}
			if ok {
				model = slices.Delete(model, want, want+1)
			}
		}
	}
}

func TestQueueDropsNothing(t *testing.T) {
	records, q := make([]Record, 50*laneSize), NewQueue[int]()
	for i := range records {
		q.Add(&records[i], i, FormerMemberFailed)
	}
	for i := range records {
		if e, ok := q.Take(Unserved); !ok || e.Target != i {
			t.Fatalf("entry %d is device %d (%t)", i, e.Target, ok)
		}
	}
	if size := cap(q.lanes[Unserved].entries); size > laneSize {
		t.Errorf("the empty lane keeps room for %d entries", size)
	}
}

func TestQueueAllocatesNothing(t *testing.T) {
	var r Record
	q := NewQueue[int]()
	addAndTake := func() {
		q.Add(&r, 0, PeerRestarted)
		q.Take(Precaution)
	}
	if n := testing.AllocsPerRun(2*laneSize, addAndTake); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestWidestSweepIncludesTheOthers(t *testing.T) {
	for _, c := range []struct {
		waiting, running Set
		want             Reason
	}{
		{RootMemberFailed.Set(), 0, RootMemberFailed},
		{RootMemberFailed.Set() | RootFailed.Set(), 0, RootFailed},
		{EndpointClosed.Set(), MemberBack.Set(), MemberBack},
	} {
		q := NewQueue[int]()
		for r := range c.waiting.Each {
			q.AddSweep(r)
		}
		if got := q.TakeSweep(c.running); got != c.want || q.HasSweep() {
			t.Errorf("of %b and %b: %v, want %v and no further one", c.waiting, c.running, got, c.want)
		}
	}
}
