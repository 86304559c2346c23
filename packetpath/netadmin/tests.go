package netadmin

import (
	"fmt"
	"iter"
	"slices"

	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// The member that takes a change runs the tests, not the state machine: all versions must apply the log alike, and the evaluator changes
// with ZeroTier's clients.

// tested are the settings whose changes are refused if they break a test. Other changes only get a warning, because a test must never keep
// an operator from shutting a device out.
const tested = network.NetworkRules | network.NetworkTags | network.NetworkCapabilities | network.NetworkServiceTags | network.NetworkTests |
	network.NetworkPolicy

// checkPoliciesAndTests refuses a change after which a policy does not fit its devices, or that breaks a test, or adds one that fails. A
// test that fails already does not hold up other changes. Neither holds up a revocation or a restore.
func (r *review) checkPoliciesAndTests() guard.Finding {
	for _, c := range r.networks {
		set := r.networkFields(c.id)
		if c.n == nil || r.comesBy(guard.Revocation) {
			continue
		}
		if set&PolicyMeaning != 0 {
			if err := checkPolicyFits(r.before, r.after, c.id, set&network.NetworkPolicy != 0); err != nil {
				return guard.Finding{Refusal: fmt.Errorf("policy: %w", err)}
			}
		}
		if set&tested == 0 {
			continue
		}
		if broken := brokenTests(r.before, r.after, c.id); len(broken) > 0 {
			const hint = "fix the rules, or change rules and tests together with rootctl network export and apply"
			return refuse(reach.Join(broken).Error(), hint)
		}
	}
	return guard.Finding{}
}

// addTests names the tests that a change breaks.
func (l *effectList) addTests(before, after *network.Set, id vl2.NetworkID) {
	broken := brokenTests(before, after, id)
	for _, f := range broken[:min(len(broken), namedDevices)] {
		l.addf("test-fails", f.Test, "%v", f)
	}
	if more := len(broken) - namedDevices; more > 0 {
		l.addf("test-fails", "", "further tests fail: %d", more)
	}
}

// brokenTests returns the tests that fail after a change, and did not before.
func brokenTests(before, after *network.Set, id vl2.NetworkID) []reach.Failure {
	failures := failingTests(after, id)
	if len(failures) == 0 {
		return nil
	}
	known := failingTests(before, id)
	return slices.DeleteFunc(failures, func(f reach.Failure) bool {
		return slices.ContainsFunc(known, func(old reach.Failure) bool { return old.Test == f.Test })
	})
}

func failingTests(nets *network.Set, id vl2.NetworkID) []reach.Failure {
	n, ok := nets.Network(id)
	if !ok || len(n.Tests) == 0 {
		return nil
	}
	return reach.Run(describeLogged(n.Network), loggedDevices(nets, n), id.Controller())
}

// loggedDevices yields the devices of a network without what members have observed, so that all members come to the same result.
func loggedDevices(nets *network.Set, n *network.Entry) iter.Seq[*admin.Device] {
	return func(yield func(*admin.Device) bool) {
		for d := range nets.Devices(n.ID) {
			if !yield(new(describeLoggedDevice(n, d))) {
				return
			}
		}
	}
}
