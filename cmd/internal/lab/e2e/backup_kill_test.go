package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// TestBackupsKilled kills a member that ships and prunes all the time, and then the restore from its store. Devices are authorized in
// order, so a true state has the first so many of them. make long NAME=kill-restore runs it for long.
func TestBackupsKilled(t *testing.T) {
	t.Parallel()
	kills, err := strconv.Atoi(os.Getenv("ROOTD_KILLS"))
	if err != nil {
		kills = 2
	}
	m, store := firstMember(t, "alice"), t.TempDir()
	m.must("network", "create", "home")
	m.must("backup", "set", "--store", store, "--every", "1s", "--keep-last", "1", "--keep-daily", "0", "--keep-weekly", "0", "--keep-monthly", "0")
	m.awaitCopies(2)
	random, reached, mostLost := rand.New(rand.NewPCG(40, 5)), 0, 0
	for i := range kills {
		work, killedAfter := time.Duration(random.Int64N(int64(3*time.Second))), time.Duration(random.Int64N(int64(80*time.Millisecond)))
		acknowledged := authorizeUntilKilled(m, work)
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			next := newMachine(t, "next")
			restore := next.at("init", "--from", store, "--archive-key", m.recoveryKey(), "--no-backups")
			ctx, cancel := context.WithTimeout(t.Context(), killedAfter)
			defer cancel()
			_ = next.command(ctx, restore...).Run()
			if output, err := next.run(restore...); err != nil && !strings.Contains(output, "already") {
				t.Fatalf("the second attempt: %v\n%s", err, output)
			}
			next.start()
			has := devicesInOrder(next)
			if has < reached || has > acknowledged+1 {
				t.Fatalf("%d devices are restored; %d were before, and %d are acknowledged", has, reached, acknowledged)
			}
			reached, mostLost = has, max(mostLost, acknowledged-has)
		})
		m.start()
	}
	t.Logf("%d devices; at most %d were lost", reached, mostLost)
}

// authorizeUntilKilled authorizes ten devices a second, and kills the member after some time. It returns how many it has at least.
func authorizeUntilKilled(m *machine, after time.Duration) (acknowledged int) {
	process := m.Process()
	acknowledged = devicesInOrder(m)
	defer time.AfterFunc(after, process.Kill).Stop()
	ctx, cancel := context.WithCancel(m.t.Context())
	defer cancel()
	go func() { <-process.Done(); cancel() }()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		if m.command(ctx, "network", "device", "authorize", "home", (firstDevice+vl1.Address(acknowledged)).String()).Run() != nil {
			<-process.Done()
			return acknowledged
		}
		acknowledged++
	}
}

func devicesInOrder(m *machine) int {
	m.t.Helper()
	all := m.authorized()
	for i, a := range all {
		if a != firstDevice+vl1.Address(i) {
			m.t.Fatalf("device number %d is %v", i, a)
		}
	}
	return len(all)
}
