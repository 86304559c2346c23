package rootctl

import "github.com/spf13/cobra"

const derivedSite = "auto"

func newMemberSite(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "site SERVER NAME|auto",
		Short: "Name the site of a server",
		Long: "A site is a group of servers that can fail together, such as those in one building. The cluster spreads its voters " +
			"over the sites, and rootctl status says which loss would end the quorum.\n\n" +
			"Without a name, servers that are less than 0.7 ms apart share a site. Name the sites if that is wrong: for fire zones that " +
			"are nearer, or for buildings that depend on each other. \"auto\" removes the name.",
		Example:           "  rootctl server site ams1 amsterdam\n  rootctl server site ams1 auto",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			site := args[1]
			if site == derivedSite {
				site = ""
			}
			m, err := e.rootd().SetSite(cmd.Context(), args[0], site)
			return e.print(m, err, func() {
				if m.Site == "" {
					e.printf("the site of server %s follows from its round trips\n", m.Name)
				} else {
					e.printf("server %s is at site %s\n", m.Name, m.Site)
				}
			})
		},
	}
}
