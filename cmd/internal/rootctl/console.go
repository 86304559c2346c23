package rootctl

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newConsole(e *env) *cobra.Command {
	var q admin.ConsoleRequest
	c := &cobra.Command{
		Use:   "console",
		Short: "Print a link that logs in to the web console",
		Long: "console prints a link to the web console of this server. The link works once, within ten minutes. Keep it secret: anybody who opens it first is logged in.\n\n" +
			"ROLE is viewer (read only), networks (change networks and their devices) or everything.\n\n" +
			"To log in from anywhere, without this command and without a tunnel, make a token: rootctl api-token create --help.",
		Example: "  rootctl console\n  rootctl console --name ann --role networks",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q.Name = cmp.Or(q.Name, e.getenv("SUDO_USER"), e.getenv("USER"))
			link, err := e.rootd().OpenConsole(cmd.Context(), q)
			return e.print(link, err, func() {
				e.printf("%s\n", link.URL)
				if link.Loopback {
					e.note("from another machine, first: ssh -L %[1]d:127.0.0.1:%[1]d THIS-MACHINE", link.Port)
				}
				if link.Fingerprint != "" {
					e.note("the browser will warn: the certificate is self-signed. Its SHA-256 fingerprint is %s", link.Fingerprint)
				}
			})
		},
	}
	c.Flags().StringVar(&q.Name, "name", "", "name that is recorded with each change (default: yours on this machine)")
	q.Role = admin.ConsoleEverything
	c.Flags().Var((*roleFlag)(&q.Role), "role", "viewer, networks or everything")
	roles := []string{admin.RoleName(admin.ConsoleLook), admin.ConsoleNetworks, admin.ConsoleEverything}
	_ = c.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
	return c
}
