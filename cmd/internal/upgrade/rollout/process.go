package rollout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// If the tool is killed, the command for a member continues to run and may restart the member much later. So the log records the
// process of a command before it starts, and the next run waits for its end.

// heldCommand makes a shell wait for a line on file 3 before it executes its arguments. If file 3 is closed without a line, nothing
// is executed.
const heldCommand = `read -r go <&3 && exec 3<&- && exec "$@"`

// command runs a member's command. If it fails, the error has the end of its output. Unless it is recorded, the log is not needed.
func (d *Driver) command(ctx context.Context, t Turn, recorded bool) error {
	name := t.Name()
	if err := d.awaitCommand(ctx, name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, d.Fleet.Rollout.Patience)
	defer cancel()
	hold, release, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("command %s: %w", t.Command[0], err)
	}
	defer release.Close()
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", heldCommand, "sh"}, t.Command...)...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &output, &output, []*os.File{hold}
	cmd.WaitDelay = time.Second // in case background processes keep the output open
	cmd.SysProcAttr = ownSession()
	err = cmd.Start()
	_ = hold.Close()
	if err != nil {
		return fmt.Errorf("command %s: %w", t.Command[0], err)
	}
	var recordErr error
	if recorded {
		recordErr = d.Record(ctx, t.Cluster, "%s%s: process %d on %s", lineRuns, name, cmd.Process.Pid, Hostname())
	}
	if recordErr == nil {
		_, recordErr = release.WriteString("go\n")
	}
	_ = release.Close()
	err = cmd.Wait()
	if recordErr != nil {
		return recordErr
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		text := strings.TrimSpace(output.String())
		if len(text) > 300 {
			text = "..." + text[len(text)-300:]
		}
		return fmt.Errorf("command %s: %w: %s", t.Command[0], err, text)
	}
	return nil
}

// awaitCommand waits for a command that an interrupted run left behind.
func (d *Driver) awaitCommand(ctx context.Context, name string) error {
	where, ok := d.runs[name]
	if !ok {
		return nil
	}
	var pid int
	var host string
	if _, err := fmt.Sscanf(where, "process %d on %s", &pid, &host); err != nil {
		return nil // written by another version
	}
	if host != Hostname() {
		d.Out.Result(fmt.Sprintf("%s: an earlier run started its command on %s as process %d; if it is still running, "+
			"it may restart the server again", name, host, pid))
		return nil
	}
	for until := time.Now().Add(d.Fleet.Rollout.Patience); leadsSession(pid); {
		d.Out.Activity(fmt.Sprintf("%s: waiting for the command of an earlier run, process %d", name, pid))
		if time.Now().After(until) {
			return fmt.Errorf("the command of an earlier run has not ended: process %d", pid)
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}
