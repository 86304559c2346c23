package policy

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

var roles = []rules.Tag{{ID: 1, Name: "role", Values: []rules.Value{{Name: "staff", Value: 1}, {Name: "guest", Value: 2}}}}

func loadWithRoles(t *testing.T, text string) *ACL {
	t.Helper()
	acl, err := Load(text, Level, &Network{Tags: roles})
	if err != nil {
		t.Fatalf("%q does not compile: %v", text, err)
	}
	return acl
}

func TestWordsThatDoNothing(t *testing.T) {
	devices := []*Device{{Address: 1, Name: "nas"}, {Address: 2, Name: "tablet", Tags: []vl2.Tag{{ID: 1, Value: 2}}}}
	for text, want := range map[string]string{
		"everybody reaches nas except guests":         `write "everybody except guests reaches nas"`,
		"everybody reaches nas, but not guests":       "takes nothing out of the targets",
		"staff except guests reach nas":               "takes nothing out of the list",
		"staff reach nas on tcp, ssh":                 `"ssh" does nothing beside "tcp"`,
		"staff reach nas on all udp, udp/53":          "opens all udp ports",
		"group ops is *@example.com\nops reach nas":   "is not a pattern",
		"staff reach nas:445":                         `write "nas on tcp/445"`,
		"staff reach 192.168.7.*":                     "192.168.7.0/24",
		"tag:staff reach nas":                         "write staff",
		"everybody except guests reaches nas":         "",
		"everybody reaches nas, tablet except guests": "",
		"staff except tablet reach nas":               "",
		"staff reach nas on udp, ssh":                 "",
	} {
		acl := loadWithRoles(t, text) // a stored one keeps working
		inventory := NewInventory(acl.Network, slices.Values(devices))
		err := acl.Check(inventory)
		if err == nil {
			err = acl.CheckEffect(inventory)
		}
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestRenamed(t *testing.T) {
	for _, c := range []struct{ text, name, want string }{
		{"staff reach nas. # the nas\nnas reaches NAS, nas2", "nas", "staff reach box. # the nas\nbox reaches box, nas2"},
		{"everybody except old  pc reaches \"old pc\" on ssh", "Old PC", "everybody except box reaches box on ssh"},
		{`staff reach "staff"`, "staff", "staff reach box"},
	} {
		if got := loadWithRoles(t, c.text).Renamed(c.text, c.name, "box"); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestRouteViaComputedAddress(t *testing.T) {
	const id, gateway = vl2.NetworkID(0x8056c2e21c000001), 0x1a2b3c4d5e
	for _, via := range []netip.Prefix{id.RFC4193(gateway), id.SixPlane(gateway)} {
		n := new(Network)
		n.AddRoute(netip.MustParsePrefix("fd77::/64"), via.Addr())
		n.AddComputed(id, true, true)
		if !n.IsGateway(&Device{Address: gateway}) || n.IsGateway(&Device{Address: gateway + 1}) {
			t.Errorf("the route via %s does not lead through its device alone", via.Addr())
		}
	}
}
