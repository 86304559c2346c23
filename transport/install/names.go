package install

import (
	_ "embed"
	"fmt"
	"net/netip"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

//go:embed names.sh
var namesScript string

// Names are the DNS settings of a network.
type Names struct {
	Network vl2.NetworkID
	Servers []netip.Addr
	Domains []string // queries below them go to the servers
	Known   string   // a name that exists, to test the result with
}

// NamesShell returns a script that makes a Linux device use the DNS server of a network. ZeroTier does that only on other systems.
func NamesShell(n *Names) (string, error) {
	// The script runs as root, and the domain is text that the users of a front end may set.
	for _, name := range append([]string{n.Known}, n.Domains...) {
		if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
			return "", fmt.Errorf("%q is not a DNS name in lower case", name)
		}
	}
	var servers, domains []string
	for _, ip := range n.Servers {
		servers = append(servers, ip.WithZone("").String())
	}
	for _, d := range n.Domains {
		domains = append(domains, `"~`+d+`"`) // with ~, no other query goes to these servers
	}
	return strings.NewReplacer(
		"@NETWORK@", n.Network.String(), "@SERVERS@", strings.Join(servers, " "), "@DOMAINS@", strings.Join(domains, " "),
		"@TEST_NAME@", n.Known,
	).Replace(namesScript), nil
}
