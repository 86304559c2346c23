package daemon

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/join"
)

// usualPort is proposed for an entry of endpoints_by_name that has no port.
const usualPort = 9993

// ownEndpoints returns the endpoints that endpoints_by_name has for this member, or else those of the setting endpoints.
func (c *Config) ownEndpoints() (own []netip.AddrPort, err error) {
	entries := strings.FieldsFunc(c.EndpointsByName, func(r rune) bool { return strings.ContainsRune(", \t\r\n", r) })
	for _, entry := range entries {
		name, text, ok := strings.Cut(entry, "=")
		if !ok || !join.ValidName(name) {
			return c.Endpoints, fmt.Errorf("%q is not NAME=ADDRESS:PORT, such as rootd-0=203.0.113.1:9993", entry)
		}
		endpoint, err := input.AddrPort(text, usualPort)
		if err != nil {
			return c.Endpoints, fmt.Errorf("the endpoint of %s: %w", name, err)
		}
		if strings.EqualFold(name, c.MemberName()) {
			own = append(own, endpoint)
		}
	}
	switch {
	case len(own) > 0:
		return own, nil
	case len(entries) > 0 && len(c.Endpoints) == 0: // a guess would publish the private address
		return nil, fmt.Errorf("has no entry for this server: add %s=ADDRESS:PORT", c.MemberName())
	}
	return c.Endpoints, nil
}
