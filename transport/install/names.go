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
	if err := n.check(); err != nil {
		return "", err
	}
	return n.shell(), nil
}

// check guards the scripts. They run as root, and the domain is text that the users of a front end may set.
func (n *Names) check() error {
	for _, name := range append([]string{n.Known}, n.Domains...) {
		if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
			return fmt.Errorf("%q is not a DNS name in lower case", name)
		}
	}
	return nil
}

// searchDomain returns the domain that completes a short name.
func (n *Names) searchDomain() string {
	_, domain, _ := strings.Cut(n.Known, ".")
	return domain
}

func (n *Names) shell() string {
	var servers, domains []string
	for _, ip := range n.Servers {
		servers = append(servers, ip.WithZone("").String())
	}
	for _, d := range n.Domains {
		if d != n.searchDomain() {
			d = "~" + d // only routes queries to these servers
		}
		domains = append(domains, `"`+d+`"`)
	}
	return strings.NewReplacer(
		"@NETWORK@", n.Network.String(), "@SERVERS@", strings.Join(servers, " "), "@DOMAINS@", strings.Join(domains, " "),
		"@TEST_NAME@", n.Known,
	).Replace(namesScript)
}
