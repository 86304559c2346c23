package rootctl

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newMemberWeight(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "weight SERVER PERCENT",
		Short: "Set a server's steering weight",
		Long: fmt.Sprintf("weight sets how much steering likes a server, from %d to %d; 100 is usual. "+
			"With 200 the server counts as half as far from every device, with 50 as twice as far. "+
			"Devices move over the next minutes. rootctl explain shows the effect on one of them.", admin.MinWeight, admin.MaxWeight),
		Example:           "  rootctl server weight ams1 200\n  rootctl server weight ams1 100",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			percent, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(args[1], "%")))
			if err != nil {
				return usageError("PERCENT is a whole number such as 150, not %q", args[1])
			}
			m, err := e.rootd().SetWeight(cmd.Context(), args[0], percent)
			return e.print(m, err, func() { e.printf("server %s has the weight %d%%\n", m.Name, m.Weight) })
		},
	}
}

// weightText is empty for the usual weight.
func weightText(m *admin.Member) string {
	if m.Weight == 0 || m.Weight == 100 {
		return ""
	}
	return fmt.Sprintf("%d%%", m.Weight)
}
