package world

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// checker records the faults of a world and the state of its members, and checks the guarantees of the design:
//
//	P1  every acknowledged entry is in every member's view
//	P2  members at the same index have the same state
//	P4  a running member that is not fenced answers, even if the log is unavailable
//	P5  peers of two members reach each other if the members do
//	P6  an address has one identity everywhere
//
// It also checks Raft's guarantee that a term has only one leader.
type checker struct {
	mu      sync.Mutex // guards the following
	hashes  map[uint64]claim
	leaders map[uint64]string // by term
	faults  []*fault
	lost    []question
	asked   [kinds]map[int]int            // by member
	ledger  map[vl1.Address]vl1.PublicKey // acknowledged
	unsure  int                           // proposed but not acknowledged; may or may not be in the log
	silent  map[string]time.Duration      // time spent fenced, by member
	wrong   []string
}

// claim is the first state hash that any member reported for an index.
type claim struct {
	hash fsm.Hash
	who  string
}

// fault is a period that can excuse lost packets for the affected members.
type fault struct {
	what     string
	a, b     int // places of members; b < 0: only a; a < 0: all members
	from, to time.Time
}

func (t *checker) begin() {
	for k := range t.asked {
		t.asked[k] = map[int]int{}
	}
	t.hashes, t.leaders = map[uint64]claim{}, map[uint64]string{}
	t.ledger, t.silent = map[vl1.Address]vl1.PublicKey{}, map[string]time.Duration{}
}

const (
	down    = "down"
	stalled = "stalled"
	fenced  = "fenced"
	cutOff  = "cut off"
	lossy   = "lossy"
	noLead  = "leaderless"
)

// silences reports whether a member cannot be expected to answer.
func (x *fault) silences() bool { return x.what == down || x.what == stalled || x.what == fenced }

// fault records the start of a fault, and returns a function that records its end.
func (t *checker) fault(what string, a, b int) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := &fault{what: what, a: a, b: b, from: time.Now()}
	t.faults = append(t.faults, x)
	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		x.to = time.Now()
	})
}

// hadFault reports whether a fault for which counts returns true overlaps the interval.
func (t *checker) hadFault(from, to time.Time, counts func(*fault) bool) bool {
	for _, x := range slices.Backward(t.faults) {
		if x.from.Before(to) && (x.to.IsZero() || x.to.After(from)) && counts(x) {
			return true
		}
	}
	return false
}

func (t *checker) failed(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.wrong) < 20 {
		t.wrong = append(t.wrong, fmt.Sprintf(format, args...))
	}
}

// watch polls all members until ctx ends.
func (w *world) watch(ctx context.Context) {
	ends, epochs := map[string]func(){}, map[*incarnation]uint16{}
	set := func(key string, on bool, begin func() func()) {
		if end := ends[key]; on && end == nil {
			ends[key] = begin()
		} else if !on && end != nil {
			end()
			delete(ends, key)
		}
	}
	for round := 0; wait.For(ctx, watchEvery); round++ {
		led := false
		for _, h := range w.hosts {
			m := h.running()
			silent := m != nil && m.Cluster.Fenced()
			if m != nil {
				epoch := m.Cluster.Epoch()
				silent = silent || epochs[m] != 0 && epochs[m] != epoch // a new epoch means that it was fenced between two polls
				epochs[m] = epoch
			}
			set("fenced "+h.name, silent, func() func() { return w.checker.fault(fenced, h.number, -1) })
			if silent {
				w.checker.mu.Lock()
				w.checker.silent[h.name] += watchEvery
				w.checker.mu.Unlock()
			}
			if m == nil {
				continue
			}
			if m.Cluster.Replica.IsLeader() {
				led = true
				w.leadsIn(h, m.Cluster.Replica.Stats().Term)
			}
			if round%5 == 0 {
				w.states(h, m)
			}
		}
		set(noLead, !led, func() func() { return w.checker.fault(noLead, -1, -1) })
	}
}

func (w *world) leadsIn(h *host, term uint64) {
	t := &w.checker
	t.mu.Lock()
	who, ok := t.leaders[term]
	if !ok {
		t.leaders[term] = h.name
	}
	t.mu.Unlock()
	if ok && who != h.name {
		t.failed("%s leads in term %d, in which %s has led", h.name, term, who)
	} else if !ok {
		w.logEvent("%s leads in term %d", h.name, term)
	}
}

// states checks P2.
func (w *world) states(h *host, m *incarnation) {
	s := m.Cluster.View().State()
	if s.Halted != "" {
		w.checker.failed("%s halted: %s", h.name, s.Halted)
	}
	hash, t := s.Hash(), &w.checker
	t.mu.Lock()
	first, ok := t.hashes[s.Index]
	if !ok {
		t.hashes[s.Index] = claim{hash, h.name}
	}
	t.mu.Unlock()
	if ok && first.hash != hash {
		t.failed("P2: at index %d the state is %v at %s, %v at %s", s.Index, hash, h.name, first.hash, first.who)
	}
}

// write proposes a new peer at a random member once per interval, until ctx ends.
func (w *world) write(ctx context.Context, every time.Duration) {
	rnd := rand.New(rand.NewPCG(w.seed, 3))
	for wait.For(ctx, every) {
		m := w.hosts[rnd.IntN(len(w.hosts))].running()
		id, err := client.Synthetic(rnd)
		if err != nil {
			panic(err)
		}
		if m == nil {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err = m.Cluster.Replica.ProposeOnce(bounded, fsm.Changes{{Address: id.Address, Key: id.Key, HasKey: true}})
		cancel()
		w.checker.mu.Lock()
		if err == nil {
			w.checker.ledger[id.Address] = id.Key
		} else {
			w.checker.unsure++
		}
		w.checker.mu.Unlock()
	}
}

// check verifies P1 and P6 on all members. The cluster must be healthy.
func (w *world) check() {
	w.Helper()
	t := &w.checker
	t.mu.Lock()
	acknowledged := maps.Clone(t.ledger)
	t.mu.Unlock()
	index := w.leader().Cluster.View().State().Index // no acknowledged entry is later
	known := map[vl1.Address]vl1.PublicKey{}
	for _, h := range w.hosts {
		m := h.running()
		w.until(h.name+" has what was acknowledged", time.Minute, func() bool { return m.Cluster.View().State().Index >= index })
		s := m.Cluster.View().State()
		for a, key := range acknowledged {
			var rec table.Record
			if !s.Peer(a, &rec) || rec.Key != key {
				w.Errorf("P1: %s does not know peer %v, which was acknowledged", h.name, a)
			}
		}
		for cursor, done := uint64(0), false; !done; {
			cursor, done = s.Table().Scan(cursor, 1000, func(r *table.Record) {
				if key, ok := known[r.Address]; ok && key != r.Key {
					w.Errorf("P6: %v has a different key at %s", r.Address, h.name)
				}
				known[r.Address] = r.Key
			})
		}
	}
	w.decisions()
	w.verify()
}

// decisions checks that all members at the same log index make the same steering decision for each device.
func (w *world) decisions() {
	w.Helper()
	differs := w.compare()
	for range 3 { // a record may have been a moment ahead of its index
		if differs == "" {
			return
		}
		time.Sleep(time.Second)
		differs = w.compare()
	}
	w.Error(differs)
}

// compare describes a decision that differs between two members, or returns "" if none does.
func (w *world) compare() (differs string) {
	for _, d := range w.all {
		for _, v6 := range []bool{false, true} {
			byIndex := map[uint64]packetpath.Answer{}
			for _, h := range w.hosts {
				m := h.running()
				a, ok := m.Root.Explain(packetpath.Question{Peer: d.id.Address, V6: v6})
				if !ok || m.Cluster.View().State().Index != a.Index {
					continue // the peer's record may be of a later index
				}
				if other, ok := byIndex[a.Index]; !ok {
					byIndex[a.Index] = a
				} else if w.compared++; !reflect.DeepEqual(a, other) {
					differs = fmt.Sprintf("P2: at index %d %s decides about %v (IPv6: %v): %+v; another member: %+v", a.Index, h.name, d.id.Address, v6, a, other)
				}
			}
		}
	}
	return differs
}

// verify reports the recorded violations, and the lost packets that no fault explains.
func (w *world) verify() {
	w.Helper()
	t := &w.checker
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.wrong {
		w.Error(s)
	}
	t.wrong = nil
	unexcused := 0
	for _, q := range t.lost {
		if t.excused(&q) {
			continue
		}
		if unexcused++; unexcused <= 10 {
			w.Errorf("%s: lost at %.3fs: %v", q.promise(), q.at.Sub(w.begun).Seconds(), &q)
		}
	}
	if unexcused > 10 {
		w.Errorf("and %d more", unexcused-10)
	}
	t.lost = nil
}

// excused reports whether there was a reason for a question to remain unanswered.
func (t *checker) excused(q *question) bool {
	const patience = deviceWait
	about := func(x *fault, h int) bool { return x.a == h || x.b == h }
	if q.kind == askHello {
		if t.hadFault(q.at.Add(-helloEvery), q.at, func(x *fault) bool { return about(x, q.from) && x.what != fenced && x.silences() }) {
			return true // a delayed HELLO was answered just before, so this one hit the rate limit
		}
		return t.hadFault(q.at.Add(-2*watchEvery), q.at.Add(patience), func(x *fault) bool {
			return about(x, q.from) && x.silences()
		})
	}
	if q.from == q.to {
		return t.hadFault(q.at.Add(-againGrace), q.at.Add(patience), func(x *fault) bool {
			return about(x, q.from) && x.silences()
		})
	}
	return t.hadFault(q.at.Add(-passGrace), q.at.Add(patience), func(x *fault) bool {
		return x.a < 0 || about(x, q.from) || about(x, q.to)
	})
}

const (
	// watchEvery is how often watch polls the members.
	watchEvery = 100 * time.Millisecond
	// helloEvery is the minimum interval between answered HELLOs from one endpoint.
	helloEvery = time.Second
	// againGrace is the time that peers get, after a member starts a new incarnation, to reconnect and answer its challenge. Until then they
	// get no relayed packets and no answers larger than their requests.
	againGrace = 5 * time.Second
	// passGrace is how soon after any fault packets must pass between members again.
	passGrace = 30 * time.Second
)

// summary formats the totals of requests, entries and comparisons so far.
func (w *world) summary() string {
	t := &w.checker
	t.mu.Lock()
	defer t.mu.Unlock()
	var parts []string
	for k, by := range t.asked {
		n := 0
		for _, m := range by {
			n += m
		}
		parts = append(parts, fmt.Sprintf("%d %s", n, kindName(k)))
	}
	for name, d := range t.silent {
		parts = append(parts, fmt.Sprintf("%s fenced for %.1fs", name, d.Seconds()))
	}
	return fmt.Sprintf("%s; %d acknowledged entries, %d unsure, %d states and %d decisions compared, %d terms",
		strings.Join(parts, ", "), len(t.ledger), t.unsure, len(t.hashes), w.compared, len(t.leaders))
}

// observe starts IPv4 and IPv6 devices at all members, a log writer and a watcher. They run until the world ends.
func (w *world) observe(talk, write time.Duration) {
	w.Helper()
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	var all []*device
	for _, h := range w.hosts {
		for _, v6 := range []bool{false, true, false} {
			all = append(all, w.device(h, v6))
		}
	}
	w.all = all
	w.talk(ctx, all, talk)
	w.ending.Go(func() { w.watch(ctx) })
	w.ending.Go(func() { w.write(ctx, write) })
}
