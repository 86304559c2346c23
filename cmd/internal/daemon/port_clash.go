package daemon

import (
	"net/netip"

	"github.com/rootd/rootd/transport/problem"
)

// portClashes returns a problem for each listener that takes the TCP port of the API for front ends. That port follows the UDP port by
// default, so a root on port 9994 meets the default of http.listen.
func (c *Config) portClashes() (all []problem.Problem) {
	others := []struct {
		key string
		at  netip.AddrPort
	}{{"http.listen", c.HTTP.Listen}, {"cluster.listen", c.Cluster.Listen}, {"console.listen", c.Console.Listen}}
	for _, other := range others {
		for _, api := range c.Frontends.Listen {
			if api.Port() == 0 && len(c.Listen) > 0 {
				api = netip.AddrPortFrom(api.Addr(), c.Listen[0].Port())
			}
			sameAddress := api.Addr() == other.at.Addr() || api.Addr().IsUnspecified() || other.at.Addr().IsUnspecified()
			if api.Port() != 0 && api.Port() == other.at.Port() && sameAddress {
				all = append(all, problem.PortClash.Newf(other.key,
					"%s and the API for front ends both need TCP %s: give %[1]s or frontends.listen another port", other.key, api))
				break
			}
		}
	}
	return all
}
