package cluster

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/join"
)

func memberAt(address, endpoints string) *join.Member {
	m := &join.Member{Address: address}
	for endpoint := range strings.FieldsSeq(endpoints) {
		m.Endpoints = append(m.Endpoints, netip.MustParseAddrPort(endpoint))
	}
	return m
}

func TestAlternativeAddresses(t *testing.T) {
	for _, c := range []struct{ name, address, endpoints, want string }{
		{"public", "203.0.113.1:9995", "203.0.113.1:9993 203.0.113.2:9993", ""},
		{"both families", "203.0.113.1:9995", "203.0.113.1:9993 [2001:db8::1]:9993", "[2001:db8::1]:9995"},
		{"behind a NAT", "10.0.0.1:9995", "10.0.0.1:9993 203.0.113.1:9993", "203.0.113.1:9995"},
		{"behind a NAT, with IPv6", "10.0.0.1:9995", "203.0.113.1:9993 [2001:db8::1]:9993", "[2001:db8::1]:9995 203.0.113.1:9995"},
		{"only private", "10.0.0.1:9995", "10.0.0.1:9993", ""},
		{"loopback", "127.0.0.1:9995", "203.0.113.1:9993", ""},
		{"a name", "root.example:9995", "203.0.113.1:9993", ""},
	} {
		if got := strings.Join(AlternativeAddresses(memberAt(c.address, c.endpoints)), " "); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestShareFamily(t *testing.T) {
	joining := memberAt("203.0.113.9:9995", "203.0.113.9:9993")
	for _, c := range []struct {
		name, address, endpoints string
		want                     bool
	}{
		{"IPv4", "203.0.113.1:9995", "203.0.113.1:9993", true},
		{"only IPv6", "[2001:db8::1]:9995", "[2001:db8::1]:9993", false},
		{"IPv4 in an endpoint", "[2001:db8::1]:9995", "203.0.113.1:9993", true},
		{"a name", "root.example:9995", "[2001:db8::1]:9993", true},
	} {
		if got := ShareFamily(memberAt(c.address, c.endpoints), joining.Address, joining.Endpoints); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}
