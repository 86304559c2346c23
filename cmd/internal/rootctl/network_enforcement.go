package rootctl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// restricting marks a command that can take access away. It returns when its change holds at the devices that are online. The command
// names its networks with [env.noteChanged].
func (e *env) restricting(c *cobra.Command) *cobra.Command {
	noWait := c.Flags().Bool("no-wait", false, "return when the change is stored, before the devices have confirmed it")
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		e.change.networks = nil
		if err := run(cmd, args); err != nil || *noWait {
			return err
		}
		for _, id := range e.change.networks {
			if err := e.awaitDevices(cmd.Context(), id); err != nil {
				return err
			}
		}
		return nil
	}
	return c
}

// noteChanged records that the running command has changed a network or its devices.
func (e *env) noteChanged(id vl2.NetworkID) {
	if !slices.Contains(e.change.networks, id) {
		e.change.networks = append(e.change.networks, id)
	}
}

// stalledAfter ends a wait without progress. A first policy of a large network shows none for up to 30 s.
const stalledAfter = 45 * time.Second

// awaitDevices waits until the changes of a network hold, and names the devices that they have not reached.
func (e *env) awaitDevices(ctx context.Context, id vl2.NetworkID) error {
	line := e.newStatusLine()
	defer line.done()
	fewest, progressAt, shownAt := math.MaxInt, time.Now(), time.Now()
	state, err := admin.AwaitEnforcement(ctx, e.rootd(), id, func(now *admin.Enforcement) bool {
		if now.Waiting < fewest {
			fewest, progressAt = now.Waiting, time.Now()
		}
		if line.live || time.Since(shownAt) > 3*time.Second {
			shownAt = time.Now()
			line.set(fmt.Sprintf("waiting for %s of %s", count(now.Waiting), plural(now.Online, "device", "devices")))
		}
		return time.Since(progressAt) < stalledAfter
	})
	line.done()
	const hint = "the servers keep sending it; rootctl status shows whether all are up, and rootctl network why checks two devices"
	switch {
	case errors.Is(err, admin.ErrNotFound): // it was deleted, and no device is left that lacks that
		return nil
	case err != nil:
		return &userError{what: "the change is stored, but the devices were not checked", err: err, hint: hint}
	}
	if summary := state.Summary(); summary != "" {
		e.note("%s", summary)
	}
	for _, warning := range state.Warnings() {
		e.note("warning: %s", warning)
	}
	if !state.Settled {
		return &userError{what: "the change is stored, but does not hold at all devices yet", hint: hint}
	}
	return nil
}
