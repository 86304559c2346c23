package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
		var first error
		for _, id := range e.change.networks { // a gap in one network must not hide those in the others
			first = cmp.Or(first, e.awaitDevices(cmd.Context(), id))
		}
		if first != nil && cmd.Context().Err() == nil && takesNoAccess(cmd) {
			e.note("warning: %v", first)
			return nil
		}
		return first
	}
	return c
}

// flagsThatKeepAccess are those of network set and device set that forbid nothing. A device that lacks such a change is no risk.
var flagsThatKeepAccess = []string{
	"name", "note", "watch", "mtu", "dns", "dns-domain", "pool", "assign", "auto-assign", "address", "broadcast", "multicast-limit", "relay",
}

func takesNoAccess(cmd *cobra.Command) bool {
	hasSome, hasOthers := false, false
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == "yes" || f.Name == "show-devices" {
			return
		}
		keeps := slices.Contains(flagsThatKeepAccess, strings.TrimPrefix(strings.TrimPrefix(f.Name, "add-"), "remove-"))
		hasSome, hasOthers = hasSome || keeps, hasOthers || !keeps
	})
	return cmd.Name() == "set" && hasSome && !hasOthers
}

// noteChanged records that the running command has changed a network or its devices.
func (e *env) noteChanged(id vl2.NetworkID) {
	if !slices.Contains(e.change.networks, id) {
		e.change.networks = append(e.change.networks, id)
	}
}

// noteRestored calls [env.noteChanged] for the networks that a restore has changed. restored may be nil.
func (e *env) noteRestored(ctx context.Context, restored *admin.NetworksRestoration) {
	if restored == nil {
		return
	}
	for _, n := range restored.Networks.Listed {
		if n.What == "changed" {
			e.noteChanged(n.ID)
		}
	}
	for _, d := range restored.Devices.Listed {
		e.noteChanged(d.Network)
	}
	if !restored.Truncated {
		return
	}
	all, err := e.rootd().Networks(ctx)
	if err != nil {
		e.note("warning: the devices of some networks are not checked: %v", err)
	}
	for i := range all {
		e.noteChanged(all[i].ID)
	}
}

// stalledAfter ends a wait without progress. A first policy of a large network shows none for up to 30 s.
const stalledAfter = 45 * time.Second

// errUnconfirmed ends a command with [exitUnconfirmed].
var errUnconfirmed = errors.New("the change is stored, but not confirmed by all devices that are online")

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
	const hint = "the servers keep sending it; run the command again to check once more, and rootctl status to see whether all servers are up"
	switch {
	case errors.Is(err, admin.ErrNotFound): // it was deleted, and no device is left that lacks that
		return nil
	case err != nil:
		return &userError{err: fmt.Errorf("%w: %w", errUnconfirmed, err), hint: hint}
	}
	if summary := state.Summary(); summary != "" {
		e.note("%s", summary)
	}
	for _, warning := range state.Warnings() {
		e.note("warning: %s", warning)
	}
	if state.HasGaps() {
		return &userError{err: errUnconfirmed, hint: hint}
	}
	return nil
}
