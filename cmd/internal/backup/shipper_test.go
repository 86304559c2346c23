package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

const firstArchive = 5 * time.Second // after the start

func (r *rig) startAndWait() time.Time {
	r.start()
	r.pass(firstArchive)
	return time.Now()
}

func (r *rig) requests() (n int) {
	r.disk.set(func() { n = r.disk.requests })
	return n
}

func TestChangesFollowWithinASecond(t *testing.T) {
	inRig(t, func(r *rig) {
		r.startAndWait()
		for range 20 {
			r.work(5, 300*time.Millisecond)
			r.change(shipEvery)
			r.expect(time.Time{})
		}
	})
}

// At a stop, the journal and the shipper end at the same time, in any order. So the test stops often.
func TestChangeJustBeforeAStopIsSent(t *testing.T) {
	inRig(t, func(r *rig) {
		for i := range 50 {
			r.startAndWait()
			r.setRecord(fmt.Sprint(i))
			r.stop()
			r.expect(time.Time{})
		}
	})
}

func TestRequestsToTheStore(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = NewPolicy(nil).Every
		r.startAndWait()
		for _, c := range []struct {
			what string
			// most counts all requests, and pieces those that write changes. The others check the copy.
			most, pieces int
			run          func()
		}{
			{"an idle day", 500, 0, func() { r.pass(day) }},
			{"1000 changes in 10 s", 20, 11, func() { r.work(1000, 18*time.Millisecond) }},
			{"strangers who ask for 5 minutes", 25, 6, func() {
				for i := range 300 {
					r.do(fsm.Asked{AskedDevices: network.AskedDevices{{Network: lan, Device: vl1.Identity{Address: vl1.Address(1000 + i)}}}})
					r.pass(time.Second)
				}
			}},
		} {
			before, piecesBefore := r.requests(), len(r.pieces())
			c.run()
			if written := len(r.pieces()) - piecesBefore; written > c.pieces {
				r.Errorf("%s: %d pieces, more than %d", c.what, written, c.pieces)
			}
			if r.Logf("%s: %d requests", c.what, r.requests()-before); r.requests()-before > c.most {
				r.Errorf("%s: more than %d", c.what, c.most)
			}
		}
	})
}

func TestSmallPiecesAreMerged(t *testing.T) {
	inRig(t, func(r *rig) {
		began := r.startAndWait()
		for range 3*mergeFrom + 10 {
			r.change(2 * time.Second)
		}
		if pieces := r.pieces(); len(pieces) > 20 {
			r.Errorf("%d pieces", len(pieces))
		}
		r.expect(r.momentAfter(began))
		r.expect(time.Time{})
	})
}

func TestHistoryOutlivesTheRulesForArchives(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = 10 * time.Minute
		r.setPolicy(func(p *Policy) { p.History = time.Hour })
		began := r.startAndWait()
		r.work(150, 4*time.Minute)
		for range 20 {
			r.expect(r.momentAfter(time.Now().Add(-time.Hour)))
		}
		if _, err := r.load(began); err == nil || !strings.Contains(err.Error(), "nothing that old") {
			r.Errorf("a moment before the history: %v", err)
		}
		if archives, pieces := r.disk.names("archives/"), r.pieces(); len(archives) > 5 || len(pieces) > 80 {
			r.Errorf("%d archives and %d pieces are left", len(archives), len(pieces))
		}
	})
}

func TestRestartNeedsNoArchive(t *testing.T) {
	inRig(t, func(r *rig) {
		began := r.startAndWait()
		r.work(10, time.Second)
		r.change(time.Millisecond) // it goes out while the member stops
		r.stop()
		r.do(fsm.Changes{{Address: 5, HasKey: true, Key: vl1.PublicKey{1}}})
		r.startAndWait()
		r.work(10, time.Second)
		if r.pass(time.Minute); len(r.disk.names("archives/")) != 1 {
			r.Errorf("archives: %v", r.disk.names("archives/"))
		}
		for range 20 {
			r.expect(r.momentAfter(began))
		}
	})
}

func TestNewLeaderSendsWhatTheOldOneDidNot(t *testing.T) {
	inRig(t, func(r *rig) {
		began := r.startAndWait()
		r.leads.Store(false)
		r.pass(2 * shipEvery)
		before := r.requests()
		if r.work(20, time.Second); r.requests() != before {
			r.Error("a follower writes to the store")
		}
		r.leads.Store(true)
		r.pass(shipEvery)
		for range 20 {
			r.expect(r.momentAfter(began))
		}
	})
}

func TestStoreAwayForAnHour(t *testing.T) {
	inRig(t, func(r *rig) {
		began := r.startAndWait()
		r.work(10, time.Minute)
		r.disk.set(func() { r.disk.hangs = true })
		for away := time.Now(); time.Since(away) < time.Hour; r.expectTrue() {
			r.work(10, time.Minute)
		}
		if behind, problem := r.copier().status(); behind < time.Hour || problem == "" {
			r.Errorf("%v behind, because %q", behind, problem)
		}
		r.disk.set(func() { r.disk.hangs = false })
		r.pass(time.Minute + retryUpTo)
		for range 20 {
			r.expect(r.momentAfter(began))
		}
		if behind, problem := r.copier().status(); behind != 0 || problem != "" {
			r.Errorf("still %v behind, because %q", behind, problem)
		}
	})
}

// What waits for a store is bounded. If it is dropped, the moments that are lost are refused, and later ones are whole.
func TestJournalOverflows(t *testing.T) {
	inRig(t, func(r *rig) {
		r.startAndWait()
		r.change(time.Minute)
		r.disk.set(func() { r.disk.failure = errors.New("no route") })
		r.change(time.Second)
		lost := time.Now()
		const size = 32 << 10
		for i := range 2 * journalSize / size {
			r.setRecord(strings.Repeat(string(rune('a'+i%2)), size))
		}
		if r.pass(3 * burstFor); r.copier().journal.size > journalSize {
			r.Errorf("the journal has %d bytes", r.copier().journal.size)
		}
		r.disk.set(func() { r.disk.failure = nil })
		r.pass(retryUpTo + firstArchive)
		r.change(time.Minute)
		r.expect(time.Time{})
		if _, err := r.load(lost); !errors.As(err, new(*Gap)) {
			r.Errorf("a lost moment: %v", err)
		}
	})
}

func TestFullStore(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = 10 * time.Minute
		r.startAndWait()
		r.work(60, time.Minute)
		r.disk.set(func() { r.disk.room = r.disk.used() })
		reached := r.expectTrue()
		for range 30 {
			r.work(5, time.Minute)
			if now := r.expectTrue(); now.Before(reached) {
				r.Fatalf("the copy went back from %v to %v", reached, now)
			} else {
				reached = now
			}
		}
		if _, problem := r.copier().status(); !strings.Contains(problem+r.copier().archiver.Status().Problem, "full") {
			r.Errorf("the problem is %q", problem)
		}
		r.disk.set(func() { r.disk.room = 0 })
		r.pass(retryUpTo + shipEvery)
		r.expect(time.Time{})
	})
}

// The store is slow, and archives and merges are frequent, so that most kills hit a request.
func TestKilledAtAnyMoment(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every, r.disk.latency = 10*time.Second, 300*time.Millisecond
		r.setPolicy(func(p *Policy) { p.History = 30 * time.Second })
		began := r.startAndWait()
		reached := r.expectTrue()
		for range 200 {
			r.work(1+r.random.IntN(20), 1500*time.Millisecond)
			r.kill()
			now := r.expectTrue()
			if now.Before(reached) {
				r.Fatalf("the copy went back from %v to %v", reached, now)
			}
			// A moment that the copy has reached is exact, or refused.
			at := r.momentAfter(slices.MaxFunc([]time.Time{began, time.Now().Add(-time.Minute)}, time.Time.Compare))
			if m, err := r.load(at); err == nil && at.Before(now) && decisionsOf(m.State()) != r.decisionsAt(at) {
				r.Fatalf("moment %v has the state of %v", at, ExactTime(m.State().Time))
			}
			reached = now
			r.start()
		}
		r.pass(time.Minute)
		r.expect(time.Time{})
	})
}
