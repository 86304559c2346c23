package world

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
)

// diverge gives a member another state than its log has, as a bug would. It applies a setting in the place of the next entry.
func (w *world) diverge(h *host) {
	w.Helper()
	machine := h.running().Cluster.FSM
	entry, err := fsm.Encode(&fsm.Set{Key: "keep_alive", Value: "7h"})
	if err != nil {
		w.Fatal(err)
	}
	w.settle()
	result := machine.Apply(&raft.Log{Index: machine.View().State().Index + 1, Type: raft.LogCommand, Data: entry})
	if err := result.(fsm.Response).Err; err != nil {
		w.Fatal(err)
	}
}

// endsForRepair waits until a member has stopped itself. rootd would start it again at once.
func (w *world) endsForRepair(h *host, within time.Duration) {
	w.Helper()
	m := h.running()
	select {
	case err := <-m.done:
		h.mu.Lock()
		h.current = nil
		h.mu.Unlock()
		m.cancel()
		if !errors.Is(err, cluster.ErrRestart) || !m.Cluster.Fenced() {
			w.Fatalf("%s has ended with %v; fenced: %v", h.name, err, m.Cluster.Fenced())
		}
	case <-time.After(within):
		w.Fatalf("%s still serves after %v", h.name, within)
	}
}

// haveOneState waits until all members have compared their states, and checks that none has the setting of [world.diverge].
func (w *world) haveOneState() {
	w.Helper()
	for _, h := range w.hosts {
		c := h.running().Cluster
		w.until(h.name+" agrees with the others", time.Minute, func() bool {
			return c.Consistency.Latest() != nil && c.Consistency.ListProblems() == nil
		})
		if c.View().State().Settings.KeepAlive == 7*time.Hour {
			w.Errorf("%s has the wrong state", h.name)
		}
	}
}

func (w *world) emptyDatabase(h *host) {
	w.Helper()
	if err := os.Truncate(filepath.Join(h.dir, datadir.DirRaft, "raft.db"), 0); err != nil {
		w.Fatal(err)
	}
}

// In an idle cluster, a member with another state stops, also if it leads, and takes the state of the majority.
func TestMemberThatDiffersStops(t *testing.T) {
	for name, choose := range map[string]func(*world) *host{
		"follower": (*world).follower,
		"leader":   func(w *world) *host { return w.leader().host },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 3, nil, func(w *world) {
				time.Sleep(time.Minute)
				odd, began := choose(w), time.Now()
				w.diverge(odd)
				w.endsForRepair(odd, 20*time.Second)
				w.logEvent("stopped after %v", time.Since(began))
				odd.start()
				if !odd.running().Cluster.Fenced() {
					w.Error("it serves before it has the state of the others")
				}
				w.settle()
				w.logEvent("votes again after %v", time.Since(began))
				w.haveOneState()
				w.allName(odd, "had another state than the majority")
				kept := filepath.Join(odd.dir, odd.running().Dir.LastRepair().Kept)
				for _, name := range []string{"state.bin", "raft/raft.db"} {
					if _, err := os.Stat(filepath.Join(kept, name)); err != nil {
						w.Errorf("not kept for a bug report: %v", err)
					}
				}
				for _, h := range w.hosts {
					if h != odd && h.starts != 1 {
						w.Errorf("%s was restarted", h.name)
					}
				}
				w.removeOldFiles(odd)
			})
		})
	}
}

// Two voters have no majority. Neither gives up its state until the operator follows the advice.
func TestTwoThatDiffer(t *testing.T) {
	inWorld(t, 1, 2, nil, func(w *world) {
		odd := w.follower()
		w.diverge(odd)
		time.Sleep(time.Minute)
		for _, h := range w.hosts {
			c := h.running().Cluster
			if differs := fmt.Sprint(c.Consistency.ListProblems()); !strings.Contains(differs, "rootctl member demote") || c.Fenced() {
				w.Fatalf("%s: fenced %v, problem %q", h.name, c.Fenced(), differs)
			}
		}
		if _, err := w.leader().Cluster.DemoteMember(w.Context(), odd.name, false); err != nil {
			w.Fatal(err)
		}
		w.endsForRepair(odd, 20*time.Second)
		odd.start()
		w.haveOneState()
	})
}

// The second of two voters is damaged, so there is no leader that could take its vote.
func TestOneOfTwoIsDamaged(t *testing.T) {
	inWorld(t, 1, 2, nil, func(w *world) {
		want := w.lan(w.Context()).leader().Cluster.View().State().Contents()
		for _, h := range w.hosts {
			h.kill()
			w.emptyDatabase(h)
			w.until("there is no leader", time.Minute, func() bool { return w.leads() == nil })
			h.start()
			w.settle()
			if h.running().Cluster.View().State().Contents() != want {
				w.Errorf("%s has another state", h.name)
			}
			w.allName(h, "is repaired")
		}
	})
}

// Without a majority of intact logs, acknowledged entries may be in the damaged ones only. No member gives its files up.
func TestTwoOfThreeAreDamaged(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		for _, h := range w.hosts[:2] {
			h.kill()
			w.emptyDatabase(h)
		}
		for _, h := range w.hosts[:2] {
			err := h.tryStart(time.Minute)
			if err == nil || !strings.Contains(datadir.Describe(err), "rootctl restore") {
				w.Fatalf("%s starts: %v", h.name, err)
			}
			if _, err := os.Stat(filepath.Join(h.dir, datadir.DirRaft, "raft.journal")); err != nil {
				w.Error(err)
			}
		}
	})
}

// A member that is killed before its new log has caught up serves nothing of that log, and needs no person.
func TestKilledDuringARepair(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		want := w.lan(w.Context()).leader().Cluster.View().State().Contents()
		h := w.follower()
		h.kill()
		w.emptyDatabase(h)
		for pause := time.Duration(0); pause < 3*time.Second; pause = 2*pause + 20*time.Millisecond {
			h.start()
			if c := h.running().Cluster; !c.Fenced() && c.View().State().Contents() != want {
				w.Fatalf("it serves a part of the log, %v after a start", pause)
			}
			time.Sleep(pause)
			h.kill()
		}
		h.start()
		w.settle()
		w.allName(h, "is repaired")
	})
}
