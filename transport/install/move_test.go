package install_test

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
)

const oldNetwork = "8056c2e21c000001\n"

// The stand-ins of invitedDevice, with settings, a list of the reports, and a new network that waits for the file "up" if there is "slow".
const (
	movingClient = `#!/bin/sh
case $1 in
get) if [ "$3" = allowManaged ] || grep -qsx "$2 $3=1" ROOT/settings; then echo 1; else echo 0; fi ;;
set) echo "$2 $3" >>ROOT/settings ;;
leave) grep -v "$2" ROOT/settings >ROOT/kept; mv ROOT/kept ROOT/settings; exec ROOT/bin/client "$@" ;;
listnetworks) if [ -e ROOT/slow ] && [ ! -e ROOT/up ]; then status=REQUESTING_CONFIGURATION; else status=OK; fi
  ROOT/bin/client "$@" | sed "/a7971e720d000001/s/ OK / $status /" ;;
*) exec ROOT/bin/client "$@" ;;
esac
`
	reportingCurl = `#!/bin/sh
for url; do :; done
echo "${url##*/}" >>ROOT/reports
printf 'ok\n200'
`
)

func movingDevice(t *testing.T) (*device, *exec.Cmd) {
	t.Helper()
	d := invitedDevice(t, map[string]string{"networks": oldNetwork, "settings": "8056c2e21c000001 allowDefault=1\n"})
	d.write("bin/client", d.read("bin/zerotier-cli"))
	d.write("bin/zerotier-cli", strings.ReplaceAll(movingClient, "ROOT", d.root))
	d.write("bin/curl", strings.ReplaceAll(reportingCurl, "ROOT", d.root))
	d.remove("bin/sleep")
	return d, d.line(moveScript())
}

func (d *device) remove(name string) {
	d.t.Helper()
	if err := os.Remove(filepath.Join(d.root, name)); err != nil {
		d.t.Fatal(err)
	}
}

// startUntil starts a command, and returns when it has printed a text. wait returns the rest of its output.
func startUntil(t *testing.T, c *exec.Cmd, text string) (wait func() (string, error)) {
	t.Helper()
	pipe, err := c.StdoutPipe()
	c.Stderr = c.Stdout
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	lines := bufio.NewScanner(pipe)
	for !strings.Contains(output.String(), text) {
		if !lines.Scan() {
			t.Fatalf("it has ended before %q: %v\n%s", text, c.Wait(), &output)
		}
		output.WriteString(lines.Text() + "\n")
	}
	return func() (string, error) {
		for lines.Scan() {
			output.WriteString(lines.Text() + "\n")
		}
		return output.String(), c.Wait()
	}
}

// allowInterrupts lets child processes get SIGINT. They would ignore it if a shell has started the tests in the background.
func allowInterrupts(t *testing.T) {
	t.Helper()
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
}

func (d *device) hasReported(want string) {
	d.t.Helper()
	if got := strings.Join(strings.Fields(d.read("reports")), " "); got != want {
		d.t.Errorf("the device has reported %q, want %q", got, want)
	}
}

func TestMoveKeepsTheSettings(t *testing.T) {
	d, line := movingDevice(t)
	output, err := line.CombinedOutput()
	if err != nil || !strings.Contains(d.read("settings"), "a7971e720d000001 allowDefault=1") {
		t.Fatalf("%v\n%s%s", err, output, d.read("settings"))
	}
	d.has(d.read("new"), invitedTo)
	d.hasReported("check moving moved")
	_, undo, _ := strings.Cut(string(output), "undoes it all:")
	if output, err := d.sh("sh", undo); err != nil || d.read("settings") != "8056c2e21c000001 allowDefault=1\n" {
		t.Errorf("undo: %v\n%s%s", err, output, d.read("settings"))
	}
	d.has(oldPlanet, oldNetwork)
}

func TestMoveGoesBackAtCtrlC(t *testing.T) {
	testenv.Program(t, "setsid")
	testenv.Program(t, "ps")
	allowInterrupts(t)
	d, line := movingDevice(t)
	d.write("slow", "")
	wait := startUntil(t, line, "Waiting for network")
	if output, err := d.line(moveScript()).CombinedOutput(); err == nil || !strings.Contains(string(output), "Another move") {
		t.Errorf("a second run: %v\n%s", err, output)
	}
	if err := syscall.Kill(-line.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if output, err := wait(); err == nil || !strings.Contains(output, "Interrupted. This device is back") {
		t.Errorf("%v\n%s", err, output)
	}
	d.has(oldPlanet, oldNetwork)
	d.hasReported("check moving check back")
	if !strings.Contains(d.read("settings"), "8056c2e21c000001 allowDefault=1") {
		t.Errorf("the settings are %q", d.read("settings"))
	}
}

func TestMoveOutlivesItsSession(t *testing.T) {
	testenv.Program(t, "setsid")
	d, line := movingDevice(t)
	d.write("slow", "")
	ended, held, err := os.Pipe() // each process of the move inherits it
	if err != nil {
		t.Fatal(err)
	}
	defer ended.Close()
	line.ExtraFiles = []*os.File{held}
	wait := startUntil(t, line, "Waiting for network")
	held.Close()
	if err := syscall.Kill(-line.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if _, err := wait(); err == nil {
		t.Error("the session has not been killed")
	}
	d.write("up", "")
	_, _ = ended.Read(make([]byte, 1))
	d.has(d.read("new"), invitedTo)
	d.hasReported("check moving moved")
}

func moveScript() string {
	v := invitation()
	v.MovesFrom = 0x8056c2e21c000001
	return v.Shell()
}

func TestMoveLeavesTheJob(t *testing.T) {
	v := invitation()
	v.MovesFrom, v.Job = 0x8056c2e21c000001, &install.Job{Name: "zt.example.com", Port: 443, Path: "/planet", Pin: "x"}
	for _, flags := range [][]string{nil, {"--no-job", "--yes"}} {
		d, _ := movingDevice(t)
		d.write("bin/crontab", strings.ReplaceAll(crontabStub, "ROOT", d.root))
		d.write("crontab", ownCronLine)
		output, err := d.line(v.Shell(), flags...).CombinedOutput()
		if err != nil || d.lacks(jobFile) != (flags != nil) || strings.Contains(d.read("crontab"), jobFile) != (flags == nil) {
			t.Fatalf("with the flags %v: %v\n%s%s", flags, err, output, d.read("crontab"))
		}
		d.undo(string(output))
		if !d.lacks(jobFile) {
			t.Errorf("the undo leaves the job:\n%s", output)
		}
	}
}
