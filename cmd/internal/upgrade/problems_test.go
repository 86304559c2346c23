package upgrade

import (
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
)

func TestUpgradeThatIsNotFinalized(t *testing.T) {
	state := &fsm.State{Settings: fsm.Settings{FeatureLevel: 6}, Members: []fsm.Member{{ID: 1, Feature: 7}}}
	if got := unfinished(state); len(got) != 1 || !got[0].Is(problem.UpgradeNotFinalized) {
		t.Errorf("before the finalization: %q", got)
	}
	state.Settings.FeatureLevel = 7
	if got := unfinished(state); len(got) > 0 {
		t.Errorf("after it: %q", got)
	}
}
