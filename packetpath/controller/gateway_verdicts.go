package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A gateway is down when a member suspects it, most members answer, none knows better, and the log has taken that. So a member that has
// lost its clients is overruled, and one that has lost the other members decides nothing.

const (
	maxMotions   = 1000 // in one log entry
	testifyIn    = 700 * time.Millisecond
	verdictValid = 2 * time.Second // a verdict that the log has not taken by then is made again

	heardWithin     = probeAfter + missedProbes*probeRound/2
	presentedWithin = missedCalls * callEvery
)

// motion is a change of the health of a gateway that a member proposes.
type motion struct {
	deviceKey
	from, to  gatewayHealth
	suspicion suspicion
}

// callGateways asks a member what it has seen of some gateways. The answers have the order of the question.
const callGateways cluster.Call[[]suspectedGateway, []testimony] = "gateways/1"

type suspectedGateway struct {
	Network vl2.NetworkID `json:"network"`
	Device  vl1.Address   `json:"device"`
}

// testimony is what a member has seen of a gateway lately.
type testimony struct {
	Heard     bool `json:"heard,omitempty"`
	Presented bool `json:"presented,omitempty"` // its certificate
}

// refutes reports whether a testimony shows that a suspicion is wrong.
func (t testimony) refutes(s suspicion) bool {
	switch s {
	case silent:
		return t.Heard
	case left:
		return t.Presented
	default:
		return t.Heard || t.Presented
	}
}

func (c *Controller) testify(_ context.Context, _ pki.Peer, gateways []suspectedGateway) ([]testimony, error) {
	root := c.root.Load()
	if root == nil {
		return make([]testimony, len(gateways)), nil
	}
	return each(gateways, func(g suspectedGateway) testimony {
		silence, known := root.Silence(g.Device)
		sign := c.signs.of(deviceKey{g.Network, g.Device})
		heard := known && silence < heardWithin || c.signs.isExcused(g.Device)
		return testimony{Heard: heard, Presented: time.Since(sign) < presentedWithin}
	}), nil
}

// judgeGateways logs the motions that no member refutes, until ctx ends.
func (c *Controller) judgeGateways(ctx context.Context, proposed <-chan []motion) {
	for {
		select {
		case <-ctx.Done():
			return
		case motions := <-proposed:
			motions = motions[:min(len(motions), maxMotions)]
			refuted := c.refuted(ctx, suspects(motions))
			c.logHealth(ctx, slices.DeleteFunc(motions, func(m motion) bool { return refuted[m.deviceKey] }))
		}
	}
}

// refuted asks all members that are up, and returns the gateways for which one of them speaks. Without an answer from most, it returns all.
func (c *Controller) refuted(ctx context.Context, motions []motion) map[deviceKey]bool {
	if len(motions) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, testifyIn)
	defer cancel()
	question := each(motions, func(m motion) suspectedGateway { return suspectedGateway{m.network, m.device} })
	members := c.view.State().Members
	answers := make([][]testimony, len(members)+1)
	var calls sync.WaitGroup
	asked, answered := 1, 0
	for i := range members {
		if m := &members[i]; m.ID != c.cluster.ID() && m.Status == fsm.StatusUp {
			asked++
			// A member that does not answer has no word: it may have failed together with the gateway.
			calls.Go(func() { answers[i], _ = callGateways.Ask(ctx, c.cluster.Calls, m.ID, question) })
		}
	}
	calls.Wait()
	answers[len(members)], _ = c.testify(ctx, pki.Peer{}, question) // last, because an answer may have come meanwhile
	refuted := map[deviceKey]bool{}
	for _, answer := range answers {
		if len(answer) > 0 {
			answered++
		}
		for i, t := range answer[:min(len(answer), len(motions))] {
			if t.refutes(motions[i].suspicion) {
				refuted[motions[i].deviceKey] = true
			}
		}
	}
	for _, m := range motions {
		refuted[m.deviceKey] = refuted[m.deviceKey] || 2*answered <= asked
	}
	return refuted
}

// logHealth proposes the motions that still fit the log.
func (c *Controller) logHealth(ctx context.Context, motions []motion) {
	state := c.view.State()
	health := c.gatewayHealth(state)
	motions = slices.DeleteFunc(motions, func(m motion) bool { return health[m.deviceKey] != m.from })
	if len(motions) == 0 {
		return
	}
	var edit record.Edit
	for _, m := range motions {
		r := m.to.record(m.deviceKey)
		version := state.Records.Get(r.Collection, r.Key).Version()
		edit.Conditions = append(edit.Conditions, record.Condition{Collection: r.Collection, Key: r.Key, Version: version})
		edit.Changes = append(edit.Changes, r)
	}
	commands, err := state.ChangeRecords(&edit)
	if err != nil {
		return // the next round sees the new state
	}
	ctx, cancel := context.WithTimeout(ctx, verdictValid)
	defer cancel()
	attempt := &admin.Attempt{By: "the cluster", What: describeMotions(state, motions)}
	r, err := c.log.Change(admin.WithAttempt(ctx, attempt), "note the health of gateways", &fsm.Batch{Commands: commands})
	switch {
	case err == nil && attempt.What != "":
		c.out.Info("the health of a gateway has changed", "reason", attempt.What)
	case err != nil && !errors.Is(r.Err, record.ErrChanged):
		c.out.Debug("the health of gateways is not in the log; retrying", "error", err)
	}
}

// describeMotions returns the line for rootctl changes, or "" if no gateway has failed or returned.
func describeMotions(state *fsm.State, motions []motion) string {
	var texts []string
	for _, m := range motions {
		var what string
		switch {
		case m.suspicion == left:
			what = "is down: it has left the network"
		case m.to.State == gatewayDown:
			what = "is down: no member hears it"
		case m.to.State == gatewayBack:
			what = "answers again"
		case m.from.State == gatewayBack && m.to.State == gatewayUp:
			what = "has stayed well, and its devices return"
		default:
			continue
		}
		if m.to.Failures > 1 { // the log drops a line that it has had in the last minute
			what += fmt.Sprintf(" (%d failures in a row)", m.to.Failures)
		}
		d := storedDevice(state.Networks, m.network, m.device)
		texts = append(texts, fmt.Sprintf("%s, a gateway of network %s, %s", deviceText(d), m.network, what))
	}
	switch len(texts) {
	case 0:
		return ""
	case 1:
		return texts[0]
	}
	return fmt.Sprintf("%s; and %d more", texts[0], len(texts)-1)
}
