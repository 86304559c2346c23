package main

import "github.com/spf13/cobra"

func newChanges(e *env) *cobra.Command {
	var limit uint
	c := &cobra.Command{
		Use:   "changes",
		Short: "List who changed what, the latest first",
		Long: "changes lists the last changes by operators, the console and front ends. The cluster remembers 1,000.\n\n" +
			"If a command ended with an unknown outcome, this list shows whether its change was made.",
		Example: "  rootctl changes\n  rootctl changes --limit 0 -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().Changes(cmd.Context())
			if limit > 0 {
				all = all[:min(uint(len(all)), limit)]
			}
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
	c.Flags().UintVar(&limit, "limit", 20, "list at most this many changes; 0: all")
	return c
}
