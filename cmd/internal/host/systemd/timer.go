package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/rootd/rootd/fsm/datadir"
)

// Timer is a command that systemd runs on a schedule, as root.
type Timer struct {
	Name        string // of both units, without a suffix
	Description string
}

const (
	timerUnit = "[Unit]\nDescription=%s\n\n[Timer]\nOnCalendar=%s\nPersistent=true\n\n[Install]\nWantedBy=timers.target\n"
	jobUnit   = "[Unit]\nDescription=%s\n\n[Service]\nType=oneshot\nNice=10\nPrivateTmp=yes\nExecStart=%s\n"
)

// Set installs or replaces the timer. when is a calendar event of systemd, such as "weekly".
func (t Timer) Set(ctx context.Context, when string, command []string) error {
	if strings.ContainsFunc(when+strings.Join(command, ""), unicode.IsControl) {
		return errors.New("the schedule or a name of a file has a control character")
	}
	if err := run(ctx, "systemd-analyze", "calendar", "--", when); err != nil {
		return err
	}
	for suffix, text := range map[string]string{
		".service": fmt.Sprintf(jobUnit, t.Description, commandLine(command)),
		".timer":   fmt.Sprintf(timerUnit, t.Description, when),
	} {
		if err := datadir.WriteFile(filepath.Join(units, t.Name+suffix), []byte(text), 0o644); err != nil {
			return err
		}
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", t.Name + ".timer"}, {"restart", t.Name + ".timer"}} {
		if err := run(ctx, "systemctl", args...); err != nil {
			return err
		}
	}
	return nil
}

// commandLine quotes words, so that systemd passes them on as they are.
func commandLine(words []string) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$")
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = `"` + escape.Replace(word) + `"`
	}
	return strings.Join(quoted, " ")
}

// Remove removes the timer, if there is one.
func (t Timer) Remove(ctx context.Context) error {
	timer := filepath.Join(units, t.Name+".timer")
	if _, err := os.Stat(timer); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := run(ctx, "systemctl", "disable", "--now", t.Name+".timer"); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(units, t.Name+".service")), os.Remove(timer), run(ctx, "systemctl", "daemon-reload"))
}
