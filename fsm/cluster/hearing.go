package cluster

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// hearing records which members answer the calls of this one. Only a leader writes the status of members to the log, so without a leader
// these answers are the only news. Any goroutine may call the methods.
type hearing struct {
	mu    sync.Mutex // guards the following
	led   time.Time  // when a leader was last known, or else when this member started
	calls map[table.MemberID]lastCalls
}

// lastCalls are the times of the last call to a member that was answered, and of the last one that was not.
type lastCalls struct{ answered, missed time.Time }

func (h *hearing) noteLeader(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.led = now
}

func (h *hearing) noteCall(id table.MemberID, answered bool, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.calls[id]
	if answered {
		last.answered = now
	} else {
		last.missed = now
	}
	if h.calls == nil {
		h.calls = map[table.MemberID]lastCalls{}
	}
	h.calls[id] = last
}

// standing is the status of a member, and how long it has been silent.
type standing struct {
	status  fsm.Status
	silence time.Duration
}

// correct returns the standing of a member after the calls that were made since a leader was last known.
func (h *hearing) correct(id table.MemberID, logged standing, settings *fsm.Settings, now time.Time) standing {
	h.mu.Lock()
	defer h.mu.Unlock()
	last, heard := h.calls[id], h.led
	if last.answered.After(h.led) {
		if !last.missed.After(last.answered) {
			return standing{status: fsm.StatusUp}
		}
		heard = last.answered
	}
	isAbsent := logged.status == fsm.StatusDown || logged.status == fsm.StatusJoining
	if isAbsent || !last.missed.After(heard) {
		return logged
	}
	if silence := now.Sub(heard); silence < settings.MemberDownAfter {
		return standing{fsm.StatusSuspect, silence}
	}
	return standing{status: fsm.StatusDown}
}

// standingOf returns the standing of a member as this member knows it now: from the log, or without a leader from its own calls.
func (s *self) standingOf(state *fsm.State, id table.MemberID) standing {
	m, ok := state.Member(id)
	if !ok {
		return standing{}
	}
	logged := standing{state.StatusOf(id), state.Silence(m)}
	if s.calls == nil || id == s.id || s.log.leaderID() != "" {
		return logged
	}
	return s.calls.presence.hearing.correct(id, logged, &state.Settings, time.Now())
}

// statuses returns a function for the status that [self.standingOf] gives to a member.
func (s *self) statuses(state *fsm.State) func(table.MemberID) fsm.Status {
	return func(id table.MemberID) fsm.Status { return s.standingOf(state, id).status }
}

// noLeaderText says which voters answer while there is no leader, and what to do.
func noLeaderText(state *fsm.State, statusOf func(table.MemberID) fsm.Status) string {
	const effect = "devices are served from the last known state, and nothing new is written"
	var answering, silent []string
	for _, id := range voterIDs(state) {
		if statusOf(id) == fsm.StatusUp {
			answering = append(answering, knownName(state, id))
		} else {
			silent = append(silent, knownName(state, id))
		}
	}
	needed := (len(answering)+len(silent))/2 + 1
	if len(silent) == 0 || len(answering) >= needed {
		return "no leader: " + effect + "; if no election ends this within seconds, check that the voters reach each other"
	}
	heard := "none"
	if len(answering) > 0 {
		heard = "only " + strings.Join(answering, " and ")
	}
	return fmt.Sprintf("no leader: a quorum needs %d voters, and this server hears %s; %s; start or reconnect %s; "+
		"if that is impossible, see rootctl recover --help", needed, heard, effect, strings.Join(silent, " or "))
}
