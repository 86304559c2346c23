package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
)

// Members implements [admin.Membership]. It adds the work that is not finished in the cluster.
func (a answers) Members(ctx context.Context) (*admin.Members, error) {
	all, err := a.Cluster.Members(ctx)
	if err == nil {
		networks := a.m.networks
		all.Notices = slices.Concat(a.m.upgradeNotices(a.View().State()), networks.Problems(), networks.Admin().Flaws(), networks.CloneNotices(), a.m.fleet.Notices(),
			a.m.portal.Load().Notices(), a.m.limitNotices(), networks.Admin().GatewayNotices())
	}
	return all, err
}

// memberNotices returns a sentence for each member that does not serve clients, and the names of those that are down. It also warns of a
// cluster with two voters.
func memberNotices(state *fsm.State) (notices, down []string) {
	for i := range state.Members {
		m := &state.Members[i]
		switch status := state.StatusOf(m.ID); {
		case status == fsm.StatusDown && cluster.IsOneOfTwoVoters(state, m.ID): // it cannot be removed while it is down
			down = append(down, m.Name)
			notices = append(notices, fmt.Sprintf("member %s is down", m.Name))
		case status == fsm.StatusDown:
			down = append(down, m.Name)
			notices = append(notices, fmt.Sprintf("member %s is down: start it; if it is lost: rootctl member remove %[1]s", m.Name))
		case status == fsm.StatusSuspect:
			notices = append(notices, fmt.Sprintf("member %s has been silent for %s", m.Name, state.Silence(m).Round(time.Second)))
		case status == fsm.StatusJoining:
			notices = append(notices, fmt.Sprintf("member %s has joined, but was never started: start rootd there", m.Name))
		case m.Drain == fsm.DrainOperator:
			notices = append(notices, fmt.Sprintf("member %s is drained: rootctl member undrain %[1]s lets it serve again", m.Name))
		}
	}
	return append(notices, cluster.QuorumNotices(state)...), down
}

// endpointNotices returns a sentence for each member whose endpoints are not all reached.
func (m *member) endpointNotices(state *fsm.State) (all []string) {
	for i := range state.Members {
		o := &state.Members[i]
		if unreached := cluster.Unreached(state, o); len(unreached) > 0 {
			all = append(all, admin.UnreachedText(o.Name, unreached))
		}
		for _, endpoint := range o.Endpoints {
			if o.Status == fsm.StatusUp && state.EndpointNote(o.ID, endpoint).Verdict == fsm.EndpointNoProbe {
				all = append(all, fmt.Sprintf("member %s answers its devices at %s, but not the other members: "+
					"new devices may be shut out, too; open UDP port %d to everybody", o.Name, endpoint, endpoint.Port()))
			}
		}
	}
	for _, endpoint := range m.steering.Deserted() {
		all = append(all, fmt.Sprintf("all devices at %s fell silent at once: if they are online, open UDP port %d in the firewall", endpoint, endpoint.Port()))
	}
	return slices.Concat(all, m.droppedNotices(), m.steering.TakeoverNotices())
}

// unreachedSamples returns a sample for each endpoint of each member.
func (m *member) unreachedSamples() (all []sample) {
	state := m.cluster.View().State()
	for i := range state.Members {
		o := &state.Members[i]
		unreached := cluster.Unreached(state, o)
		for _, endpoint := range o.Endpoints {
			all = append(all, sample{value: yes(slices.Contains(unreached, endpoint)), labels: []string{o.Name, endpoint.String()}})
		}
	}
	return all
}

// upgradeNotices returns what is unfinished or has failed in upgrades.
func (m *member) upgradeNotices(state *fsm.State) []string {
	all := unfinishedUpgrade(state)
	if failure := lastFailure(state); failure != "" {
		all = append(all, failure+"; see rootctl upgrade status")
	}
	if m.upgrades != nil {
		all = append(all, m.upgrades.Notices()...)
	}
	return all
}

// lastFailure returns why the leader has given up the last operation, or "".
func lastFailure(state *fsm.State) string {
	if state.OperationPlan == "" {
		return ""
	}
	o := cluster.OperationOf(state)
	return rollout.Failure(o, o.ID)
}

// unfinishedUpgrade returns a sentence about an upgrade or a restart that has begun and is not finished, also if it was made by hand.
func unfinishedUpgrade(state *fsm.State) []string {
	if o := cluster.OperationOf(state); o.Running && o.ByLeader {
		step := "no member has had its turn"
		if lines := rollout.Lines(o, o.ID); len(lines) > 1 {
			step = "last step: " + lines[len(lines)-1].Text
		}
		return []string{fmt.Sprintf("%s by %s is under way, and needs no help; %s", o.Kind, o.By, step)}
	}
	if op := &state.Operation; op.Running() {
		command := "upgrade"
		if op.Kind == "restart" {
			command = "restart"
		}
		began := time.UnixMilli(op.Began).UTC().Format("2006-01-02 15:04:05Z")
		return []string{fmt.Sprintf("%s by %s is under way since %s, or was interrupted: see rootctl upgrade history; "+
			"rootctl %s --resume continues it, --abandon ends it", op.Kind, op.By, began, command)}
	}
	var versions []string
	for i := range state.Members {
		m := &state.Members[i]
		version := fmt.Sprintf("%s (feature level %d)", m.Version, state.FeatureOf(m))
		if m.Version != "" && !slices.Contains(versions, version) {
			versions = append(versions, version)
		}
	}
	if len(versions) > 1 {
		return []string{"an upgrade is not finished: members run " + strings.Join(versions, " and ") + "; see rootctl upgrade status"}
	}
	if understood, _ := state.Understood(); understood > state.Feature() {
		return []string{fmt.Sprintf("an upgrade is not finalized: the cluster uses feature level %d, and all members understand %d; "+
			"run rootctl upgrade finalize", state.Feature(), understood)}
	}
	return nil
}
