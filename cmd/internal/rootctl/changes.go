package rootctl

import (
	"cmp"
	"context"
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
		Use:   "audit-log [ID]",
		Short: "List who changed what, the latest first",
		Long: "audit-log lists changes by operators, the console and front ends, joins of servers, devices that were let in, and " +
			"sign-ins that were refused. The cluster keeps them for the time of the setting keep_changes.\n\n" +
			"With an ID, it shows the values before and after that change.\n\n" +
			"If a command ended with an unknown outcome, this list shows whether its change was made. " +
			"On a server that a restore has replaced, it lists the changes in that server's own state.",
		Example: "  rootctl audit-log\n  rootctl audit-log --by \"token ci\" --since 7d\n  rootctl audit-log --what laptop\n" +
			"  rootctl audit-log 3f9a1c2e77b0\n  rootctl audit-log --what 8a1b2c3d4e --limit 0 -o json",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) > 0 {
				r, err := e.findChange(cmd.Context(), args[0])
				return e.print(r, err, func() { e.printChange(r) })
			}
			q.WithinSeconds, err = secondsSince(e.inMinutes("since", since), e.now())
			if err != nil {
				return err
			}
			q.Limit = cmp.Or(int(min(limit, math.MaxInt32)), math.MaxInt32)
			all, err := e.findChanges(cmd.Context(), &q)
			return e.print(all, err, func() {
				if len(all) == 0 {
					e.note("no changes")
					return
				}
				for r, row := range rows(e, all, "TIME", "BY", "SERVER", "ID", "CHANGE") {
					row(stamp(r.At), r.By, r.Member, orDash(r.ID), r.What)
				}
			})
		},
	}
	f := c.Flags()
	f.UintVar(&limit, "limit", 20, "list at most this many changes; 0: all")
	f.StringVar(&q.By, "by", "", "only changes whose author has this text in its name")
	f.StringVar(&q.What, "what", "", "only changes with this text, such as the name or the ID of a device or a network")
	f.StringVar(&since, "since", "", "only changes from this time on, such as 8h, 7d, yesterday or 2026-12-21")
	return c
}

func (e *env) findChange(ctx context.Context, id string) (*admin.ChangeRecord, error) {
	found, err := e.findChanges(ctx, &admin.ChangeQuery{ID: id, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || id == "" {
		return nil, &userError{what: "there is no change with the ID " + id, hint: "rootctl audit-log lists the IDs; to search, use --what"}
	}
	return &found[0], nil
}

// printChange prints a change with its values before and after.
func (e *env) printChange(r *admin.ChangeRecord) {
	e.fields("time", stamp(r.At), "by", r.By, "server", r.Member, "change", r.What)
	if r.Details == nil {
		e.note("no values are recorded: the change had none, or they were removed to make room")
		return
	}
	for _, o := range r.Details.Objects {
		e.printf("\n%s: %s\n", o.Title(), o.Action)
		for _, f := range o.Fields {
			e.printFieldChange(f)
		}
	}
	if r.Details.Omitted > 0 {
		e.note("the record has no room for %d more", r.Details.Omitted)
	}
}

func (e *env) printFieldChange(f admin.FieldChange) {
	const longestInLine = 100 // bytes of both values
	both := f.Before + f.After
	switch {
	case f.Withheld:
		e.printf("  %s: changed; the values are not recorded\n", f.Field)
	case len(both) <= longestInLine && !strings.Contains(both, "\n"):
		e.printf("  %s: %s → %s\n", f.Field, cmp.Or(f.Before, "none"), cmp.Or(f.After, "none"))
	default:
		indented := func(text string) string {
			return strings.ReplaceAll(strings.TrimRight(cmp.Or(text, "none"), "\n"), "\n", "\n    ")
		}
		e.printf("  %s before:\n    %s\n  %s after:\n    %s\n", f.Field, indented(f.Before), f.Field, indented(f.After))
	}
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
