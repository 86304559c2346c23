package faults

import (
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// The random faults of members.

// victim chooses a member that devices relay through, if there is one.
func (t *Trial) victim(members []*Member) *Member {
	first := t.random.IntN(len(members))
	for i := range members {
		m := members[(first+i)%len(members)]
		if len(t.users(m)) > 0 {
			return m
		}
	}
	return members[first]
}

func clusterDies(name string) plan {
	return func(*Trial) []story.Step { return until("kill", "start", name) }
}

func kill(t *Trial) []story.Step { return until("kill", "start", t.victim(t.fleet()).Name) }

func stop(t *Trial) []story.Step { return until("stop", "start", t.victim(t.fleet()).Name) }

func pause(t *Trial) []story.Step {
	m := t.victim(t.fleet())
	return faultAndRepair([]story.Line{story.Say("freeze", m.Name), continueAfter(t.Between(2, 15))}, story.Say("thaw", m.Name))
}

func blackHole(t *Trial) []story.Step { return until("unplug", "plug", t.victim(t.fleet()).Name) }

// memberAway is a provider that loses its uplink: a member and its devices keep only each other.
func memberAway(t *Trial) []story.Step {
	m := t.victim(t.cluster(Alice))
	away := names(m)
	for _, d := range t.users(m) {
		away = append(away, d.Name)
	}
	return faultAndRepair([]story.Line{story.Say("cut", away, "from", rest), continueAfter(30 * time.Second)}, story.Say("heal"))
}

func portClosed(verb string) plan {
	return func(t *Trial) []story.Step { return until(verb, "open-port", t.victim(t.fleet()).Name) }
}

// successorClosed closes the port at any moment from the start of the failover until the first keepalives have confirmed it.
func successorClosed(t *Trial) []story.Step {
	m := t.victim(t.fleet())
	after := 3*time.Second + time.Duration(t.random.IntN(6000))*time.Millisecond
	damage := []story.Line{story.Say("kill", m.Name), story.Say("close-port successor(" + m.Name + ")").Later(after)}
	return faultAndRepair(damage, story.Say("open-port"), story.Say("start", m.Name))
}

func partition(t *Trial) []story.Step {
	m := t.victim(t.fleet())
	others := slices.DeleteFunc(t.fleet(), func(other *Member) bool { return other == m })
	return faultAndRepair([]story.Line{story.Say("cut", m.Name, "from", names(others...))}, story.Say("heal"))
}

func clustersApart(*Trial) []story.Step {
	return faultAndRepair([]story.Line{story.Say("cut", Alice, "from", Bob)}, story.Say("heal"))
}

func upgrade(t *Trial) []story.Step { return fault(story.Say("upgrade", t.victim(t.fleet()).Cluster)) }

func endpointDropped(t *Trial) []story.Step {
	return fault(story.Say("replace-endpoint", t.victim(t.cluster(Bob)).Name))
}

func upstreamNewAddress(t *Trial) []story.Step {
	return fault(story.Say("renumber", t.cluster(Home)[0].Name))
}
