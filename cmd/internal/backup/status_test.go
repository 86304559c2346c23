package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestHealth(t *testing.T) {
	log, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	written := time.Unix(1, 0)
	disk := admin.BackupCopy{Kind: admin.CopyDisk, Archive: written}
	store := admin.BackupCopy{Kind: admin.CopyStore, Archive: written}
	emptyStore := admin.BackupCopy{Kind: admin.CopyStore}
	fullStore := admin.BackupCopy{Kind: admin.CopyStore, Archive: written, Problem: "no space"}
	for _, c := range []struct {
		name             string
		copies           []admin.BackupCopy
		overdue          string
		unscheduled      bool
		working, failing bool
	}{
		{name: "all copies have an archive", copies: []admin.BackupCopy{disk, store}, working: true},
		{name: "no copy is known"},
		{name: "the leader has stepped down", copies: []admin.BackupCopy{disk}},
		{name: "the first archive is under way", copies: []admin.BackupCopy{disk, emptyStore}},
		{name: "the store is full", copies: []admin.BackupCopy{disk, fullStore}, failing: true},
		{name: "the newest archive is old", copies: []admin.BackupCopy{disk, store}, overdue: "too old", failing: true},
		{name: "there is no store", copies: []admin.BackupCopy{disk}, unscheduled: true, working: true},
		{name: "backups are off", unscheduled: true},
	} {
		all := slices.Concat(
			failures(log.View().State(), c.copies, lateAfter),
			problem.BackupOverdue.If("", c.overdue),
			problem.RecoveryKeyOnServer.If("", "a reminder is not a failure"),
		)
		got := healthOf(all, c.copies, !c.unscheduled)
		if failing := len(got.Failures) > 0; got.Working != c.working || failing != c.failing {
			t.Errorf("%s: %+v; want working %t, failing %t", c.name, got, c.working, c.failing)
		}
	}
}

func TestFailuresOfCopies(t *testing.T) {
	log, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	late := 2 * lateAfter.Seconds()
	for name, c := range map[string]struct {
		backups admin.BackupCopy
		want    []*problem.Kind
	}{
		"all is well":                  {},
		"a failure of a moment":        {backups: admin.BackupCopy{Problem: "no space", Behind: 1}},
		"a store that fails":           {admin.BackupCopy{Problem: "no space", Behind: late}, []*problem.Kind{problem.BackupFailing}},
		"a second cluster that fails":  {admin.BackupCopy{Kind: admin.CopyCluster, Problem: "no answer"}, []*problem.Kind{problem.BackupToSecondClusterFailing}},
		"a slow store":                 {admin.BackupCopy{Behind: late}, []*problem.Kind{problem.BackupBehind}},
		"another history":              {admin.BackupCopy{Others: &[]admin.BackupHistory{{}}}, []*problem.Kind{problem.BackupSecondHistory}},
		"another history that is over": {backups: admin.BackupCopy{Others: &[]admin.BackupHistory{{Ended: true}}}},
	} {
		if got := failures(log.View().State(), []admin.BackupCopy{c.backups}, lateAfter); !slices.EqualFunc(got, c.want, problem.Problem.Is) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
