package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
)

// A gateway is down when a member suspects it, most members answer, none knows better, and the log has taken that. So a member that has
// lost its clients is overruled, and one that has lost the other members decides nothing.

const (
	maxTransitions = 1000 // in one log entry
	askWithin      = 700 * time.Millisecond
	logWithin      = 2 * time.Second // a transition that the log has not taken by then is decided again

	heardWithin     = probeAfter + missedProbes*probeRound/2
	presentedWithin = missedCalls * callEvery

	// reprobeWithin is the time in which a member that was cut off probes each gateway again. Until then, its own outage may be the cause
	// of a suspicion. Its connections return one by one, so the first majority may lack the member that would refute it.
	reprobeWithin = callEvery
)

// transition is a change of the health of a gateway that a member proposes.
type transition struct {
	Key
	from, to  Health
	suspicion suspicion
	suspected []runningCheck // they are added to the new health if the members confirm them
}

// callGateways asks a member what it has seen of some gateways. The answers have the order of the question.
const callGateways cluster.Call[[]Key, []report] = "gateways/1"

// report is what a member has seen of a gateway lately.
type report struct {
	Heard     bool `json:"heard,omitempty"`
	Presented bool `json:"presented,omitempty"` // its certificate
}

// refutes reports whether a report shows that a suspicion is wrong.
func (r report) refutes(s suspicion) bool {
	switch s {
	case silent:
		return r.Heard
	case left:
		return r.Presented
	default:
		return r.Heard || r.Presented
	}
}

// report answers [callGateways].
func (mon *Monitor) report(gateways []Key) []report {
	mon.mu.Lock()
	devices := mon.devices
	reports := make([]report, len(gateways))
	for i, k := range gateways {
		reports[i] = report{Heard: time.Now().Before(mon.graceEnds[k.Device]), Presented: time.Since(mon.presented[k]) < presentedWithin}
	}
	mon.mu.Unlock()
	if devices == nil {
		return reports
	}
	for i, k := range gateways {
		if silence, known := devices.Silence(k.Device); known && silence < heardWithin {
			reports[i].Heard = true
		}
	}
	return reports
}

// confirmAndLog logs the transitions that no member refutes, until ctx ends.
func (mon *Monitor) confirmAndLog(ctx context.Context, proposed <-chan []transition) {
	for {
		select {
		case <-ctx.Done():
			return
		case transitions := <-proposed:
			transitions = transitions[:min(len(transitions), maxTransitions)]
			refuted := mon.refuted(ctx, suspects(transitions))
			mon.confirmChecks(ctx, transitions)
			mon.logHealth(ctx, slices.DeleteFunc(transitions, func(m transition) bool { return refuted[m.Key] }))
		}
	}
}

// refuted asks all members that are up, and returns the gateways that one of them has heard. It returns all gateways if this member is
// cut off from most members, or has just been.
func (mon *Monitor) refuted(ctx context.Context, transitions []transition) map[Key]bool {
	if len(transitions) == 0 {
		return nil
	}
	question := make([]Key, len(transitions))
	for i := range transitions {
		question[i] = transitions[i].Key
	}
	wasCutOff := time.Since(mon.lastCutOff) < reprobeWithin
	answers, isMajority := askMembers(ctx, mon.cluster, callGateways, question, mon.report)
	if !isMajority {
		mon.lastCutOff = time.Now()
	}
	refuted := map[Key]bool{}
	for i, m := range transitions {
		refutes := func(answer []report) bool { return i < len(answer) && answer[i].refutes(m.suspicion) }
		refuted[m.Key] = !isMajority || wasCutOff || slices.ContainsFunc(answers, refutes)
	}
	return refuted
}

// askMembers returns the answers of all members that are up, and whether most of them have answered. own gives that of this member.
func askMembers[Q, A any](
	ctx context.Context, cl *cluster.Cluster, call cluster.Call[[]Q, []A], question []Q, own func([]Q) []A,
) (answers [][]A, isMajority bool) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	members := cl.View().State().Members
	answers = make([][]A, len(members))
	var calls sync.WaitGroup
	asked := 1
	for i := range members {
		if m := &members[i]; m.ID != cl.ID() && m.Status == fsm.StatusUp {
			asked++
			// A member that does not answer does not count: it may have failed together with the gateway.
			calls.Go(func() { answers[i], _ = call.Ask(ctx, cl.Calls, m.ID, question) })
		}
	}
	calls.Wait()
	answers = append(answers, own(question)) // last, because an answer may have come meanwhile
	answers = slices.DeleteFunc(answers, func(answer []A) bool { return len(answer) == 0 })
	return answers, 2*len(answers) > asked
}

// logHealth proposes the transitions that still fit the log.
func (mon *Monitor) logHealth(ctx context.Context, transitions []transition) {
	state := mon.cluster.View().State()
	health := mon.health.Of(state)
	transitions = slices.DeleteFunc(transitions, func(m transition) bool { return health.Get(m.Key) != m.from || m.to == m.from })
	if len(transitions) == 0 {
		return
	}
	var edit record.Edit
	for _, m := range transitions {
		if n, exists := state.Networks.Network(m.Network); exists && state.Feature() >= network.NextHopLevel {
			m.to.Turn = turnAfter(&m, n.Network, health)
		}
		r := m.to.record(m.Key)
		version := state.Records.Get(r.Collection, r.Key).Version()
		edit.Conditions = append(edit.Conditions, record.Condition{Collection: r.Collection, Key: r.Key, Version: version})
		edit.Changes = append(edit.Changes, r)
	}
	commands, err := state.ChangeRecords(&edit)
	if err != nil {
		return // the next round sees the new state
	}
	ctx, cancel := context.WithTimeout(ctx, logWithin)
	defer cancel()
	attempt := &admin.Attempt{By: "the cluster", What: describeTransitions(state, transitions)}
	r, err := mon.cluster.Log.Change(admin.WithAttempt(ctx, attempt), "note the health of gateways", &fsm.Batch{Commands: commands})
	switch {
	case err == nil && attempt.What != "":
		mon.out.Info("the health of a gateway has changed", "reason", attempt.What)
	case err != nil && !errors.Is(r.Err, record.ErrChanged):
		mon.out.Debug("the health of gateways is not in the log; retrying", "error", err)
	}
}

// describeTransitions returns the line for rootctl changes, or "" if no gateway has failed or returned.
func describeTransitions(state *fsm.State, transitions []transition) string {
	var texts []string
	for _, m := range transitions {
		var what string
		switch {
		case m.suspicion == left:
			what = "is down: it has left the network"
		case m.to.State == Down:
			what = "is down: no member hears it"
		case m.to.Since == m.from.Since: // only a check of a next hop has changed
			continue
		case m.startsFailing():
			what = "does not forward: it fails a probe that another gateway passes"
		case m.to.State == Back && m.from.State != Down:
			what = "forwards again"
		case m.to.State == Back:
			what = "answers again"
		case m.from.State == Back && m.to.State == Up:
			what = "has stayed well"
		default:
			continue
		}
		if m.to.Failures > 1 { // the log drops a line that it has had in the last minute
			what += fmt.Sprintf(" (%d failures in a row)", m.to.Failures)
		}
		d := state.Networks.DeviceOrEmpty(m.Network, m.Device)
		texts = append(texts, fmt.Sprintf("%s, a gateway of network %s, %s", d.Label(), m.Network, what))
	}
	switch len(texts) {
	case 0:
		return ""
	case 1:
		return texts[0]
	}
	return fmt.Sprintf("%s; and %d more", texts[0], len(texts)-1)
}
