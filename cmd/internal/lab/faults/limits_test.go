package faults

import (
	"cmp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/scripts/testenv"
)

func TestManualHasTheLimits(t *testing.T) {
	rows := [][]string{{"limit", "situation", "effect"}}
	for _, l := range Limits() {
		rows = append(rows, []string{"`" + l.Name + "`", l.Situation, l.Effect})
	}
	testenv.CheckTable(t, "internals/reachability.md", "cmd/internal/lab/faults/limits.go", rows)
}

// The stories show that each limit is recognized. These cases show that a limit does not excuse a situation that only looks like its own.
func TestLimitsExcuseOnlyTheirSituations(t *testing.T) {
	for _, c := range []struct{ name, before, fault, nasAt, want string }{
		{name: "a plain death", fault: "kill a1"},
		{name: "a plain restart", fault: "restart laptop"},
		{name: "a plain new address", fault: "renumber laptop"},
		{name: "a move", fault: "move laptop", want: "new-lan"},
		{name: "the move of another device", fault: "move phone"},
		{name: "a move before another fault", before: "move laptop", fault: "kill a1"},
		{name: "a new address at a death", fault: "kill a1; renumber laptop", want: "new-address-at-death"},
		{name: "a new address at a clean stop", fault: "stop a1; renumber laptop"},
		{name: "a new address before a death", before: "renumber laptop", fault: "kill a1"},
		{name: "the new address of another device at a death", fault: "kill a1; renumber phone"},
		{name: "a restart at a death", fault: "kill a1; restart laptop", want: "restart-at-death"},
		{name: "two deaths beside a second cluster", fault: "kill a1 a2"},
		{name: "two deaths without one", before: "kill b1", fault: "kill a1 a2", want: "member-and-standby-die"},
		{name: "one death without one", before: "kill b1", fault: "kill a1"},
		{name: "a cut between the devices' members", before: "kill b1", fault: "cut a1 from a2", nasAt: "a2", want: "survivors-apart"},
		{name: "the same beside a second cluster", fault: "cut a1 from a2", nasAt: "a2"},
		{name: "a cut at the member of both devices", before: "kill b1", fault: "cut a1 from a2"},
		{name: "a death after heavy loss", before: "lose 30% between a1 and a2", fault: "kill a1", want: "death-after-loss"},
		{name: "a death after light loss", before: "lose 5% between a1 and a2", fault: "kill a1"},
		{name: "a death after loss elsewhere", before: "lose 30% between a2 and b1", fault: "kill a1"},
		{name: "a death after a wake", fault: "sleep laptop; after 40s wake; kill a1", want: "death-after-wake"},
		{name: "a death after a short sleep", fault: "sleep laptop; after 5s wake; kill a1"},
		{name: "a death long after a wake", before: "sleep laptop; after 40s wake", fault: "kill a1"},
		{name: "a cut at a device with UDP", fault: "cut a1 from a2 b1"},
		{name: "loss at a device with UDP", fault: "lose 30% between a1 and all"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				trial := smallTrial()
				carryOut(t, trial, c.before)
				time.Sleep(time.Minute)
				carryOut(t, trial, c.fault)
				const length = 15 * time.Second
				time.Sleep(length)
				probe := &Probe{From: trial.Device("laptop"), To: trial.Device("nas")}
				probe.To.Via = trial.Member(cmp.Or(c.nasAt, "a1"))
				trial.noteApart([]*Probe{probe})
				got := trial.figureOf(probe, judge.Outage{Ended: time.Now(), Length: length})
				if got.Limit != c.want {
					t.Errorf("the limit is %q, want %q", got.Limit, c.want)
				}
			})
		})
	}
}
