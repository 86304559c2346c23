package world

import (
	"encoding/json"
	"flag"
	"os"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
)

var (
	trialScenario = flag.String("trial.scenario", "", "what TestTrial or TestScale runs, as JSON; make replay sets it")
	trialSteps    = flag.String("trial.steps", "", "file to which TestTrial writes its steps, as JSON")
)

// TestTrial deals the faults of the lab to two clusters. make replay runs it, and judges its steps by the lab's rules. So the test itself
// fails only for another reason, such as members whose states differ.
func TestTrial(t *testing.T) {
	if *trialScenario == "" {
		t.Skip("make replay runs it")
	}
	var s scenario.Scenario
	if err := json.Unmarshal([]byte(*trialScenario), &s); err != nil {
		t.Fatal(err)
	}
	inTrial(t, s, os.Stdout, func(tr *trial) {
		defer tr.writeSteps(*trialSteps)
		tr.dealAll()
	})
}

// Each fault of the list must take effect in the world. Without a replay, a run differs from the last, and some break a rule. So this
// test only asks that all devices are back in the end, and that the first fault is seen.
func TestTrialDealsEachKindOfFault(t *testing.T) {
	s := scenario.Default()
	s.Users, s.Crowd = 2, 100
	if testing.Short() {
		s.Faults, s.Count = "kill,upgrade,shut-out", 3
	}
	inTrial(t, s, t.Output(), func(tr *trial) {
		tr.dealAll()
		for _, step := range tr.Steps {
			if worst, _ := step.Worst(judge.Service); step.Name == "kill" && worst.Seconds == 0 {
				tr.fleet.Errorf("the death of %s has put no device of the crowd out", step.What)
			}
		}
	})
}

// A crowd comes at once to members that have a fortieth of a core. They lose packets. If they took that for broken paths, their resets
// would keep them overloaded for good, and the trial would not begin.
func TestOverloadEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("starts thousands of devices")
	}
	s := scenario.Default()
	s.Users, s.Crowd, s.Cores = 2, 5_000, 0.025
	inTrial(t, s, t.Output(), func(tr *trial) {
		dropped := uint64(0)
		for _, server := range tr.servers {
			l := server.host.running()
			for _, socket := range l.Root.Stats().Sockets {
				dropped += socket.Overflowed
			}
			if epoch := l.Cluster.Epoch(); epoch != server.firstEpoch {
				t.Errorf("%s has gone from epoch %d to %d", server.Name, server.firstEpoch, epoch)
			}
		}
		if dropped == 0 {
			t.Error("no member was overloaded")
		}
	})
}
