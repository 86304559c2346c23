package rootctl

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// onTerminal calls command with a pseudo-terminal into which text was typed, and returns what the terminal shows.
func onTerminal(t *testing.T, typed string, command func(terminal *os.File)) string {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no pseudo-terminals: %v", err)
	}
	defer keyboard.Close()
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no pseudo-terminals: %v", err)
	}
	if _, err := keyboard.WriteString(typed); err != nil {
		t.Fatal(err)
	}
	command(terminal)
	terminal.Close()
	shown, _ := io.ReadAll(keyboard) // it ends with EIO, because the other side is closed
	return string(shown)
}

func TestTerminalAsks(t *testing.T) {
	s := newPreviewingRootd()
	network := networkCommands(t, s)
	for _, c := range []struct {
		args, typed  string
		minor, asked bool
		changes      int
	}{
		{"set|home|--mtu|1400", "\n", false, true, 0},
		{"set|home|--mtu|1400", "y\n", false, true, 1},
		{"set|home|--mtu|1400|--yes", "\n", false, false, 1},
		{"set|home|--mtu|1400", "\n", true, false, 1},
		{"device|forget|home|aa00000001", "n\n", false, true, 0},
		{"service|remove|home|dns", "n\n", false, true, 0},
	} {
		s.made, s.effect.Minor = nil, c.minor
		var code int
		shown := onTerminal(t, c.typed, func(terminal *os.File) { code, _ = network(c.args, terminal, terminal) })
		if len(s.made) != c.changes || (code == exitOK) != (c.changes > 0) {
			t.Errorf("%+v: %d changes, exit code %d", c, len(s.made), code)
		}
		if strings.Contains(shown, "[y/N]") != c.asked || strings.Count(shown, s.effect.Text) != 1 {
			t.Errorf("%+v: want the warning once; the terminal shows\n%s", c, shown)
		}
	}
	old := new(recordingRootd)
	oldNetwork := networkCommands(t, old)
	shown := onTerminal(t, "\n", func(terminal *os.File) { oldNetwork("set|home|--mtu|1400", terminal, terminal) })
	if len(old.made) != 1 {
		t.Errorf("a rootd without previews got %d changes, want one\n%s", len(old.made), shown)
	}
}
