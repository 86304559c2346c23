package webhook

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// A queue that does not fit would stop all events, also the removal of old ones.
func TestFullBookFitsTheLog(t *testing.T) {
	var b book
	for i := range records.Webhooks.Limit {
		described := admin.Webhook{
			Name: fmt.Sprintf("%032d", i), Host: strings.Repeat("h", 253), Subjects: admin.Subjects(), Delivered: time.Now(),
			Problem: strings.Repeat("p", maxProblem),
		}
		b.Hooks = append(b.Hooks, records.Webhook{Webhook: described, Target: make([]byte, 512+200)})
	}
	state := &fsm.State{}
	state.Cluster.Name = strings.Repeat("c", 64)
	b.enqueue(newEvent(state, time.Now(), "member.down", "first", nil))
	for range 2 * maxQueue {
		b.enqueue(newEvent(state, time.Now(), "device.waiting", strings.Repeat("<", 1000), strings.Repeat("d", 60*maxListed)))
	}
	text, err := json.Marshal(b)
	if err != nil || len(text) > maxBook || b.Events[0].Type != "member.down" {
		t.Errorf("%d bytes, %d events, the first is %s: %v", len(text), len(b.Events), b.Events[0].Type, err)
	}
}

func TestBackupsFailOnceUntilTheyRecover(t *testing.T) {
	var told records.Told
	working, off := backup.Health{Working: true}, backup.Health{}
	full, drill := problem.BackupFailing.New("store", "the store is full"), problem.DrillFailed.New("", "the drill has failed")
	for i, step := range []struct {
		health backup.Health
		want   string
	}{
		{working, ""},
		{backup.Health{Failures: []problem.Problem{full}}, "backup.failed"},
		{backup.Health{Failures: []problem.Problem{full, drill}}, ""},
		{off, ""},
		{working, "backup.recovered"},
		{working, ""},
	} {
		got := ""
		for _, e := range backupChanges(&fsm.State{}, time.Now(), step.health, &told) {
			got += e.Type
		}
		if got != step.want {
			t.Errorf("step %d: backupChanges(%+v) = %q, want %q", i, step.health, got, step.want)
		}
	}
}
