package rootctl

import "github.com/spf13/cobra"

const derivedSite = "auto"

func newMemberSite(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "site MEMBER NAME|auto",
		Short: "Name the site of a member",
		Long: "A site is a group of members that can fail together, such as those in one building. The cluster spreads its voters " +
			"over the sites, and rootctl status says which loss would end the quorum.\n\n" +
			"Without a name, members that are less than 0.7 ms apart share a site. Name the sites if that is wrong: for fire zones that " +
			"are nearer, or for buildings that depend on each other. \"auto\" removes the name.",
		Example:           "  rootctl member site ams1 amsterdam\n  rootctl member site ams1 auto",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			site := args[1]
			if site == derivedSite {
				site = ""
			}
			m, err := e.rootd().SetSite(cmd.Context(), args[0], site)
			return e.print(m, err, func() {
				if m.Site == "" {
					e.printf("the site of member %s follows from its round trips\n", m.Name)
				} else {
					e.printf("member %s is at site %s\n", m.Name, m.Site)
				}
			})
		},
	}
}
