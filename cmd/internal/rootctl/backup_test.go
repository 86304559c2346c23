package rootctl

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestOnlyAContainedHistoryIsOfferedForDeletion(t *testing.T) {
	for _, c := range []struct {
		kind             string
		ended, contained bool
		note             string
	}{
		{admin.CopyStore, true, true, "--delete"},
		{admin.CopyStore, true, false, "changes that this cluster lacks"}, // also the answer of a member of feature level 5
		{admin.CopyDisk, true, false, "changes that this cluster lacks"},
		{admin.CopyDisk, true, true, ""},
		{admin.CopyStore, false, true, ""},
	} {
		others := []admin.BackupHistory{{Name: "5c1f09aa", Ended: c.ended, Contained: c.contained}}
		status := &admin.BackupStatus{Copies: []admin.BackupCopy{{Kind: c.kind, Others: &others}}}
		note := endedHistoryNote(&status.Copies[0], &others[0])
		if !strings.Contains(note, c.note) || (note == "") != (c.note == "") || strings.Contains(note, "--delete") && !c.contained {
			t.Errorf("%+v: %q", c, note)
		}
		if warning := deletionWarning(status, "5c1f09aa"); strings.Contains(warning, "lacks") == c.contained {
			t.Errorf("%+v: before --delete: %q", c, warning)
		}
	}
}
