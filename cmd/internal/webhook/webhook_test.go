package webhook

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// A queue that does not fit would stop all events, also the removal of old ones.
func TestFullBookFitsTheLog(t *testing.T) {
	var b book
	for i := range maxHooks {
		described := admin.Webhook{
			Name: fmt.Sprintf("%032d", i), Host: strings.Repeat("h", 253), Subjects: admin.Subjects(), Delivered: time.Now(),
			Problem: strings.Repeat("p", maxProblem),
		}
		b.Hooks = append(b.Hooks, hook{described, make([]byte, maxURL+200)})
	}
	state := &fsm.State{}
	state.Cluster.Name = strings.Repeat("c", 64)
	b.enqueue(newEvent(state, time.Now(), "member.down", "first", nil))
	for range 2 * maxQueue {
		b.enqueue(newEvent(state, time.Now(), "device.waiting", strings.Repeat("<", 1000), strings.Repeat("d", 60*maxListed)))
	}
	text, err := json.Marshal(b)
	if err != nil || len(text) > fsm.MaxDocument-roomForProblems || b.Queue[0].Type != "member.down" {
		t.Errorf("%d bytes, %d events, the first is %s: %v", len(text), len(b.Queue), b.Queue[0].Type, err)
	}
}

func TestBackupsFailOnceUntilTheyRecover(t *testing.T) {
	var told known
	var types []string
	for _, failures := range [][]string{nil, {"the store is full"}, {"the store is full", "the drill has failed"}, nil, nil} {
		for _, e := range backupChanges(&fsm.State{}, time.Now(), failures, &told) {
			types = append(types, e.Type)
		}
	}
	if got, want := strings.Join(types, " "), "backup.failed backup.recovered"; got != want {
		t.Errorf("events %q, want %q", got, want)
	}
}
