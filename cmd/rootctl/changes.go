package main

import (
	"cmp"
	"math"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newChanges(e *env) *cobra.Command {
	var q admin.ChangeQuery
	var limit uint
	var since secondsFlag
	c := &cobra.Command{
		Use:   "changes",
		Short: "List who changed what, the latest first",
		Long: "changes lists the audit log: changes by operators, the console and front ends, joins of members, devices that were let in, and " +
			"sign-ins that were refused. The cluster keeps them for the time of the setting keep_changes.\n\n" +
			"If a command ended with an unknown outcome, this list shows whether its change was made.",
		Example: "  rootctl changes\n  rootctl changes --by \"token ci\" --since 7d\n  rootctl changes --what 8a1b2c3d4e --limit 0 -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q.Limit, q.WithinSeconds = cmp.Or(int(min(limit, math.MaxInt32)), math.MaxInt32), int(since)
			all, err := e.rootd().FindChanges(cmd.Context(), &q)
			return e.print(all, err, func() {
				if len(all) == 0 {
					e.note("no changes")
					return
				}
				for r, row := range rows(e, all, "TIME", "BY", "MEMBER", "CHANGE") {
					row(stamp(r.At), r.By, r.Member, r.What)
				}
			})
		},
	}
	f := c.Flags()
	f.UintVar(&limit, "limit", 20, "list at most this many changes; 0: all")
	f.StringVar(&q.By, "by", "", "only changes whose author has this text in its name")
	f.StringVar(&q.What, "what", "", "only changes with this text, such as the address of a device")
	f.Var(&since, "since", "only changes of the last time, such as 8h or 7d")
	return c
}
