package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// meter counts the requests to a store, and the bytes that they carry there.
type meter struct {
	next            http.Handler
	requests, bytes atomic.Int64
}

func (m *meter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.requests.Add(1)
	m.bytes.Add(max(r.ContentLength, 0))
	m.next.ServeHTTP(w, r)
}

// TestBackupCost measures backups of a member with many peers, and a tenth as many devices: make long NAME=scale-backups.
func TestBackupCost(t *testing.T) {
	peers, err := strconv.Atoi(os.Getenv("ROOTD_BACKUP_PEERS"))
	if err != nil {
		t.Skip("ROOTD_BACKUP_PEERS is not set: make long NAME=scale-backups")
	}
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	for _, n := range []int{peers / 10, peers} {
		t.Run(fmt.Sprint(n), func(t *testing.T) { b.measureBackups(t, n, n/10) })
	}
}

func (b binaries) measureBackups(t *testing.T, peers, devices int) {
	f, m, store, dir := &fleet{rig.New(t, b.rootd())}, procs.MemberTest(t, b.rootd(), "-name", "m1"), newBucket(t), t.TempDir()
	used := &meter{next: store.next}
	store.next = used
	populate(t, m, peers)
	f.Members = append(f.Members, m)
	f.start(0)
	if err := m.WaitReady(deadline(t)); err != nil {
		t.Fatal(err)
	}
	table := []byte("address\n")
	for i := range devices {
		table = fmt.Appendf(table, "%s\n", vl1.Address(0x1000000000+i))
	}
	credentials, key := filepath.Join(dir, "credentials"), filepath.Join(dir, datadir.FileRecoveryKey)
	for path, text := range map[string]string{credentials: store.access + "\n" + store.secret + "\n", filepath.Join(dir, "devices.csv"): string(table)} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b.ctl(t, m, "network", "create", "fleet", "--subnet", "10.0.0.0/12")
	b.ctl(t, m, "network", "device", "import", "fleet", filepath.Join(dir, "devices.csv"))
	for busy := time.Second; busy > 100*time.Millisecond; { // it calls all peers after its start, which costs more than the backups
		before := f.cpu()[0]
		<-time.After(time.Second)
		busy = f.cpu()[0] - before
	}
	c := f.Admin(0)
	measure := func(what string, work func()) {
		cpu, requests, bytes, began := f.cpu()[0], used.requests.Load(), used.bytes.Load(), time.Now()
		work()
		t.Logf("%s: %.1f s, %v of CPU, peak %s, %d requests, %d bytes", what, time.Since(began).Seconds(),
			(f.cpu()[0] - cpu).Round(time.Millisecond), f.peakMemory(), used.requests.Load()-requests, used.bytes.Load()-bytes)
	}
	changes := func(name string) func() {
		return func() {
			tick := time.Tick(100 * time.Millisecond)
			for i := range 100 {
				<-tick
				b.ctl(t, m, "network", "device", "name", "fleet", vl1.Address(0x1000000000+i).String(), fmt.Sprint(name, i))
			}
		}
	}
	whole := func() bool {
		s, err := c.BackupStatus(deadline(t))
		return err == nil && len(s.Copies) == 2 && isWhole(s.Copies[0]) && isWhole(s.Copies[1])
	}
	where := []string{"s3://backups/alice", "--s3-endpoint", store.url, "--s3-region", "x", "--s3-credentials", credentials}

	measure("100 changes without backups", changes("a"))
	measure("an archive on the disk and one in the store", func() {
		b.ctl(t, m, append([]string{"backup", "set", "--new-key", key, "--store"}, where...)...)
		eventually(t, "both copies are whole", whole)
	})
	measure("100 changes with backups", changes("b"))
	measure("nothing", func() { <-time.After(10 * time.Second) })
	want := f.contents(0)
	m.Kill()

	restore := exec.CommandContext(t.Context(), b.rootctl(), append([]string{
		"init", "--data-dir", filepath.Join(dir, "new"), "--endpoint", m.UDP.String(), "--archive-key", key, "--yes", "--from",
	}, where...)...)
	var output strings.Builder
	restore.Stdout, restore.Stderr = &output, &output
	began := time.Now()
	if err := restore.Run(); err != nil || !strings.Contains(output.String(), want) {
		t.Fatalf("restore %s: %v\n%s", want, err, &output)
	}
	t.Logf("init --from: %.1f s", time.Since(began).Seconds())
}

func isWhole(c admin.BackupCopy) bool { return !c.Archive.IsZero() && c.Behind == 0 && c.Problem == "" }
