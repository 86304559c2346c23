package daemon

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/rootd/rootd/cmd/internal/upgrade"
	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
)

// supervise makes this process the supervisor if the member needs one, and then returns its exit code. c may have mistakes: it is for the
// program that serves, which may be newer than this one.
func supervise(ctx context.Context, process *handover.Process, c *Config, stderr io.Writer) (code int, supervised bool) {
	if process.Supervised() {
		return 0, false
	}
	dataDir, handedOver := process.Supervises()
	if !handedOver {
		dataDir = c.DataDir
	}
	out := newOutput(stderr, c.Log)
	defer out.close()
	log := newLogger(c.Log, out)
	launcher := upgrade.NewLauncher(ctx, dataDir, process.Installed(), log)
	if !handedOver && !launcher.Needed() {
		return 0, false
	}
	if err := launcher.Lock(); err != nil && !handedOver {
		complain(out, err)
		return exitError, true
	}
	exit, err := process.Supervise(ctx, launcher, func(state string) {
		if err := notifyManager(state); err != nil {
			log.Warn("the service manager was not notified", "error", err)
		}
	})
	switch {
	case err != nil:
		complain(out, err)
	case exit.Orderly:
		return exit.Code, true
	case ctx.Err() != nil:
		return exitOK, true // it was stopped before it could handle the signal
	default:
		complain(out, fmt.Errorf("the process that served has ended: %s", exit.Text))
	}
	return exitError, true
}

// keepLastWords returns a writer for the error with which this process ends. If it is supervised, that error and a crash report also go
// to a file, from which rootctl status gets them.
func keepLastWords(process *handover.Process, dataDir string, stderr io.Writer) io.Writer {
	if !process.Supervised() {
		return stderr
	}
	file, err := upgrade.OpenLastWords(dataDir) // stays open until the exit
	if err != nil {
		return stderr
	}
	_ = debug.SetCrashOutput(file, debug.CrashOptions{}) // standard error gets the report in any case
	return io.MultiWriter(stderr, file)
}
