package upgrade

import (
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
)

func TestUnchangedKeysCostNoLogEntry(t *testing.T) {
	log := recordstest.New(t, fsm.RecordsLevel)
	log.Must(&fsm.MemberUp{ID: 1, Name: "m1"})
	for i, step := range []struct {
		file    string
		entries uint64
	}{{"", 0}, {"a key", 1}, {"a key", 0}, {"another key", 1}, {"another key", 0}} {
		before := log.View().State().Index
		own := &records.MemberKeys{Key: "1", Member: "m1", File: step.file}
		if err := noteOwnKeys(t.Context(), records.NewEditor(log), own); err != nil {
			t.Fatal(err)
		}
		if entries := log.View().State().Index - before; entries != step.entries {
			t.Errorf("step %d: %d entries, want %d", i, entries, step.entries)
		}
	}
}
