package enroll

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
)

// A restore that has found its cluster running must not be tried again: it would replace that cluster during its next restart. Engines
// start a container again and again, so the refusal is kept in the data directory.

func (m *Member) refusalFile() string { return filepath.Join(m.DataDir, datadir.FileRestoreRefused) }

func (m *Member) noteRefusal() error {
	if err := safefs.MkdirAll(m.DataDir, 0o700); err != nil {
		return err
	}
	return datadir.WriteFile(m.refusalFile(), []byte(m.Restore.From+"\n"), 0o644)
}

// earlierRefusal returns nil unless this restore has been refused before.
func (m *Member) earlierRefusal() *cluster.Hinted {
	if !exists(m.refusalFile()) {
		return nil
	}
	if from, err := safefs.ReadFile(m.refusalFile()); err == nil && strings.TrimSpace(string(from)) != m.Restore.From {
		return nil
	}
	return &cluster.Hinted{
		Err: fmt.Errorf("rootd does not restore %s, because that cluster was running at an earlier try", m.Restore.From),
		Text: "to join it, remove restore.from and set join.token (ROOTD_JOIN_TOKEN); if it is lost now, delete " + m.refusalFile() +
			" (in a container: the volume)",
	}
}
