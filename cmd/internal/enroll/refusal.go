package enroll

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
)

// A restore that needs an operator must not be tried again. For example, the member that has answered may be restarting at the next try,
// and would then be replaced. Engines start a container again and again, so the refusal is kept in the data directory: the value of
// restore.from in the first line, then the reason and the hint.

func (m *Member) refusalFile() string { return filepath.Join(m.DataDir, datadir.FileRestoreRefused) }

func (m *Member) noteRefusal(f *failure) error {
	if err := safefs.MkdirAll(m.DataDir, 0o700); err != nil {
		return err
	}
	oneLine := strings.NewReplacer("\n", "; ")
	text := strings.Join([]string{m.Restore.From, oneLine.Replace(f.why), oneLine.Replace(f.hint)}, "\n")
	return datadir.WriteFile(m.refusalFile(), []byte(text+"\n"), 0o644)
}

// heldBack returns why restore.from is not tried, or nil.
func (m *Member) heldBack() *failure {
	if isSpent(&m.Join, &m.Restore) {
		return &failure{why: fmt.Sprintf("rootd does not restore %s, because this machine has been a server with these settings", m.Restore.From)}
	}
	if !exists(m.refusalFile()) {
		return nil
	}
	text, err := safefs.ReadFile(m.refusalFile())
	from, rest, _ := strings.Cut(string(text), "\n")
	if err == nil && from != m.Restore.From {
		return nil
	}
	why, hint, _ := strings.Cut(rest, "\n")
	why = cmp.Or(why, "the cluster was running") // the only reason of earlier versions
	return &failure{why: fmt.Sprintf("rootd does not restore %s, because of an earlier try: %s", m.Restore.From, why), hint: strings.TrimSpace(hint)}
}

// operatorHint returns what a person can do in the place of a restore that rootd does not do by itself.
func (m *Member) operatorHint() string {
	command := []string{"rootctl", "restore", m.Restore.From}
	for _, arg := range slices.Concat(m.sourceArgs(), m.machineArgs()) {
		command = append(command, strings.SplitN(arg, "=", 2)...)
	}
	for i, word := range command {
		if strings.ContainsAny(word, " \"'[") {
			command[i] = strconv.Quote(word)
		}
	}
	return "if the cluster runs, remove restore.from and set join.token (ROOTD_JOIN_TOKEN); " +
		"if it is lost, run this here, which shows its plan and asks: " + strings.Join(command, " ") + " --start=false"
}
