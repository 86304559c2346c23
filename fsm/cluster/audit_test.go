package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/vl1"
)

// TestAuditor: while the log cannot take records, a member keeps them in its file. Later it moves them to the log.
func TestAuditor(t *testing.T) {
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	f, err := fsm.New(fsm.Options{Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("1")
	r, err := replica.Open(replica.Options{Dir: t.TempDir(), ID: "1", FSM: f, Transport: transport, Logger: log, Bootstrap: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	done := make(chan error, 1)
	go func() { done <- r.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	l := &Log{view: f.View(), replica: r, logger: log}
	propose := func(c fsm.Command) {
		t.Helper()
		if _, err := l.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	propose(&fsm.Bootstrap{ID: [16]byte{1}, Name: "alice", Root: vl1.Identity{Address: 1, Key: vl1.PublicKey{9}}, Created: 1})

	dir := &datadir.Dir{Path: t.TempDir()}
	path := filepath.Join(dir.Path, "changes.json")
	if err := os.WriteFile(path, []byte(`[{"at":"2026-01-02T03:04:05Z","by":"ann","member":"m1","what":"Network home created"}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	s := self{id: 1, name: "m1", view: f.View(), log: l, logger: log}
	list := func(a *Auditor) (all string) {
		changes, err := a.Changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range changes {
			all += c.By + " at " + c.Member + ": " + c.What + "\n"
		}
		return all
	}
	const both = "ben at m1: set voters\nann at m1: Network home created\n"
	openAuditor(s, dir).Record(t.Context(), "ben", "set voters")
	a := openAuditor(s, dir) // after a restart
	if got := list(a); got != both || len(f.View().State().Audit.Records) != 0 {
		t.Errorf("with an old feature level: %s", got)
	}
	propose(&fsm.Set{Key: "feature_level", Value: "3"})
	a.Record(t.Context(), "eva", "drain of member m2")
	for len(f.View().State().Audit.Records) < 3 && t.Context().Err() == nil { // a busy machine may need more than one attempt
		a.flush(t.Context())
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file stays: %v", err)
	}
	a = openAuditor(s, dir)
	if got := list(a); got != "eva at m1: drain of member m2\n"+both {
		t.Errorf("from the log: %s", got)
	}
	if at := f.View().State().Audit.Records[0].Time; at != time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli() {
		t.Errorf("the first was at %d", at)
	}
}
