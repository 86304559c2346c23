package main

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newChanges(e *env) *cobra.Command {
	var q admin.ChangeQuery
	var limit uint
	var since string
	c := &cobra.Command{
		Use:   "changes",
		Short: "List who changed what, the latest first",
		Long: "changes lists the audit log: changes by operators, the console and front ends, joins of members, devices that were let in, and " +
			"sign-ins that were refused. The cluster keeps them for the time of the setting keep_changes.\n\n" +
			"If a command ended with an unknown outcome, this list shows whether its change was made.",
		Example: "  rootctl changes\n  rootctl changes --by \"token ci\" --since 7d\n  rootctl changes --what 8a1b2c3d4e --limit 0 -o json",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if q.WithinSeconds, err = secondsSince(since, e.now()); err != nil {
				return err
			}
			q.Limit = cmp.Or(int(min(limit, math.MaxInt32)), math.MaxInt32)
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
	f.StringVar(&since, "since", "", "only changes from this time on, such as 8h, 7d, yesterday or 2026-12-21")
	return c
}

// secondsSince reads the value of --since: a length of time, or what --at takes. It returns 0 for "".
func secondsSince(text string, now time.Time) (int, error) {
	words := strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if words == "" {
		return 0, nil
	}
	for _, phrase := range []string{words, words + " AGO", words + " 00:00"} { // a day begins at midnight
		if at, ok := readMoment(phrase, now); ok && at.Before(now) {
			return int(min(math.Ceil(now.Sub(at).Seconds()), math.MaxInt32)), nil
		}
	}
	return 0, usageError("--since %q is not a time in the past: write 8h, 7d, yesterday or \"2026-12-21 14:02\"", text)
}
