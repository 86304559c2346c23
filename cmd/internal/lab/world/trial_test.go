package world

import (
	"encoding/json"
	"flag"
	"os"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
)

var (
	trialScenario = flag.String("trial.scenario", "", "file with what TestTrial or TestScale runs, as JSON; make replay sets it")
	trialSteps    = flag.String("trial.steps", "", "file to which TestTrial writes its steps, as JSON")
)

// replayedScenario skips the test unless make replay has started it.
func replayedScenario(t *testing.T) (s scenario.Scenario) {
	t.Helper()
	if *trialScenario == "" {
		t.Skip("make replay runs it")
	}
	text, err := os.ReadFile(*trialScenario)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestTrial tells a story, or deals the faults of a seed. make replay and make stories run it, and judge its steps. So the test itself
// fails only for another reason, such as members whose states differ.
func TestTrial(t *testing.T) {
	inTrial(t, replayedScenario(t), os.Stdout, func(tr *trial) {
		defer tr.writeSteps(*trialSteps)
		tr.run()
	})
}

// A crowd comes at once to members that have a fortieth of a core. They lose packets. If they took that for broken paths, their resets
// would keep them overloaded for good, and the trial would not begin.
func TestOverloadEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("starts thousands of devices")
	}
	s := scenario.Default()
	s.Users, s.Desks, s.Crowd, s.Cores = 2, 0, 5_000, 0.025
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
