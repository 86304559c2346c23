package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// reloadWithin ends the wait for other members, or for an operation that nobody drives any more.
	reloadWithin = 30 * time.Minute
	// silentFor is how long the member may not answer: a supervisor starts it again if the new program crashes.
	silentFor = time.Minute
)

// reload asks the running rootd for a turn, and waits for its end. It returns the exit code.
func reload(ctx context.Context, socket string, stdout, stderr io.Writer) int {
	client := admin.NewClient(socket)
	defer client.Close()
	client.Timeout = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, reloadWithin)
	defer cancel()
	request, shown := admin.ReloadRequest{ID: rollout.NewID()}, ""
	for answered := (time.Time{}); ; {
		progress, err := client.Reload(ctx, request)
		switch {
		case errors.Is(err, admin.ErrNotFound):
			fmt.Fprintf(stderr, "rootd: the running process cannot hand over (%v)\nhint: systemctl restart rootd\n", err)
			return exitNoReload
		case errors.Is(err, admin.ErrRefused), err != nil && time.Since(answered) > silentFor:
			fmt.Fprintln(stderr, "rootd:", err)
			if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Hint != "" {
				fmt.Fprintln(stderr, "hint:", refusal.Hint)
			}
			return exitError
		case err == nil:
			if answered = time.Now(); progress.Text != shown {
				shown = progress.Text
				fmt.Fprintln(stdout, shown)
			}
			if progress.Done {
				return exitOK
			}
		}
		if !wait.For(ctx, 500*time.Millisecond) {
			fmt.Fprintf(stderr, "rootd: no longer waiting for the reload: %s\nhint: see rootctl upgrade history\n", shown)
			return exitError
		}
	}
}
