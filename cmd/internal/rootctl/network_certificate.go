package rootctl

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newNetworkCertificate(e *env) *cobra.Command {
	return group("certificate", "Let devices get HTTPS certificates for their names",
		"Devices get certificates from Let's Encrypt or another authority, with their own ACME clients. "+
			"You delegate the domain of the network to your servers, which then answer the DNS challenges.",
		newCertificateOn(e), newCertificateShow(e), newCertificateAllow(e), newCertificateDisallow(e), newCertificateOff(e))
}

func (e *env) withDryRun(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&e.change.dryRun, "dry-run", false, "show the result; change nothing")
	return c
}

// printCertificateChange prints the answer to a change, or to its dry run.
func (e *env) printCertificateChange(c *admin.Certificates, err error, text func()) error {
	return e.print(c, err, func() {
		text()
		if e.change.dryRun {
			e.printf("Nothing was changed (--dry-run).\n")
		}
	})
}

func newCertificateOn(e *env) *cobra.Command {
	var nameServer string
	c := &cobra.Command{
		Use:   "on NETWORK",
		Short: "Turn certificates on, and print the public DNS records to create",
		Long: "on makes every server answer the challenges of this network at UDP and TCP port 53. The network needs a domain that you own, " +
			"and that has no public records below it, such as home.example.com.",
		Example:           "  rootctl network certificate on home\n  rootctl network certificate on home --name-server ns.example.com",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, _ []string) error {
			q := &admin.CertificatesChange{Network: n.ID, On: true, NameServer: nameServer, DryRun: e.change.dryRun}
			c, err := e.rootd().SetCertificates(cmd.Context(), q)
			return e.printCertificateChange(c, err, func() {
				e.printCertificates(c)
				e.printf("\nThe name in each certificate becomes public in the logs of Certificate Transparency.\n")
				e.printf("To check the records, and to see the commands for a device: rootctl network certificate show %s NAME\n", n.ID)
			})
		}),
	}
	c.Flags().StringVar(&nameServer, "name-server", "",
		"public name of your servers (default: the portal's name for a single server, or else rootd-ns beside the domain)")
	return e.withDryRun(c)
}

func newCertificateOff(e *env) *cobra.Command {
	return e.withDryRun(&cobra.Command{
		Use:               "off NETWORK",
		Short:             "Stop answering the challenges of a network, and forget its allowed names",
		Example:           "  rootctl network certificate off home",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, _ []string) error {
			c, err := e.rootd().SetCertificates(cmd.Context(), &admin.CertificatesChange{Network: n.ID, DryRun: e.change.dryRun})
			return e.printCertificateChange(c, err, func() {
				e.printf("certificates are off; those that devices have stay valid until they expire\n")
				e.printf("If the public DNS delegates %s to your servers, remove that NS record.\n", c.Domain)
			})
		}),
	})
}

func newCertificateShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "show NETWORK [NAME]",
		Short: "Print and check the public DNS records, and the commands that get a certificate",
		Long: "show follows the delegation as an authority would, and fails if it has a fault. With a NAME, which is whole or relative to the " +
			"domain of the network, it also prints how Caddy, lego, certbot and acme.sh get its certificate.",
		Example:           "  rootctl network certificate show home\n  rootctl network certificate show home nas",
		ValidArgsFunction: e.completeDevices(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, args []string) error {
			q := &admin.CertificatesQuery{Network: n.ID, Check: true}
			if len(args) > 1 {
				q.Name = args[1]
			}
			c, err := e.rootd().Certificates(cmd.Context(), q)
			if err == nil && !c.On {
				return &userError{what: "certificates are off in network " + nameOf(n), hint: "rootctl network certificate on " + n.ID.String()}
			}
			err = e.print(c, err, func() {
				e.printCertificates(c)
				if q.Name == "" {
					return
				}
				for _, client := range c.Clients {
					e.printf("\n# %s\n%s\n", client.Name, client.Text)
				}
			})
			if err == nil && len(c.Problems) > 0 {
				return exitCode(exitFailed)
			}
			return err
		}),
	}
}

func (e *env) printCertificates(c *admin.Certificates) {
	e.fields("domain", c.Domain, "for ACME clients", c.URL)
	e.printf("\nThe public DNS needs these records:\n")
	for _, line := range c.Records {
		e.printf("  %s\n", line)
	}
	if len(c.NameServers) > 0 {
		e.printf("\n")
		for at, row := range rows(e, c.NameServers, "NAME SERVER", "ADDRESS", "RESULT") {
			row(at.Name, at.Address.String(), at.Result)
		}
	}
	if len(c.Allowed) > 0 {
		e.printf("\n")
		e.printAllowedNames(c)
	}
	for _, problem := range c.Problems {
		e.printf("\n! %s\n", problem)
	}
}

func (e *env) printAllowedNames(c *admin.Certificates) {
	for g, row := range rows(e, c.Allowed, "ALLOWED NAME", "DEVICE") {
		row(g.Name, cmp.Or(g.DeviceName, g.Device.String()))
	}
}

func newCertificateAllow(e *env) *cobra.Command {
	return e.withDryRun(&cobra.Command{
		Use:   "allow NETWORK DEVICE NAME",
		Short: "Let a device get certificates for a service's name, a wildcard or another name",
		Long: "A device may always prove the names that lead to it. allow adds another. " +
			"NAME is whole, or relative to the domain of the network. " +
			"With the wildcard of the whole domain, the device can pose as any other.",
		Example:           "  rootctl network certificate allow home nas web\n  rootctl network certificate allow home nas '*.nas'",
		ValidArgsFunction: e.completeDevices(),
		RunE:              e.settingAllowedName(true),
	})
}

func newCertificateDisallow(e *env) *cobra.Command {
	return e.withDryRun(&cobra.Command{
		Use:   "disallow NETWORK DEVICE NAME",
		Short: "Take an allowed name from a device",
		Long: "disallow ends new challenges. A certificate that the device has stays valid until it expires.\n\n" +
			"If the device lacks NAME, nothing changes. The command then fails if the device has other allowed names, or another device has NAME.",
		Example:           "  rootctl network certificate disallow home nas web",
		ValidArgsFunction: e.completeDevices(),
		RunE:              e.settingAllowedName(false),
	})
}

func (e *env) settingAllowedName(allowed bool) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		n, d, err := e.knownDevice(cmd.Context(), args[0], args[1])
		if err != nil {
			return err
		}
		q := &admin.CertificateGrantChange{Network: n.ID, Device: d.Address, Name: args[2], Allowed: allowed, DryRun: e.change.dryRun}
		c, err := e.rootd().AllowCertificate(cmd.Context(), q)
		return e.printCertificateChange(c, err, func() {
			if len(c.Allowed) == 0 {
				e.printf("devices may prove only their own names\n")
			} else {
				e.printAllowedNames(c)
			}
		})
	}
}

// checkDelegations makes the member check its public DNS records now, so that its problems are current. If it cannot, it reports the
// last results.
func (e *env) checkDelegations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, _ = e.rootd().CheckCertificates(ctx)
}
