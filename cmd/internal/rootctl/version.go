package rootctl

import (
	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/build"
)

func newVersion(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version of rootctl",
		Example: "  rootctl version\n  rootctl version -o json",
		RunE: func(*cobra.Command, []string) error {
			info := build.Current()
			return e.print(info, nil, func() { e.printf("rootctl %s\n", info) })
		},
	}
}
