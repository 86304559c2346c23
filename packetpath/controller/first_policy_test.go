package controller

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// firstPolicyOf returns a network with some devices before and after its first policy.
func firstPolicyOf(devices int) (was, n *network.Entry) {
	was = &network.Entry{Network: &network.Network{ID: 1, Revision: 4, Rules: vl2.AppendRules(nil, vl2.AcceptAll())}, Authorized: devices}
	return was, &network.Entry{Network: &network.Network{ID: 1, Revision: 5, Policy: "everybody reaches nas"}, Authorized: devices}
}

func online(n int) func() int { return func() int { return n } }

func TestLengthOfTheFirstStep(t *testing.T) {
	for _, c := range []struct {
		name    string
		devices int // that are online
		change  func(was *network.Network)
		wantMs  int64 // 0: one step
	}{
		{"few devices are online", twoStepsFrom - 1, nil, 0},
		{"10,000 devices", 10_000, nil, 4_000},
		{"a million", 1_000_000, nil, longestStep},
		{"a second policy", 10_000, func(was *network.Network) { was.Policy = "everybody reaches everybody" }, 0},
		{"flow rules with tags", 10_000, func(was *network.Network) { was.Tags = []network.Tag{{ID: 1}} }, 0},
		{"flow rules with capabilities", 10_000, func(was *network.Network) { was.Capabilities = []network.Capability{{ID: 1}} }, 0},
		{"other rules may have come between", 10_000, func(was *network.Network) { was.Revision-- }, 0},
	} {
		was, n := firstPolicyOf(max(c.devices, 40_000))
		if c.change != nil {
			c.change(was.Network)
		}
		got := int64(0)
		if step := newFirstStep(was, n, online(c.devices), 0, 0); step != nil {
			got = step.until
		}
		if got != c.wantMs {
			t.Errorf("%s: the first step takes %d ms, want %d", c.name, got, c.wantMs)
		}
	}
}

func TestWhoKeepsTheFormerRules(t *testing.T) {
	const changedAt = 1_000
	was, n := firstPolicyOf(10_000)
	var steps firstSteps
	steps.begin(n.ID, newFirstStep(was, n, online(10_000), changedAt, 0))
	for _, c := range []struct {
		name         string
		network      network.Network
		authorizedAt int64
		now          int64
		want         bool
	}{
		{"an earlier device", *n.Network, changedAt - 1, 0, true},
		{"a device that came with the policy", *n.Network, changedAt, 0, false},
		{"after a further change", network.Network{ID: n.ID, Revision: n.Revision + 1}, 0, 0, false},
		{"another network", network.Network{ID: 2, Revision: n.Revision}, 0, 0, false},
		{"nobody has ended the step", *n.Network, 0, longestStep, false},
	} {
		if got := steps.formerRules(&c.network, &network.Device{AuthorizedAt: c.authorizedAt}, c.now) != nil; got != c.want {
			t.Errorf("%s: it gets the former rules: %t, want %t", c.name, got, c.want)
		}
	}
}

func TestTheSecondStepWaitsForThePushes(t *testing.T) {
	for pushingFor, want := range map[int64]int64{0: 4_000, 10_000: 10_000 + tagsShownIn, 60_000: longestStep} {
		was, n := firstPolicyOf(10_000)
		var steps firstSteps
		steps.begin(n.ID, newFirstStep(was, n, online(10_000), 0, 0))
		now := int64(0)
		for len(steps.end(now, func(vl2.NetworkID) bool { return now <= pushingFor })) == 0 {
			now += followEvery.Milliseconds()
		}
		if now != want || !steps.isEmpty() {
			t.Errorf("after pushes for %d ms, the step ends after %d ms, want %d", pushingFor, now, want)
		}
	}
}
