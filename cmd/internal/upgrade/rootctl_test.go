package upgrade

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
)

func TestOldRootctlIsReported(t *testing.T) {
	for _, c := range []struct {
		rootctl, cluster, members int // feature levels
		want                      string
	}{
		{6, 6, 6, ""},
		{6, 6, 7, "once the upgrade is finalized"},
		{6, 7, 7, "any more"},
		{7, 8, 8, ""},
	} {
		state := &fsm.State{Settings: fsm.Settings{FeatureLevel: c.cluster}, Members: []fsm.Member{{ID: 1, Feature: uint16(c.members)}}}
		installed := &installedRootctl{Feature: c.rootctl}
		got := installed.problems(state)
		if (len(got) == 0) != (c.want == "") || (len(got) > 0 && !strings.Contains(got[0].Text, c.want)) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
