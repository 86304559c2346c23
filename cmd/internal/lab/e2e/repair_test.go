package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
)

func TestRepair(t *testing.T) {
	if testing.Short() {
		t.Skip("starts several processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	t.Run("alone", b.repairAlone)
	t.Run("without backups", b.salvage)
	t.Run("another state", b.repairAnotherState)
}

// shutOutAndKill authorizes a device, shuts it out, and kills the member when its backups have that. It returns the
// journal from before the last change.
func (b binaries) shutOutAndKill(t *testing.T, m *procs.Member) (olderJournal []byte) {
	t.Helper()
	eventually(t, "there is an archive", func() bool { return datadir.HasBackups(m.DataDir) })
	b.ctl(t, m, "network", "create", "home")
	b.ctl(t, m, "network", "device", "authorize", "home", "aa00000001")
	olderJournal, err := os.ReadFile(filepath.Join(m.DataDir, "raft", "raft.journal"))
	if err != nil {
		t.Fatal(err)
	}
	before := status(t, m).Raft.LastIndex
	b.ctl(t, m, "network", "device", "deauthorize", "home", "aa00000001")
	dir, err := datadir.Read(m.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the change is in the backups", func() bool { return backup.Reached(t.Context(), dir) > before })
	m.Kill()
	return olderJournal
}

// followHint starts a member that must refuse, and runs the last command in its hint.
func (b binaries) followHint(t *testing.T, m *procs.Member) string {
	t.Helper()
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	refused(t, m.Process(), "damaged", "hint:")
	command := regexp.MustCompile(`(?m)^hint: .*rootctl (.*)$`).FindStringSubmatch(m.Process().Output())
	if command == nil {
		t.Fatalf("the hint has no command:\n%s", m.Process().Output())
	}
	return b.ctl(t, m, append(strings.Fields(command[1]), "--yes")...)
}

// The only member names the command that brings it back from its own backups, also a second time.
func (b binaries) repairAlone(t *testing.T) {
	t.Parallel()
	m := start(t, b.rootd())
	older := b.shutOutAndKill(t, m)
	for _, damage := range []func() error{
		func() error { return os.WriteFile(filepath.Join(m.DataDir, "raft", "raft.journal"), older, 0o600) },
		func() error { return os.RemoveAll(filepath.Join(m.DataDir, "raft")) },
	} {
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		b.followHint(t, m)
		startAndWait(t, m)
		if list := b.ctl(t, m, "network", "device", "list", "home"); !regexp.MustCompile(`aa00000001 .* blocked`).MatchString(list) {
			t.Fatalf("the device is not shut out:\n%s", list)
		}
		m.Kill()
	}
}

func (b binaries) salvage(t *testing.T) {
	t.Parallel()
	m := start(t, b.rootd())
	older := b.shutOutAndKill(t, m)
	if err := errors.Join(
		os.WriteFile(filepath.Join(m.DataDir, "raft", "raft.journal"), older, 0o600),
		os.RemoveAll(filepath.Join(m.DataDir, datadir.DirBackups)),
	); err != nil {
		t.Fatal(err)
	}
	if out := b.followHint(t, m); !strings.Contains(out, "it gets in again") {
		t.Errorf("no warning of the loss:\n%s", out)
	}
	startAndWait(t, m)
	if list := b.ctl(t, m, "network", "list"); !strings.Contains(list, "home") {
		t.Errorf("the intact part of the log is lost:\n%s", list)
	}
}

// A member has another entry in its log than the others. The same process comes back with their state, and all of them report it.
func (b binaries) repairAnotherState(t *testing.T) {
	t.Parallel()
	f := newFleet(t, b.rootd())
	f.Grow()
	odd := f.Grow()
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	if err := odd.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	forgeEntry(t, filepath.Join(odd.DataDir, "raft", "raft.db"))
	if err := odd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := odd.Process().WaitOutput(deadline(t), "repair finished"); err != nil {
		t.Fatal(err)
	}
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for i, m := range f.Members {
		eventually(t, "the metrics name the member", func() bool {
			return strings.Contains(f.metrics(i), `rootd_member_repair{cause="state_differs",member="m3"} 1`)
		})
		if out := b.ctl(t, m, "status"); !strings.Contains(out, "server m3 had another state than the majority") {
			t.Errorf("status of member %d:\n%s", i+1, out)
		}
	}
	if got, want := status(t, odd).Cluster.Contents, status(t, f.Members[0]).Cluster.Contents; got != want {
		t.Errorf("the contents are %s, and %s at the others", got, want)
	}
}

// forgeEntry replaces a health report in a log by a setting. Without a checksum it passes for an entry of the previous release.
func forgeEntry(t *testing.T, path string) {
	t.Helper()
	db, err := raftboltdb.NewBoltStore(path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	last, _ := db.LastIndex()
	for index := last; index > 0; index-- {
		var entry raft.Log
		if err := db.GetLog(index, &entry); err != nil {
			t.Fatal(err)
		}
		if e, err := fsm.Decode(entry.Data); err != nil || e.Command.Kind() != fsm.KindHealth {
			continue
		}
		entry.Extensions = nil
		entry.Data, err = fsm.Encode(&fsm.Set{Key: "keep_alive", Value: "7h"})
		if err := errors.Join(err, db.StoreLog(&entry)); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("the log has no health report")
}
