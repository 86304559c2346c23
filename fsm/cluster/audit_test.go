package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
)

// TestAuditor: while the log cannot take records, a member keeps them in its file. Later it moves them to the log.
func TestAuditor(t *testing.T) {
	s := soleMember(t)
	propose(t, s, bootstrap)

	dir := &datadir.Dir{Path: t.TempDir()}
	path := filepath.Join(dir.Path, "changes.json")
	if err := os.WriteFile(path, []byte(`[{"at":"2026-01-02T03:04:05Z","by":"ann","member":"m1","what":"Network home created"}]`), 0o600); err != nil {
		t.Fatal(err)
	}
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
	if got := list(a); got != both || len(s.view.State().Audit.Records) != 0 {
		t.Errorf("with an old feature level: %s", got)
	}
	propose(t, s, &fsm.Set{Key: "feature_level", Value: "3"})
	a.Record(t.Context(), "eva", "drain of member m2")
	for len(s.view.State().Audit.Records) < 3 && t.Context().Err() == nil { // a busy machine may need more than one attempt
		a.flush(t.Context())
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file stays: %v", err)
	}
	a = openAuditor(s, dir)
	if got := list(a); got != "eva at m1: drain of member m2\n"+both {
		t.Errorf("from the log: %s", got)
	}
	if at := s.view.State().Audit.Records[0].Time; at != time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli() {
		t.Errorf("the first was at %d", at)
	}
}
