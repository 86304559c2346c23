package rootctl

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/network"
	dnsnames "github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
)

func newServiceInstall(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "install NETWORK",
		Short: "Print a script that makes a Linux device use the names of a network",
		Long: "install prints a script to paste into a terminal of a Linux device with systemd-resolved. It adds a systemd unit that " +
			"sends the network's domain and its reverse names to the DNS service, also after a reboot. " +
			"Other names are looked up as before. The script tests the result, and prints the command that undoes it.\n\n" +
			"Run it again if the domain or the address of the DNS service changes. Other systems need no script.",
		Example:           "  rootctl network service install home\n  rootctl network service install home | ssh root@laptop sh",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(_ *cobra.Command, n *admin.Network, _ []string) error {
			script, err := namesScript(n)
			return e.print(map[string]string{"script": script}, err, func() { e.printf("%s", script) })
		}),
	}
}

func namesScript(n *admin.Network) (string, error) {
	settings := dnsnames.Setup(n)
	if settings == nil {
		return "", &userError{
			what: fmt.Sprintf("network %s has no DNS service", nameOf(n)),
			hint: fmt.Sprintf("rootctl network service add %s dns", nameOf(n)),
		}
	}
	return install.NamesShell(settings)
}

// domainOf returns the domain in which the DNS service of a network answers, or would answer.
func domainOf(n *admin.Network) string {
	return dnsnames.Domain(&network.Network{ID: n.ID, Name: n.Name, DNSDomain: n.DNS.Domain})
}
