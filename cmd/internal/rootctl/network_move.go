package rootctl

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func newNetworkMove(e *env) *cobra.Command {
	var from string
	var q admin.InvitationRequest
	c := &cobra.Command{
		Use:   "move NETWORK",
		Short: "Print a command that moves devices here from a network of another controller",
		Long: "move prints the command that adopt prints for a network of ZeroTier Central. On a device that is authorized here, the command leaves " +
			"the old network, joins this one with the same settings, and goes back if this one does not come up. It goes on if its SSH " +
			"session breaks. It authorizes no device, so all devices can use the same command. device list shows who has not moved yet.",
		Example:           "  rootctl network move office\n  rootctl network move office --from 8056c2e21c000001 --ttl 90d",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, _ []string) (err error) {
			q.Network, q.MovesFrom = n.ID, adopt.MovedFrom(&n.NetworkSettings)
			if from != "" {
				if q.MovesFrom, err = vl2.ParseNetworkID(strings.ToLower(strings.TrimSpace(from))); err != nil {
					return usageError("--from: %v", err)
				}
			}
			if q.MovesFrom == 0 {
				return usageError("network %s does not come from Central: name the old network with --from", nameOf(n))
			}
			if err := checkTTL(cmd, q.TTLSeconds); err != nil {
				return err
			}
			line, err := e.moveLine(cmd.Context(), q)
			return e.print(line, err, func() {
				if q.DryRun {
					e.printf("The command would move authorized devices from %s to %s.\nNothing was changed (--dry-run).\n", line.MovesFrom, n.ID)
				} else {
					e.printMove(line)
				}
				e.noteOwnPlanet(cmd.Context())
			})
		}),
	}
	c.Flags().StringVar(&from, "from", "", "ID of the old network (default: the one that it was adopted from)")
	c.Flags().Var((*secondsFlag)(&q.TTLSeconds), "ttl", "how long the command can be used (default: 30d)")
	c.Flags().BoolVar(&q.DryRun, "dry-run", false, "check everything, and make no line")
	return c
}

// moveLine makes the invitation of a move.
func (e *env) moveLine(ctx context.Context, q admin.InvitationRequest) (*admin.NewInvitation, error) {
	check := q
	check.DryRun = true
	trial, err := e.rootd().Invite(ctx, &check)
	if err != nil {
		return nil, err
	}
	if trial.MovesFrom != q.MovesFrom { // it would make an invitation that lets a device in
		return nil, &userError{what: "this rootd is too old to move devices", hint: "upgrade it, and run rootctl upgrade finalize"}
	}
	if q.DryRun {
		return trial, nil
	}
	return e.rootd().Invite(ctx, &q)
}

func (e *env) printMove(v *admin.NewInvitation) {
	e.printf("This command moves authorized devices from %s to %s, until %s (invitation %s).\n", v.MovesFrom, v.Network, stamp(v.Expires), v.ID)
	e.printf("\nOn Linux and macOS:\n\n  %s\n", v.Shell)
	e.printf("\nOn Windows, in a PowerShell that runs as administrator:\n\n  %s\n", v.PowerShell)
	e.printf("\nOn a phone, leave %s, and follow this page:\n\n  %s\n\n", v.MovesFrom, v.Link)
	for _, note := range v.Notes {
		e.note("note: %s", note)
	}
	if v.IPhone != nil {
		e.note("note: %s", v.IPhone)
	}
}

// noteOwnPlanet warns before the first device loses the roots that it has.
func (e *env) noteOwnPlanet(ctx context.Context) {
	if u, err := e.rootd().Upstream(ctx); err == nil && u.Planet == nil {
		e.note("note: the command installs this cluster's planet file on each device, which ends its other networks at Central. " +
			"To keep their planet, first run rootctl upstream set.")
	}
}

// noteUnmoved counts the devices that are still in the old network.
func (e *env) noteUnmoved(n *admin.Network, devices []admin.Device) {
	unmoved := 0
	for i := range devices {
		if devices[i].Move != "" {
			unmoved++
		}
	}
	if unmoved > 0 {
		e.note("%s not moved yet: rootctl network move %s prints the command", plural(unmoved, "device has", "devices have"), n.ID)
	}
}
